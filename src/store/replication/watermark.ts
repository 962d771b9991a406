/**
 * How far deletions have been forgotten: the stamp up to which tombstones were collected, kept as a record of the
 * replicated state, so that every peer forgets the same ones. The sequencer moves it.
 *
 * A peer that was away longer brings objects whose deletion nobody remembers. What a side has seen and no longer has
 * was deleted there; what it has not seen is the other side's own, and stays. A side has seen the writes that its
 * version vector lists (`seen-writes.ts`). The vector can be incomplete, so what was written well before the sides
 * last met counts too.
 */
import type { KubeObject } from '../../api/object.js';
import { keyString, type ObjectKey } from '../object-store.js';
import { hasSeen, type SeenWrites } from '../seen-writes.js';
import { earlierStamp, laterStamp, NO_STAMP, peerTag, peerTagOf, stampMs, type Stamp } from '../stamp.js';

export interface Watermark extends KubeObject {
  readonly upTo: Stamp;
}

export const WATERMARK_OBJECT: ObjectKey = Object.freeze({
  group: 'internal.skein.dev',
  resource: 'watermarks',
  namespace: '',
  name: 'tombstones',
});
export const WATERMARK_KEY = keyString(WATERMARK_OBJECT);

export const watermark = (upTo: Stamp): Watermark => ({
  apiVersion: 'internal.skein.dev/v1',
  kind: 'Watermark',
  metadata: { name: WATERMARK_OBJECT.name, uid: 'watermark' },
  upTo,
});

export const upToOf = (value: KubeObject | undefined): Stamp => (value as Watermark | undefined)?.upTo ?? NO_STAMP;

/** The first stamp of that millisecond. */
export const stampAt = (ms: number): Stamp =>
  (Math.max(0, Math.floor(ms)).toString(16).padStart(12, '0') + NO_STAMP.slice(12)) as Stamp;

/** A voter may be so far behind when it is lost, in milliseconds: what is younger may not have reached it. */
export const LAG_MS = 5_000;

/** Returns until when a peer was in sync with any of `others`, by the peer's records. */
export function commonUntil(contacts: Readonly<Record<string, Stamp>>, others: readonly string[]): Stamp {
  const last = others.map((peer) => contacts[peer] ?? NO_STAMP).reduce(laterStamp, NO_STAMP);
  return last === NO_STAMP ? NO_STAMP : stampAt(stampMs(last) - LAG_MS);
}

/**
 * Returns until when a peer was in sync with each of `others`. One that just returned from the peer's own partition was
 * in contact until now, but the objects that it received from the rest were never here.
 */
export function commonWithAll(contacts: Readonly<Record<string, Stamp>>, others: readonly string[]): Stamp {
  return others.length === 0 ? NO_STAMP : others.map((peer) => commonUntil(contacts, [peer])).reduce(earlierStamp);
}

/** Returns up to which stamp one side of a merge has seen the writes of the peer that made the given stamp. */
export type SeenUpTo = (written: Stamp) => Stamp;

/**
 * Two sides had the same objects at `common`, but either may since have received older writes of a third peer that was
 * isolated then. So a side has seen a third peer's writes only up to its own last contact with that peer. One
 * that it never met, and that neither side has registered, was removed before its time.
 */
export function seenUpTo(
  common: Stamp,
  contacts: Readonly<Record<string, Stamp>>,
  registered: readonly string[],
  present: readonly string[],
): SeenUpTo {
  const limits = new Map<string, Stamp>();
  for (const peer of [...registered, ...Object.keys(contacts)]) {
    if (present.includes(peer)) continue;
    const tag = peerTag(peer);
    limits.set(tag, earlierStamp(limits.get(tag) ?? common, commonUntil(contacts, [peer])));
  }
  return (written) => limits.get(peerTagOf(written)) ?? common;
}

/** Extends what the times of contact show by the writes that a side is known to have seen. */
export const orListedIn =
  (seen: SeenWrites, byContact: SeenUpTo): SeenUpTo =>
  (written) =>
    hasSeen(seen, written) ? laterStamp(written, byContact(written)) : byContact(written);

/** Whether what one side has, and the other has not, was deleted there and the deletion forgotten. */
export const wasForgotten = (version: Stamp, common: Stamp, collected: Stamp, hasTombstones: boolean): boolean =>
  version <= common && (!hasTombstones || version <= collected);
