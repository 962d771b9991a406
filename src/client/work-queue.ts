/**
 * A work queue with client-go's guarantees: a key is processed by one worker at a time; a key added while it is being
 * processed is processed once more afterwards; adding a waiting key again does nothing; failures are re-added with
 * per-key exponential back-off. Its size is bounded by the number of distinct keys. When the wall clock is set, delayed
 * keys are due at once: most waits are for a time of day, and whoever looks again too early only says again how long to
 * wait.
 */
import { backoffMs, type BackoffOptions } from '../base/backoff.js';
import type { Cancel, Clock } from '../base/clock.js';
import { WorkSlices } from '../base/work-slices.js';

/** Hears of a queue's keys. */
export interface QueueObserver {
  added(waiting: number): void;
  taken(waitedMs: number, waiting: number): void;
  retried(): void;
}

/** Keys taken after which their places are given back, when they are half of all. */
const MANY_TAKEN = 1_024;
/** A queue with more keys is worked off in slices. */
const LONG_QUEUE = 500;

export class WorkQueue {
  /** The waiting keys, each with the time at which it began to wait. */
  private readonly waiting = new Map<string, number>();
  /**
   * The keys above in their order, from `next` on: the first key of a Map is found slowly once many before it are gone.
   */
  private order: string[] = [];
  private next = 0;
  private readonly processing = new Set<string>();
  private readonly dirty = new Set<string>();
  private readonly failures = new Map<string, number>();
  private readonly delayed = new Map<string, { dueMs: number; cancel: Cancel }>();
  private takers: ((key: string | undefined) => void)[] = [];
  private slices: WorkSlices | undefined;
  private pausing: Promise<void> | undefined;
  private closed = false;
  private ignoreSteps: Cancel | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly backoff: BackoffOptions = { baseMs: 20, maxMs: 30_000 },
    private readonly observer?: QueueObserver,
  ) {}

  /** Keys waiting to be taken, without those being processed or delayed. */
  get depth(): number {
    return this.waiting.size;
  }

  /** True when no key is waiting, being processed or delayed. */
  get idle(): boolean {
    return this.waiting.size === 0 && this.processing.size === 0 && this.delayed.size === 0;
  }

  add(key: string): void {
    if (this.closed) return;
    if (this.processing.has(key)) {
      this.dirty.add(key);
      return;
    }
    const taker = this.takers.shift();
    if (taker) {
      this.processing.add(key);
      this.observer?.added(this.waiting.size);
      this.observer?.taken(0, this.waiting.size);
      taker(key);
    } else if (!this.waiting.has(key)) {
      this.waiting.set(key, this.clock.monotonicMs());
      this.order.push(key);
      this.observer?.added(this.waiting.size);
    }
  }

  /** Adds the key after `ms`; an earlier due time for the same key wins. */
  addAfter(key: string, ms: number): void {
    if (this.closed) return;
    if (ms <= 0) {
      this.add(key);
      return;
    }
    const dueMs = this.clock.monotonicMs() + ms;
    const present = this.delayed.get(key);
    if (present && present.dueMs <= dueMs) return;
    present?.cancel();
    const cancel = this.clock.timer(ms, () => {
      this.delayed.delete(key);
      this.add(key);
    });
    this.delayed.set(key, { dueMs, cancel });
    this.ignoreSteps ??= this.clock.onStep(() => this.stepped());
  }

  private stepped(): void {
    const delayed = [...this.delayed];
    this.delayed.clear();
    for (const [key, { cancel }] of delayed) {
      cancel();
      this.add(key);
    }
  }

  /** Adds the key after its back-off, which grows with every call until {@link forget}. */
  addRateLimited(key: string): void {
    const failures = (this.failures.get(key) ?? 0) + 1;
    this.failures.set(key, failures);
    this.observer?.retried();
    this.addAfter(key, backoffMs(failures, this.backoff));
  }

  /** How often the key failed since it was last forgotten. */
  failuresOf(key: string): number {
    return this.failures.get(key) ?? 0;
  }

  forget(key: string): void {
    this.failures.delete(key);
  }

  /** The next key, or undefined once the queue is closed. Every taken key must be given back with {@link done}. */
  take(): Promise<string | undefined> {
    if (this.closed) return Promise.resolve(undefined);
    const key = this.order[this.next];
    if (key === undefined) return new Promise((resolve) => this.takers.push(resolve));
    const pause = this.order.length - this.next > LONG_QUEUE ? this.pauseIfDue() : undefined;
    if (pause) return pause.then(() => this.take());
    this.next += 1;
    const left = this.order.length - this.next;
    if (left === 0 || (this.next >= MANY_TAKEN && left <= this.next)) this.forgetTaken();
    const sinceMs = this.waiting.get(key) ?? 0;
    this.waiting.delete(key);
    this.observer?.taken(this.clock.monotonicMs() - sinceMs, this.waiting.size);
    this.processing.add(key);
    return Promise.resolve(key);
  }

  /** Work that waits for nothing would otherwise keep the event loop until the queue is empty. All workers pause. */
  private pauseIfDue(): Promise<void> | undefined {
    const slices = (this.slices ??= new WorkSlices(this.clock, Infinity));
    if (!this.pausing && slices.isOver()) this.pausing = slices.pause().finally(() => (this.pausing = undefined));
    return this.pausing;
  }

  private forgetTaken(): void {
    this.order = this.order.slice(this.next);
    this.next = 0;
  }

  done(key: string): void {
    this.processing.delete(key);
    if (this.dirty.delete(key)) this.add(key);
  }

  /** Wakes all takers with undefined and drops everything that waits. */
  close(): void {
    this.closed = true;
    this.ignoreSteps?.();
    for (const { cancel } of this.delayed.values()) cancel();
    this.delayed.clear();
    this.waiting.clear();
    this.order = [];
    this.next = 0;
    this.dirty.clear();
    const takers = this.takers;
    this.takers = [];
    for (const taker of takers) taker(undefined);
  }
}
