/**
 * Batches the writes of progress Events. They are half of the writes that starting pods causes, every peer stores them,
 * and nothing waits for them. So they are written together, and the more there are, the later: one pod's Events appear
 * in a moment, and those of many pods after the pods have had the CPUs.
 */
import type { Cancel, Clock } from '../base/clock.js';

/** The first event's delay for each waiting event, including itself, in milliseconds. */
export const EVENT_WAIT_MS = 250;
/** The maximum of that delay, in milliseconds. */
export const MAX_EVENT_WAIT_MS = 5_000;
/** The number of waiting events that triggers a write regardless of the delay. */
export const MAX_GATHERED = 100;
/** How long shutdown waits for the last events to be written, in milliseconds. */
export const LAST_EVENTS_MS = 1_000;

export class EventGathering<Event> {
  private events: Event[] = [];
  private cancel: Cancel | undefined;

  constructor(
    private readonly clock: Clock,
    /** Gets them in the order in which they came. */
    private readonly onDue: (events: readonly Event[]) => void,
  ) {}

  get size(): number {
    return this.events.length;
  }

  add(event: Event): void {
    if (this.events.push(event) >= MAX_GATHERED) this.release();
    else if (!this.cancel) this.waitAfter(0);
  }

  /** Makes the waiting events due now. */
  release(): void {
    const { events } = this;
    this.events = [];
    this.cancel?.();
    this.cancel = undefined;
    if (events.length > 0) this.onDue(events);
  }

  private waitAfter(waitedMs: number): void {
    const untilMs = Math.min(this.events.length * EVENT_WAIT_MS, MAX_EVENT_WAIT_MS);
    if (untilMs <= waitedMs) this.release();
    else this.cancel = this.clock.timer(untilMs - waitedMs, () => this.waitAfter(untilMs));
  }
}
