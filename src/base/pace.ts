/** A token bucket for work whose size is known only once it is done: the worker pays afterwards, and then waits. */
import type { Clock } from './clock.js';

/** A shorter wait is put off, because waking up would cost more than the work. */
const LEAST_WAIT_MS = 200;

export class Pace {
  private credit: number;
  private atMs: number;

  /** `burst` is the amount that can be done without a wait after a quiet time. */
  constructor(
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly burst: number,
  ) {
    this.credit = burst;
    this.atMs = clock.monotonicMs();
  }

  /** Returns the milliseconds to wait before more is done. */
  charge(amount: number, perSecond: number): number {
    const nowMs = this.clock.monotonicMs();
    this.credit = Math.min(this.burst, this.credit + ((nowMs - this.atMs) * perSecond) / 1000) - amount;
    this.atMs = nowMs;
    const waitMs = (-this.credit * 1000) / perSecond;
    return waitMs >= LEAST_WAIT_MS ? waitMs : 0;
  }
}
