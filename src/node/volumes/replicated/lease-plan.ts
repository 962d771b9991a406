/**
 * Who may write to a replicated volume. Pure.
 *
 * Each volume has a Lease `volume-<name>` in kube-system. Leases change only in the part of the cluster that has a majority of the registered peers, and each
 * write to one names the version it is based on: so there is one holder, and one that was passed over learns of it with its next renewal.
 *
 * | time since the last renewal | the holder | others |
 * |---|---|---|
 * | up to {@link STOP_MS} | writes | wait |
 * | from then on | has killed the containers that write | wait |
 * | from {@link TAKE_MS} on, after they saw it | – | may take the volume |
 *
 * The holder counts from the moment it asked, others from when they saw the answer: whatever the clocks say, it stops first.
 */
import type { Lease } from '../../../api/types/coordination-v1.js';
import { compareNumbers, newestOf, parseNumber, type SnapshotNumber } from './snapshot-number.js';

export const LEASE_NAMESPACE = 'kube-system';
const PREFIX = 'volume-';
export const RENEW_MS = 2_000;
export const STOP_MS = 8_000;
export const TAKE_MS = 12_000;

/** Who had the volume when it was given back, and the snapshot that has all of it. */
export const LAST_HOLDER = 'volumes.skein.dev/last-holder';
export const FINAL_SNAPSHOT = 'volumes.skein.dev/final-snapshot';
/** While it is held: the oldest snapshot from which another machine may go on. Whatever is newer than that goes when one does. */
export const LEAST_SNAPSHOT = 'volumes.skein.dev/least-snapshot';

export { writeLeaseName as leaseNameOf } from '../../../api/storage/claims.js';
export const volumeOfLease = (name: string): string | undefined =>
  name.startsWith(PREFIX) ? name.slice(PREFIX.length) : undefined;

/** The snapshot that has all of a volume that was given back. */
export const finalSnapshotOf = ({ metadata }: Lease): SnapshotNumber | undefined =>
  parseNumber(metadata.annotations?.[FINAL_SNAPSHOT]);

/** The node that has the newest data. */
export const lastHolderOf = (lease: Lease | undefined): string | undefined =>
  lease?.spec?.holderIdentity || lease?.metadata.annotations?.[LAST_HOLDER];

export interface Local {
  readonly node: string;
  /** Whether there is a volume that was written to here, once. */
  readonly hasVolume: boolean;
  readonly snapshots: readonly SnapshotNumber[];
  /** The data is not on any machine, but where all reach it: a CSI driver's. */
  readonly isShared?: boolean;
  /** Whoever holds it, or gave it back last, is no node of this cluster any more: what only it had is given up. */
  readonly isLastGone?: boolean;
  /** Containers have it as a device: nobody can tell who writes, so nobody is stopped, and it is taken only from a machine that is no node any more. */
  readonly isDevice?: boolean;
}

export type Claimed =
  | { readonly type: 'held' }
  /** The Lease is to be written; then the volume is made from the snapshot, or used as it is here. */
  | { readonly type: 'take'; readonly from: SnapshotNumber | undefined }
  | { readonly type: 'wait'; readonly why: string; readonly forMs: number | undefined };

const wait = (why: string, forMs?: number): Claimed => ({ type: 'wait', why, forMs });

/** @param idleMs how long ago the newest version of the Lease was first seen here. */
export function planAcquisition(lease: Lease | undefined, local: Local, idleMs: number): Claimed {
  const newest = newestOf(local.snapshots);
  const take = (least: SnapshotNumber | undefined, last: string): Claimed =>
    local.isShared ? { type: 'take', from: undefined } : takeCopy(newest, least, last);
  if (!lease) {
    return local.hasVolume
      ? { type: 'take', from: undefined }
      : wait('its first machine has not claimed the volume yet');
  }
  if (lastHolderOf(lease) === local.node && !local.hasVolume && !newest)
    return wait('its data is missing on this machine: the Events of its claim say what to do');
  const holder = lease.spec?.holderIdentity ?? '';
  if (holder === local.node) return local.hasVolume ? { type: 'held' } : take(undefined, local.node);
  if (holder !== '') {
    const why = `Volume is already exclusively attached to one node and can't be attached to another: node ${holder} holds it`;
    if (local.isDevice && !local.isLastGone) return wait(why);
    if (idleMs < TAKE_MS) return wait(why, TAKE_MS - idleMs);
    return take(local.isLastGone ? undefined : parseNumber(lease.metadata.annotations?.[LEAST_SNAPSHOT]), holder);
  }
  const last = lease.metadata.annotations?.[LAST_HOLDER] ?? '';
  if (last === local.node && local.hasVolume) return { type: 'take', from: undefined };
  return take(local.isLastGone ? undefined : finalSnapshotOf(lease), last);
}

function takeCopy(newest: SnapshotNumber | undefined, least: SnapshotNumber | undefined, last: string): Claimed {
  if (!newest) return wait(`this machine has no copy of the volume, node ${last} had it last`);
  if (least && compareNumbers(newest, least) < 0)
    return wait(
      `the copy on this machine is older than what node ${last} has: it waits for that node, until its Node is deleted`,
    );
  return { type: 'take', from: newest };
}
