/**
 * Decides when a batch of writes is worth its cost. A frame of the log costs every peer a message, an fsync and a
 * response, about ten times what one more write in it costs. A single writer never waits. When many write at once, most
 * write again as soon as they have their responses: the next batch is sent when half of them are in it, while the other
 * half's batch is in flight.
 */
import type { Cancel, Clock } from '../base/clock.js';

/** The wait ends when no write has arrived for this many milliseconds. */
const QUIET_MS = 2;
/** Nor is the first to come kept for longer, in milliseconds. */
const LONGEST_MS = 20;

export class GroupCommitDelay {
  /** The recent number of requests that were waiting or in flight at once. */
  private usual = 1;
  private waiting = 0;
  private underWay = 0;
  private cancel: Cancel | undefined;

  constructor(
    private readonly clock: Clock,
    /** Called when the wait for more writes ends. */
    private readonly onAlone: () => void,
  ) {}

  /** Whether the waiting writes may be sent. If not, `onAlone` is called when the wait for more ends. */
  isBatchReady(waiting: number, underWay: number): boolean {
    this.waiting = waiting;
    this.underWay = underWay;
    this.usual = Math.max(this.usual, waiting + underWay);
    if (waiting >= Math.floor(this.usual / 2)) return true;
    if (!this.cancel) this.look(waiting, this.clock.monotonicMs() + LONGEST_MS);
    return false;
  }

  /** Called when the waiting writes were sent. */
  left(): void {
    this.cancel?.();
    this.cancel = undefined;
  }

  private look(seen: number, untilMs: number): void {
    this.cancel = this.clock.timer(QUIET_MS, () => {
      if (this.waiting > seen && this.clock.monotonicMs() < untilMs) {
        this.look(this.waiting, untilMs);
        return;
      }
      this.cancel = undefined;
      this.usual = Math.max(1, this.waiting + this.underWay);
      this.onAlone();
    });
  }
}
