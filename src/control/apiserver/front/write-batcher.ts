/**
 * When many clients write at once, their requests go to the deciding thread in batches. They would wait for each
 * other's frame there anyway, and each one sent alone wakes that thread, finds the CPU's caches cold, and is a separate
 * message to the sequencer.
 */
import type { Clock } from '../../../base/clock.js';
import { GroupCommitDelay } from '../../../store/group-commit-delay.js';
import type { FromFront, Mailbox, RequestHead } from './protocol.js';

export class WriteBatcher {
  /** Exchanges without an answer, those that wait here included. */
  private readonly open = new Set<number>();
  private waiting = 0;
  private readonly delay: GroupCommitDelay;

  constructor(
    clock: Clock,
    private readonly mailbox: Mailbox<FromFront>,
  ) {
    this.delay = new GroupCommitDelay(clock, () => mailbox.send());
    mailbox.onSent = () => {
      this.waiting = 0;
      this.delay.left();
    };
  }

  /** Whatever else is posted takes it along. */
  post(exchange: number, head: RequestHead): void {
    this.mailbox.hold(['request', exchange, head]);
    this.open.add(exchange);
    this.waiting += 1;
    if (this.delay.isBatchReady(this.waiting, this.open.size - this.waiting)) this.mailbox.send();
  }

  /** May be called for any exchange, and any number of times. */
  ended(exchange: number): void {
    this.open.delete(exchange);
  }
}
