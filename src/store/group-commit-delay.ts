/**
 * When a batch of writes is worth its price. A frame of the log costs every peer a message, a forced write to its disk
 * and an answer, some ten times what one more write in it costs. Whoever writes alone waits for nobody. Where many
 * write at once, most write again as soon as they have their answers: the next batch goes out when half of them are in
 * it, while the other half's is under way.
 */
import type { Cancel, Clock } from '../base/clock.js';

/** When nobody has come for this long, nobody is waited for, in milliseconds. */
const QUIET_MS = 2;
/** Nor is the first to come kept for longer, in milliseconds. */
const LONGEST_MS = 20;

export class GroupCommitDelay {
  /** Requests that waited or were under way at once, lately. */
  private usual = 1;
  private waiting = 0;
  private underWay = 0;
  private cancel: Cancel | undefined;

  constructor(
    private readonly clock: Clock,
    /** Nobody else comes. */
    private readonly onAlone: () => void,
  ) {}

  /** Whether those who wait may go. If not, they are told when nobody else comes. */
  isBatchReady(waiting: number, underWay: number): boolean {
    this.waiting = waiting;
    this.underWay = underWay;
    this.usual = Math.max(this.usual, waiting + underWay);
    if (waiting >= Math.floor(this.usual / 2)) return true;
    if (!this.cancel) this.look(waiting, this.clock.monotonicMs() + LONGEST_MS);
    return false;
  }

  /** They went. */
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
