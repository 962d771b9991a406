import type { Clock } from './clock.js';

/**
 * Waits for `work` for at most `ms` milliseconds, and resolves with undefined then; the work continues. Rejects if the
 * work rejects in that time.
 */
export function waitAtMost<T>(clock: Clock, ms: number, work: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const cancel = clock.timer(ms, () => resolve(undefined));
    work.finally(cancel).then(resolve, reject);
  });
}
