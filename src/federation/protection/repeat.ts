import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';

export const TICK_MS = 1_000;

/** Runs `work` once a tick, never twice at once, until the signal aborts. A failure is logged. */
export async function everyTick(
  { clock, log }: { readonly clock: Clock; readonly log: Logger },
  signal: AbortSignal,
  work: () => Promise<void>,
): Promise<void> {
  while (!signal.aborted) {
    try {
      await work();
    } catch (error) {
      if (!signal.aborted) log.debug('a step of a protection failed', { error: errorText(error) });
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
