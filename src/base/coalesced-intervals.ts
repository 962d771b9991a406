/**
 * Intervals that share their wake-ups: what costs an idle process its CPU time is to be woken, not what it then does.
 * The most frequent one sets the beat, and the others are called at the beat that is nearest to when they are due. The
 * beat falls on round times of day: what machines whose clocks agree send each other at every beat arrives while all of
 * them are awake.
 */

/** Where even the most frequent one is rarer than this, each is called when it is due. */
const SLOW_MS = 250;
/** The largest fraction of its period by which a tick shifts towards the round time, so that ticks stay even. */
const SHIFT = 1 / 16;

interface Rider {
  readonly everyMs: number;
  readonly fn: () => void;
  dueMs: number;
}

export class CoalescedIntervals {
  private readonly riders = new Set<Rider>();
  private timer: NodeJS.Timeout | undefined;
  private timerMs = Infinity;

  /** Calls `fn` every so often until the result is called. Keeps no process alive. */
  join(everyMs: number, fn: () => void): () => void {
    const rider: Rider = { everyMs, fn, dueMs: performance.now() + everyMs };
    this.riders.add(rider);
    this.arm();
    return () => {
      this.riders.delete(rider);
    };
  }

  private get leader(): Rider | undefined {
    let [leader] = this.riders;
    for (const rider of this.riders) if (leader && rider.everyMs < leader.everyMs) leader = rider;
    return leader;
  }

  private arm(): void {
    const { leader } = this;
    if (!leader) return;
    const isFast = leader.everyMs <= SLOW_MS;
    const nextMs = isFast ? leader.dueMs : Math.min(...[...this.riders].map(({ dueMs }) => dueMs));
    if (nextMs >= this.timerMs) return;
    clearTimeout(this.timer);
    this.timerMs = nextMs;
    this.timer = setTimeout(() => this.beat(), Math.max(1, Math.ceil(nextMs - performance.now()))).unref();
  }

  private beat(): void {
    this.timerMs = Infinity;
    const now = performance.now();
    const untilMs = now + Math.min(this.leader?.everyMs ?? 0, SLOW_MS) / 2;
    for (const rider of this.riders) {
      if (rider.dueMs > untilMs) continue;
      // After a pause the interval continues from now; missed ticks are skipped.
      rider.dueMs = Math.max(rider.dueMs, now - rider.everyMs / 2) + rider.everyMs;
      try {
        rider.fn();
      } catch (error) {
        // The error is thrown as if from a separate timer, so the other callbacks still run.
        setImmediate(() => {
          throw error;
        });
      }
    }
    const { leader } = this;
    if (leader && leader.everyMs <= SLOW_MS) leader.dueMs += shiftOf(leader, Date.now() - performance.now());
    this.arm();
  }
}

/** The shift from the due time towards the nearest multiple of the period, by the time of day. */
function shiftOf({ dueMs, everyMs }: Rider, timeOfDayMs: number): number {
  const afterMs = (dueMs + timeOfDayMs) % everyMs;
  const shiftMs = afterMs < everyMs / 2 ? -afterMs : everyMs - afterMs;
  return Math.max(-everyMs * SHIFT, Math.min(shiftMs, everyMs * SHIFT));
}
