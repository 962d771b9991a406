/** The callers that wait for a revision to become visible. */
import type { Revision } from '../object-store.js';

interface Waiter {
  readonly revision: Revision;
  readonly resolve: () => void;
}

export class AppliedWaiters {
  private waiters: Waiter[] = [];

  /** Resolves once {@link wake} reports that the revision is visible; rejects if the signal aborts first. */
  wait(revision: Revision, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiter: Waiter = {
        revision,
        resolve: () => {
          signal?.removeEventListener('abort', onAbort);
          resolve();
        },
      };
      const onAbort = () => {
        this.waiters = this.waiters.filter((other) => other !== waiter);
        reject(signal?.reason instanceof Error ? signal.reason : new Error('aborted'));
      };
      if (signal?.aborted) {
        onAbort();
        return;
      }
      signal?.addEventListener('abort', onAbort, { once: true });
      this.waiters.push(waiter);
    });
  }

  wake(applied: Revision): void {
    const ready = this.waiters.filter(({ revision }) => revision <= applied);
    if (ready.length === 0) return;
    this.waiters = this.waiters.filter(({ revision }) => revision > applied);
    for (const { resolve } of ready) resolve();
  }
}
