/** Compares measured times with the project's {@link FIGURES}. */
import assert from 'node:assert/strict';
import { FIGURES, type FigureName } from '../../support/figures.js';
import { note } from './report.js';

export interface Tolerance {
  /** Multiplies each limit. */
  readonly factor: number;
  readonly tries: number;
}

/** For an idle machine. `scripts/release-check timing` selects it with `SKEIN_EXACT_TIMING`. */
export const EXACT: Tolerance = { factor: 1, tries: 1 };
/** For CI, whose machine may be slow or busy. */
export const WIDE: Tolerance = { factor: 3, tries: 3 };

export interface TimingOptions {
  /** Brings the cluster back to its starting state before another try. */
  readonly reset?: () => Promise<unknown>;
  readonly tolerance?: Tolerance;
  readonly report?: (text: string) => void;
}

/**
 * Runs `measure`, which returns milliseconds by figure, and fails unless each figure is within its bound in some try. Only a missed
 * bound leads to another try: an error of `measure` fails at once.
 */
export async function assertInTime<Name extends FigureName>(
  measure: (attempt: number) => Promise<Record<Name, number>>,
  { reset, tolerance = process.env['SKEIN_EXACT_TIMING'] ? EXACT : WIDE, report = note }: TimingOptions = {},
): Promise<void> {
  const boundOf = (name: Name) => FIGURES[name].limitMs * tolerance.factor;
  const text = ([name, ms]: [Name, number]) => `${FIGURES[name].what}: ${Math.round(ms)} ms (at most ${boundOf(name)})`;
  const best = new Map<Name, number>();
  for (let attempt = 1; ; attempt++) {
    for (const [name, ms] of Object.entries(await measure(attempt)) as [Name, number][]) {
      report(text([name, ms]));
      best.set(name, Math.min(ms, best.get(name) ?? Infinity));
    }
    const missed = [...best].filter(([name, ms]) => !(ms <= boundOf(name)));
    if (missed.length === 0) return;
    if (attempt === tolerance.tries) assert.fail(`too slow in each try; ${missed.map(text).join('; ')}`);
    await reset?.();
  }
}
