/**
 * Says why one side of a merge has neither an object of the other side nor its tombstone. Only what that side has
 * recorded shows a deletion: a time of contact can only add doubt. Pure.
 *
 * | the object | reason |
 * |---|---|
 * | was created after the side's watermark, so its tombstone would still exist | `new` |
 * | is older, and the side has applied its creation and its last change | `deleted` |
 * | any other | `unknown`: see `set-aside.ts` |
 *
 * While tombstones are kept for all peers, only an old copy of a disk has objects that are not `new`.
 */
import type { KindPolicy } from '../kind-policy.js';
import type { ObjectRecord } from '../record.js';
import { hasSeen, type SeenWrites } from '../seen-writes.js';
import { peerTag, peerTagOf, type Stamp } from '../stamp.js';
import { decidedAt } from './homes.js';
import type { Collected } from './watermark.js';

export interface SideHistory {
  readonly collectedUpTo: Stamp;
  /** True only if the side has certainly applied that write. */
  hasApplied(write: Stamp): boolean;
}

/**
 * @param writers peers that may have written. A checkpoint says nothing about those that took no part in it.
 * @param other the other side's peer, and until when it was in sync with this side by its own notes. A checkpoint says
 * nothing about its later writes either: with an old copy of its disk and an old clock, it gives them old stamps.
 */
export function sideHistory(
  { upTo, checkpoint }: Collected,
  seen: SeenWrites,
  writers: readonly string[],
  other?: { readonly peer: string; readonly until: Stamp },
): SideHistory {
  const outsiders = new Set(writers.filter((peer) => !checkpoint?.peers.includes(peer)).map(peerTag));
  const otherTag = other && peerTag(other.peer);
  const isOutside = (write: Stamp) =>
    outsiders.has(peerTagOf(write)) || (other !== undefined && peerTagOf(write) === otherTag && write > other.until);
  return {
    collectedUpTo: upTo,
    hasApplied: (write) =>
      hasSeen(seen, write) || (checkpoint !== undefined && write <= checkpoint.upTo && !isOutside(write)),
  };
}

export function whyMissing(
  record: ObjectRecord,
  side: SideHistory,
  { tombstones }: Pick<KindPolicy, 'tombstones'>,
): 'new' | 'deleted' | 'unknown' {
  if (tombstones && record.birth > side.collectedUpTo) return 'new';
  // A status is no change: a peer that boots alone writes statuses before it hears of any deletion.
  return side.hasApplied(record.birth) && side.hasApplied(decidedAt(record)) ? 'deleted' : 'unknown';
}
