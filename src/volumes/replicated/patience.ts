import type { Clock } from '../../base/clock.js';

/** How long a renewal waits for the disk at each step that it can do without. */
const PATIENCE_MS = 250;

/** The result of `work`, or `fallback` if it takes longer than a renewal can wait. The work then goes on. */
export function orAfter<T>(clock: Clock, work: Promise<T>, fallback: T, ms = PATIENCE_MS): Promise<T> {
  return new Promise((resolve, reject) => {
    const cancel = clock.timer(ms, () => resolve(fallback));
    void work.then(resolve, reject).finally(cancel);
  });
}
