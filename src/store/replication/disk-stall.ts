/**
 * Notices a disk that accepts writes to the log but does not finish them. It adds up the time between ticks, each
 * capped, so a pause of the whole process is not blamed on the disk.
 */
import type { Revision } from '../object-store.js';

/** After a stall this long, the peer's roles move: each of their writes waits for this disk. */
const SLOW_MS = 10_000;
/** A slow disk finishes a write now and then, so a stall counts for this long after it has ended. */
const REMEMBERED_MS = 60_000;
/** After a stall this long, a peer leaves if no write can be acknowledged without it. */
export const BLOCKING_MS = 15_000;
/** After a stall this long, any peer leaves. That costs it its volumes, so it is as long as a pool may hang. */
export const HUNG_MS = 60_000;
const MAX_TICK_MS = 1_000;

export class DiskStall {
  /** For how long the disk has finished no write although one is waiting. */
  ms = 0;
  private saved: Revision | undefined;
  private observedMs = 0;
  private slowMs = -Infinity;

  get isSlow(): boolean {
    return this.observedMs - this.slowMs < REMEMBERED_MS;
  }

  /** @param saved the revision up to which the log is on the disk; undefined if all of it is. */
  observe(nowMs: number, saved: Revision | undefined): void {
    const isStalled = saved !== undefined && saved === this.saved;
    this.ms = isStalled ? this.ms + Math.min(nowMs - this.observedMs, MAX_TICK_MS) : 0;
    this.saved = saved;
    this.observedMs = nowMs;
    if (this.ms >= SLOW_MS) this.slowMs = nowMs;
  }
}
