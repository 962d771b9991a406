/**
 * Limits how many pods are synced at once. A pod decides how long some of its steps take (an image pull, a mount, a
 * postStart hook), so it gives up its slot while it waits for one: otherwise a few such pods would stop the work on all
 * others of the node.
 */
import type { Clock } from '../../base/clock.js';

/** A shorter wait keeps its slot. */
const SHORT_WAIT_MS = 1_000;

export class SyncSlots {
  private readonly waiting: (() => void)[] = [];

  constructor(
    private readonly clock: Clock,
    private free: number,
  ) {}

  async run<T>(work: () => Promise<T>): Promise<T> {
    await this.acquire();
    try {
      return await work();
    } finally {
      this.release();
    }
  }

  /** Call this only within {@link run}, one at a time. Settles as `step` does, once the caller has a slot again. */
  async waitFor<T>(step: Promise<T>): Promise<T> {
    let isReleased = false;
    const cancel = this.clock.timer(SHORT_WAIT_MS, () => {
      isReleased = true;
      this.release();
    });
    try {
      return await step;
    } finally {
      cancel();
      if (isReleased) await this.acquire();
    }
  }

  private async acquire(): Promise<void> {
    if (this.free > 0) this.free--;
    else await new Promise<void>((resolve) => this.waiting.push(resolve));
  }

  private release(): void {
    const next = this.waiting.shift();
    if (next) next();
    else this.free++;
  }
}
