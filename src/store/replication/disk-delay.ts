/**
 * How much longer an election must be allowed to take because promises reach this peer's disk slowly. The other peers'
 * disks may be just as slow. With fixed timeouts, every candidacy would then end before its answers come.
 */
import type { Clock } from '../../base/clock.js';

/** A write that takes less than this fits into the usual timeouts, in milliseconds. */
const SLOW_MS = 300;
/** A disk that hangs must not make its peer wait for ever. */
const MAX_MS = 10_000;
/** A slow write counts for this long after it has ended. */
const REMEMBERED_MS = 60_000;

export class DiskDelay {
  /** When each unfinished write began, the oldest first. */
  private readonly pending = new Set<{ readonly fromMs: number }>();
  private last = { tookMs: 0, endedMs: -Infinity };

  constructor(private readonly clock: Clock) {}

  async measure(write: Promise<void>): Promise<void> {
    const began = { fromMs: this.clock.monotonicMs() };
    this.pending.add(began);
    try {
      await write;
    } finally {
      this.pending.delete(began);
      const endedMs = this.clock.monotonicMs();
      this.last = { tookMs: endedMs - began.fromMs, endedMs };
    }
  }

  /** What the last write took, or the oldest unfinished one so far. It is 0 for a disk that is fast enough. */
  get ms(): number {
    const nowMs = this.clock.monotonicMs();
    const [oldest] = this.pending;
    const lastMs = nowMs - this.last.endedMs < REMEMBERED_MS ? this.last.tookMs : 0;
    const longestMs = Math.max(lastMs, nowMs - (oldest?.fromMs ?? nowMs));
    return longestMs < SLOW_MS ? 0 : Math.min(longestMs, MAX_MS);
  }
}
