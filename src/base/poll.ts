import type { Clock } from './clock.js';

/** For what a user waits for: short pauses at first, and then an eighth of the time so far. */
export const EAGERLY = (waitedMs: number): number => Math.min(Math.max(waitedMs / 8, 20), 300);

/**
 * Calls `probe` at once and then every `everyMs`, until it gives something other than undefined or throws. `isLate`
 * tells it that `limitMs` have passed, and it decides what that means. Rejects if `signal` aborts during a pause.
 */
export async function poll<T>(
  clock: Pick<Clock, 'monotonicMs' | 'sleep'>,
  everyMs: number | typeof EAGERLY,
  limitMs: number,
  probe: (isLate: () => boolean) => Promise<T | undefined>,
  signal?: AbortSignal,
): Promise<T> {
  const beganMs = clock.monotonicMs();
  const isLate = () => clock.monotonicMs() > beganMs + limitMs;
  const pauseMs = () => (typeof everyMs === 'number' ? everyMs : everyMs(clock.monotonicMs() - beganMs));
  for (; ; await clock.sleep(pauseMs(), signal)) {
    const found = await probe(isLate);
    if (found !== undefined) return found;
  }
}

/** Polls a condition, and resolves with whether it held in time. */
export function pollUntil(
  clock: Pick<Clock, 'monotonicMs' | 'sleep'>,
  everyMs: number,
  limitMs: number,
  holds: () => boolean | Promise<boolean>,
  signal?: AbortSignal,
): Promise<boolean> {
  const deadlineMs = clock.monotonicMs() + limitMs;
  const probe = async () => (await holds()) || (clock.monotonicMs() < deadlineMs ? undefined : false);
  return poll(clock, everyMs, limitMs, probe, signal);
}
