import type { Clock } from './clock.js';

/**
 * Waits for something that is not worth more than this many milliseconds; it goes on afterwards. Rejects as it does
 * until then.
 */
export function waitAtMost(clock: Clock, ms: number, work: Promise<unknown>): Promise<void> {
  return new Promise((resolve, reject) => {
    const cancel = clock.timer(ms, resolve);
    work.finally(cancel).then(() => resolve(), reject);
  });
}
