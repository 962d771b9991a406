import type { Clock } from './clock.js';

/**
 * Waits for `work` for at most `ms` milliseconds; the work continues afterwards. Rejects if the work rejects in that
 * time.
 */
export function waitAtMost(clock: Clock, ms: number, work: Promise<unknown>): Promise<void> {
  return new Promise((resolve, reject) => {
    const cancel = clock.timer(ms, resolve);
    work.finally(cancel).then(() => resolve(), reject);
  });
}
