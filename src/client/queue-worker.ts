/**
 * The loop that takes keys from a work queue. Every queue's workers run it, so that all of them are supervised alike.
 */
import { QUARANTINE_RECHECK_MS, type Supervisor, type WorkItem } from './supervisor.js';
import type { WorkQueue } from './work-queue.js';

type AfterFailure = 'retry' | 'drop';

export interface QueueWork {
  /** Describes what the key currently refers to. */
  describe(key: string): WorkItem;
  process(key: string): Promise<void>;
  /** Is called on a failure, and returns whether to retry with back-off. Must not throw. */
  failed(key: string, error: unknown): AfterFailure | Promise<AfterFailure>;
  /** Runs in place of `process` while the key is quarantined. */
  skipped?(key: string): Promise<void>;
}

/** Works until the queue is closed. A key that fails or is quarantined does not hold up the others. */
export async function runQueueWorker(queue: WorkQueue, supervisor: Supervisor, work: QueueWork): Promise<void> {
  for (let key = await queue.take(); key !== undefined; key = await queue.take()) {
    const taken = key;
    try {
      const item = work.describe(key);
      if (supervisor.isQuarantined(item)) {
        queue.addAfter(key, QUARANTINE_RECHECK_MS);
        await work.skipped?.(key);
      } else {
        await supervisor.run(item, () => work.process(taken));
      }
      queue.forget(key);
    } catch (error) {
      if ((await work.failed(key, error)) === 'retry') queue.addRateLimited(key);
      else queue.forget(key);
    } finally {
      queue.done(key);
    }
  }
}
