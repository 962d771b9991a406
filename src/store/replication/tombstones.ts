/** The deletions that a replica remembers, oldest first, and up to where they may be forgotten. */
import { earlierStamp, laterStamp, NO_STAMP, stampMs, type Stamp } from '../stamp.js';
import { stampAt } from './watermark.js';

/** About what a tombstone takes in memory, with its key and index entries. */
export const TOMBSTONE_BYTES = 400;
/** The watermark moves by this share of the retention, or of the limit, and not for every single tombstone. */
const STEP = 1 / 16;
/** No younger deletion is forgotten for want of memory. */
const LEAST_RETENTION_MS = 60_000;

export class Tombstones {
  private stamps = new Map<string, Stamp>();
  private newest = NO_STAMP;

  get bytes(): number {
    return this.stamps.size * TOMBSTONE_BYTES;
  }

  /** For a deletion that has just been ordered. */
  add(key: string, stamp: Stamp): void {
    this.stamps.set(key, stamp);
    this.newest = laterStamp(this.newest, stamp);
  }

  /** For deletions of any age, in any order. */
  addAll(more: readonly (readonly [key: string, stamp: Stamp])[]): void {
    if (more.length === 0) return;
    for (const [key, stamp] of more) {
      this.stamps.delete(key);
      this.newest = laterStamp(this.newest, stamp);
    }
    this.stamps = new Map([...this.stamps, ...more].sort((a, b) => (a[1] < b[1] ? -1 : 1)));
  }

  delete(key: string): void {
    this.stamps.delete(key);
  }

  /**
   * Returns up to where tombstones are past their retention or exceed the limit; undefined while too few are. It is
   * never later than the newest one, so whatever a peer writes after it has received them all has a later stamp.
   */
  horizon(nowMs: number, retentionMs: number, limitBytes: number): Stamp | undefined {
    if (this.hasOlder(nowMs, retentionMs)) return earlierStamp(stampAt(nowMs - retentionMs), this.newest);
    return this.excessHorizon(nowMs, LEAST_RETENTION_MS, limitBytes);
  }

  /** Like {@link horizon}, but only for tombstones that exceed the limit and are at least `ageMs` old. */
  excessHorizon(nowMs: number, ageMs: number, limitBytes: number): Stamp | undefined {
    if (this.bytes <= limitBytes || !this.hasOlder(nowMs, ageMs)) return undefined;
    const newest = stampAt(nowMs - ageMs);
    let excess = this.bytes - limitBytes * (1 - STEP);
    let horizon = NO_STAMP;
    for (const stamp of this.stamps.values()) {
      if (excess <= 0 || stamp > newest) break;
      horizon = laterStamp(horizon, stamp);
      excess -= TOMBSTONE_BYTES;
    }
    return horizon;
  }

  private hasOlder(nowMs: number, ageMs: number): boolean {
    const [oldest] = this.stamps.values();
    return oldest !== undefined && stampMs(oldest) <= nowMs - ageMs * (1 + STEP);
  }

  /** Removes the deletions up to there, and yields their keys. */
  *collect(horizon: Stamp): Generator<string> {
    for (const [key, stamp] of this.stamps) {
      if (stamp > horizon) return;
      this.stamps.delete(key);
      yield key;
    }
  }
}
