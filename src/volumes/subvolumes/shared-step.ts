/**
 * Lets copies that arrive together share a step that commits the whole pool. A copy waits only for those that began at
 * about the same time, and only briefly.
 */
import type { Cancel, Clock } from '../../base/clock.js';

const WAIT_MS = 250;
/** A copy that takes longer is large, and is not waited for. */
const YOUNG_MS = 1_000;

export interface Ticket {
  /** Resolves when one participant's `work` has run. It begins after this call. */
  share(work: () => Promise<void>): Promise<void>;
  /** Must be called in the end, whether the step was taken or not. */
  drop(): void;
}

export class SharedStep {
  private readonly expected = new Set<{ readonly sinceMs: number }>();
  private next: { readonly done: Promise<void>; readonly begin: () => void; readonly cancel: Cancel } | undefined;

  constructor(private readonly clock: Clock) {}

  expect(): Ticket {
    const entry = { sinceMs: this.clock.monotonicMs() };
    this.expected.add(entry);
    const drop = () => {
      this.expected.delete(entry);
      const nowMs = this.clock.monotonicMs();
      if ([...this.expected].every(({ sinceMs }) => nowMs - sinceMs >= YOUNG_MS)) this.begin();
    };
    const share = (work: () => Promise<void>) => {
      const { done } = (this.next ??= this.plan(work));
      drop();
      return done;
    };
    return { share, drop };
  }

  private plan(work: () => Promise<void>) {
    const begun = Promise.withResolvers<void>();
    const cancel = this.clock.timer(WAIT_MS, () => this.begin());
    return { done: begun.promise.then(work), begin: () => begun.resolve(), cancel };
  }

  private begin(): void {
    this.next?.cancel();
    this.next?.begin();
    this.next = undefined;
  }
}
