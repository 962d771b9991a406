import type { Clock } from './clock.js';

/**
 * Calls `probe` at once and then every `everyMs`, until it gives something other than undefined or throws. `isLate`
 * tells it that `limitMs` have passed, and it decides what that means.
 */
export async function poll<T>(
  clock: Pick<Clock, 'monotonicMs' | 'sleep'>,
  everyMs: number,
  limitMs: number,
  probe: (isLate: () => boolean) => Promise<T | undefined>,
): Promise<T> {
  const deadlineMs = clock.monotonicMs() + limitMs;
  const isLate = () => clock.monotonicMs() > deadlineMs;
  for (; ; await clock.sleep(everyMs)) {
    const found = await probe(isLate);
    if (found !== undefined) return found;
  }
}
