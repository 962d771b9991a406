/**
 * When Events that only tell of progress are written. They are half of the writes that a start of pods causes, every
 * peer stores them, and nothing waits for them. So they go together, and the more there are the later: what is told of
 * one pod is there in a moment, what is told of many comes when those have had the CPUs.
 */
import type { Cancel, Clock } from '../base/clock.js';

/** The first waits this many milliseconds for each that waits, itself included … */
export const EVENT_WAIT_MS = 250;
/** … and this many at most. */
export const MAX_EVENT_WAIT_MS = 5_000;
/** This many are worth their write, whatever else happens. */
export const MAX_GATHERED = 100;
/** How long who stops waits for the last ones to be written, in milliseconds. */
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

  /** Those that wait are due now. */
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
