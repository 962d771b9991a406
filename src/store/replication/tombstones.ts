/** The deletions that a replica remembers, oldest first, and up to where they may be forgotten. */
import { laterStamp, stampMs, type Stamp } from '../stamp.js';
import { stampAt } from './watermark.js';

/** About what a tombstone takes in memory, with its key and index entries. */
export const TOMBSTONE_BYTES = 400;
/** The watermark moves by this share of the retention, or of the limit, and not for every single tombstone. */
const STEP = 1 / 16;
/** No younger deletion is forgotten for want of memory. */
const LEAST_RETENTION_MS = 60_000;

export class Tombstones {
  private stamps = new Map<string, Stamp>();

  get bytes(): number {
    return this.stamps.size * TOMBSTONE_BYTES;
  }

  /** For a deletion that has just been ordered. */
  add(key: string, stamp: Stamp): void {
    this.stamps.set(key, stamp);
  }

  /** For deletions of any age, in any order. */
  addAll(more: readonly (readonly [key: string, stamp: Stamp])[]): void {
    if (more.length === 0) return;
    for (const [key] of more) this.stamps.delete(key);
    this.stamps = new Map([...this.stamps, ...more].sort((a, b) => (a[1] < b[1] ? -1 : 1)));
  }

  delete(key: string): void {
    this.stamps.delete(key);
  }

  /** Undefined while too few deletions are too old, and they all fit. */
  horizon(nowMs: number, retentionMs: number, limitBytes: number): Stamp | undefined {
    const [oldest] = this.stamps.values();
    if (oldest === undefined) return undefined;
    const isDue = (ageMs: number) => stampMs(oldest) <= nowMs - ageMs * (1 + STEP);
    if (isDue(retentionMs)) return stampAt(nowMs - retentionMs);
    if (this.bytes <= limitBytes || !isDue(LEAST_RETENTION_MS)) return undefined;
    const newest = stampAt(nowMs - LEAST_RETENTION_MS);
    let excess = this.bytes - limitBytes * (1 - STEP);
    let horizon = oldest;
    for (const stamp of this.stamps.values()) {
      if (excess <= 0 || stamp > newest) break;
      horizon = laterStamp(horizon, stamp);
      excess -= TOMBSTONE_BYTES;
    }
    return horizon;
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
