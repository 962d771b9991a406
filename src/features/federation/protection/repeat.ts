import { backoffMs } from '../../../base/backoff.js';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';

export const TICK_MS = 1_000;

/** The pause between two warnings about one step that keeps failing. */
const WARNINGS = { baseMs: 10_000, maxMs: 600_000 };

/**
 * Runs `work` once a tick, never twice at once, until the signal aborts. A failure is logged as a warning. While a step
 * keeps failing, its warnings get rarer and count the failures since the last one.
 */
export async function everyTick(
  {
    environment,
    namespace,
  }: { readonly environment: { readonly clock: Clock; readonly log: Logger }; readonly namespace: string },
  step: string,
  signal: AbortSignal,
  work: () => Promise<void>,
): Promise<void> {
  const { clock, log } = environment;
  let [failures, warnings, warnedMs] = [0, 0, -Infinity];
  while (!signal.aborted) {
    try {
      await work();
    } catch (error) {
      if (signal.aborted) return;
      failures++;
      const sinceMs = clock.monotonicMs() - warnedMs;
      if (sinceMs > 2 * WARNINGS.maxMs) warnings = 0;
      const isDue = sinceMs >= backoffMs(warnings, WARNINGS);
      log[isDue ? 'warn' : 'debug']('a step of a protection failed', {
        namespace,
        step,
        failures,
        error: errorText(error),
      });
      if (isDue) [failures, warnings, warnedMs] = [0, warnings + 1, clock.monotonicMs()];
    }
    await clock.sleep(TICK_MS, signal).catch(() => undefined);
  }
}

/** Work that is due at intervals longer than a tick. */
export class Pace {
  private lastMs = -Infinity;

  constructor(private readonly clock: Clock) {}

  /** True once per interval. */
  isDue(intervalMs: number): boolean {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.lastMs < intervalMs - TICK_MS / 2) return false;
    this.lastMs = nowMs;
    return true;
  }

  reset(): void {
    this.lastMs = -Infinity;
  }
}
