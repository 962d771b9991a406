/**
 * The groups of volumes whose writer is lost while their copies may lack its last writes, and the write with which a
 * user accepts that loss. Problems, `skein volume failover`, removals and the dashboard all ask this. Pure.
 */
import type { Stored } from '../object.js';
import { isReady } from '../readiness.js';
import type { Lease } from '../types/coordination-v1.js';
import type { Node, PersistentVolume } from '../types/core-v1.js';
import { commonCopies, nodesOfVolume } from './claims.js';
import { copyStateOf, ownerLeaseOf, type CopyState } from './current-copies.js';
import { successorOf } from './journal.js';
import {
  GIVE_UP,
  INCOMPLETE,
  isTorn,
  LOSS_ACCEPTED,
  mayLackWrites,
  TORN_FROM,
  UNFENCED,
  writesSince,
} from './lease-notes.js';

export interface FailoverSources {
  readonly volumes: readonly Stored<PersistentVolume>[];
  /** Those of kube-system. */
  readonly leases: readonly Stored<Lease>[];
  readonly nodes: readonly Node[];
}

export interface PendingFailover {
  /** They fail over together. */
  readonly volumes: readonly Stored<PersistentVolume>[];
  readonly record: Stored<Lease>;
  readonly writer: string;
  /** A sentence on what is wrong with the writer, without its full stop. */
  readonly cause: string;
  /** The best ready nodes that have all the volumes, or any of them if the writer was removed. Never empty. */
  readonly copies: readonly string[];
  /** The writes that the oldest of those copies lacks. */
  readonly missing: string;
  /** The writer does not stop when it is cut off, so only its removal lets a copy take over. */
  readonly isUnfenced: boolean;
  /** The writer runs without its data, and may go on renewing the Lease. */
  readonly isWiped: boolean;
}

type Member = { readonly volume: Stored<PersistentVolume>; readonly record: Stored<Lease>; readonly state: CopyState };

function causeOf({ record, state }: Member, node: Node | undefined): string | undefined {
  const { writer, current, reports, copiedAtMs } = state;
  const incomplete = record.metadata.annotations?.[INCOMPLETE];
  if (!state.isHeld && incomplete === undefined && current.length > 0) return undefined;
  if (incomplete === 'rolled-back') return `Node ${writer} has older data than it had before`;
  if (incomplete !== undefined) return `The volume pool of node ${writer} has failed`;
  if (!isReady(node)) return `Node ${writer} ${node ? 'is not ready' : 'is not in the cluster any more'}`;
  // A writer that has just been sent the volume has made no copy yet, and its report is from before.
  const isMissing = reports.get(writer)?.fault === 'Missing' && copiedAtMs.size > 0;
  return isMissing || isTorn(record) ? `Node ${writer} has lost its data` : undefined;
}

export function pendingFailovers({ volumes, leases, nodes }: FailoverSources): PendingFailover[] {
  const leaseNamed = new Map(leases.map((lease) => [lease.metadata.name, lease]));
  const nodeNamed = new Map(nodes.map((node) => [node.metadata.name, node]));
  const isUp = (name: string) => isReady(nodeNamed.get(name));
  const members = volumes.flatMap((volume) => {
    const record = ownerLeaseOf(volume.metadata.name, leaseNamed);
    const state = record && copyStateOf(volume, record, isUp);
    return record && state?.isReplicated ? { volume, record, state } : [];
  });
  return [...Map.groupBy(members, ({ record }) => record)].flatMap(([record, group]) => {
    const [cause] = group.flatMap((one) => causeOf(one, nodeNamed.get(one.state.writer)) ?? []);
    const { writer, copiedAtMs, isIdle } = group[0]?.state ?? {};
    if (cause === undefined || writer === undefined) return [];
    const together = group.map(({ volume }) => volume);
    const mayTake = (node: string) => node !== writer && isUp(node);
    const common = commonCopies(together, mayTake).filter(mayTake).sort();
    // The members that the taker lacks are then torn from the others, and need a failover of their own.
    const isScattered = common.length === 0 && !nodeNamed.has(writer);
    const successor = common.filter((node) => node === successorOf(record));
    const best = successor.length > 0 ? successor : common;
    const copies = isScattered ? otherHomesOf(together, writer).filter(isUp).sort() : best;
    if (copies.length === 0) return [];
    const oldestMs = Math.min(...copies.map((node) => copiedAtMs?.get(node) ?? NaN));
    return {
      volumes: together,
      record,
      writer,
      cause,
      copies,
      missing: writesSince(writer, Number.isNaN(oldestMs) ? undefined : oldestMs, isIdle),
      isUnfenced: record.metadata.annotations?.[UNFENCED] !== undefined && nodeNamed.has(writer),
      isWiped:
        isUp(writer) && (isTorn(record) || group.some(({ state }) => state.reports.get(writer)?.fault === 'Missing')),
    };
  });
}

/** Whether the copies are known to lack nothing, so that one takes over by itself. */
export const isWhole = ({ record, volumes, copies }: PendingFailover): boolean =>
  copies.join() === successorOf(record) ||
  (!mayLackWrites(record) &&
    volumes.every((one) => copies.every((node) => copyStateOf(one, record, () => true)?.current.includes(node))));

/** A merge patch for the record. It has no effect once the writer has renewed that. */
export const acceptancePatch = (record: Lease, copies: readonly string[], more: object = {}) => ({
  metadata: {
    uid: record.metadata.uid,
    annotations: { [LOSS_ACCEPTED]: `${record.spec?.renewTime} ${copies.join()}`, ...more },
  },
});

export const failoverPatch = ({ record, copies, writer, isWiped }: PendingFailover) =>
  acceptancePatch(record, copies, {
    ...(isWiped && { [GIVE_UP]: writer }),
    ...(isTorn(record) && { [TORN_FROM]: null }),
  });

export const claimOf = ({ spec }: PersistentVolume): string => `${spec?.claimRef?.namespace}/${spec?.claimRef?.name}`;

export const failoverCommand = (volume: PersistentVolume): string => `skein volume failover ${claimOf(volume)}`;

/** What a failover does beyond losing writes. */
export const mismatchOf = (record: Lease): string[] =>
  isTorn(record)
    ? [
        'It is from another instant than the other claims of its pod. A database on both would be corrupt: restore them all from a backup instead.',
      ]
    : [];

/** What a user must know before accepting. */
export const failoverText = ({ record, cause, volumes, copies, missing, writer }: PendingFailover): string[] => [
  `${cause}. These claims would continue from the copy on ${copies.join(' or ')}: ${volumes.map(claimOf).join(', ')}.`,
  `That copy lacks ${missing}, including acknowledged writes and any rewind or restore.`,
  ...mismatchOf(record),
  `If node ${writer} comes back with that data, it goes to its volume trash and cannot be merged.`,
];

/** The other nodes that have any of the volumes. */
export const otherHomesOf = (volumes: readonly PersistentVolume[], writer: string): string[] =>
  [...new Set(volumes.flatMap(nodesOfVolume))].filter((home) => home !== writer);
