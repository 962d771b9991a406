/**
 * Compares the figures of two commits. The machine's speed drifts, so each figure is compared only with the other
 * commit's figure of the same round, and the median of those changes decides.
 */
import { median, type Figure } from './bench.js';
import { cell, formatNumber, type Outcome } from './report.js';

/** A row may be this much worse than that of the earlier commit. */
export const TOLERANCE = 0.1;

/** One benchmark, run once at each commit. */
export interface Round {
  readonly before: Outcome;
  readonly now: Outcome;
}

export interface Row {
  readonly what: string;
  readonly unit: string;
  readonly before: number | undefined;
  readonly now: number | undefined;
  /** The share by which the figure is worse, or negative if it is better. Undefined if no round has both figures. */
  readonly worseBy: number | undefined;
  /** `lost`: the row exists at both commits, but this one could not measure it. */
  readonly verdict: 'ok' | 'worse' | 'lost' | 'not compared';
}

function worsening({ better }: Figure, before: number, now: number): number {
  if (now === before) return 0;
  return (better === 'lower' ? now - before : before - now) / Math.abs(before);
}

/** With an even number of rounds this is the smaller middle value, so that a tie does not count as a regression. */
function lowerMedian(values: readonly number[]): number | undefined {
  return values.toSorted((a, b) => a - b)[Math.floor((values.length - 1) / 2)];
}

const keyOf = ({ what, unit }: Figure) => `${what}\n${unit}`;
const defined = (values: readonly (number | undefined)[]) => values.filter((value) => value !== undefined);

function compareRow(figure: Figure, rounds: readonly Round[]): Row {
  const find = ({ figures }: Outcome) => figures.find((other) => keyOf(other) === keyOf(figure));
  const pairs = rounds.map(({ before, now }) => ({ before: find(before)?.skein, now: find(now) }));
  const changes = pairs.map(({ before, now }) =>
    before === undefined || now?.skein === undefined ? undefined : worsening(figure, before, now.skein),
  );
  const worseBy = lowerMedian(defined(changes));
  const lost = pairs.filter(({ before, now }) => before !== undefined && now && now.skein === undefined);
  const compared = worseBy === undefined ? 'not compared' : worseBy > TOLERANCE + 1e-9 ? 'worse' : 'ok';
  return {
    what: figure.what,
    unit: figure.unit,
    before: median(defined(pairs.map(({ before }) => before))),
    now: median(defined(pairs.map(({ now }) => now?.skein))),
    worseBy,
    verdict: lost.length * 2 > rounds.length ? 'lost' : compared,
  };
}

export function compareRounds(rounds: readonly Round[]): Row[] {
  const figures = rounds.flatMap(({ before, now }) => [...now.figures, ...before.figures]);
  return [...new Map(figures.map((figure) => [keyOf(figure), figure])).values()].map((one) => compareRow(one, rounds));
}

/** Returns a line for each reason to fail. A benchmark that compared nothing has shown nothing, and fails too. */
export function regressionsOf(rounds: readonly Round[]): string[] {
  const rows = compareRounds(rounds);
  const failure = rounds.find(({ now }) => now.failure !== undefined)?.now.failure;
  if (failure !== undefined) return [`it failed: ${failure}`];
  if (rows.every(({ verdict }) => verdict === 'not compared')) return ['no row was measured at both commits'];
  return rows.flatMap(({ what, verdict, worseBy }) => {
    if (verdict === 'lost') return `${what}: can no longer be measured`;
    return verdict === 'worse' ? `${what}: ${describeChange(worseBy)}` : [];
  });
}

function describeChange(worseBy: number | undefined): string {
  if (worseBy === undefined) return '';
  if (worseBy === 0) return 'the same';
  const word = worseBy > 0 ? 'worse' : 'better';
  return Number.isFinite(worseBy) ? `${Math.round(Math.abs(worseBy) * 100)} % ${word}` : word;
}

export function renderComparison(bench: string, commit: string, rounds: readonly Round[]): string {
  const lines = compareRounds(rounds).map(({ what, unit, before, now, worseBy, verdict }) => {
    const cells = [what, formatNumber(before, unit), formatNumber(now, unit), describeChange(worseBy), verdict];
    return `| ${cells.map(cell).join(' | ')} |`;
  });
  const head = [`| what | ${commit} | now | change | verdict |`, '|---|---|---|---|---|'];
  return [`**${bench}** (rounds: ${rounds.length})`, '', ...head, ...lines, ''].join('\n');
}
