/**
 * Who may write to a replicated volume. Pure.
 *
 * Each volume has a Lease `volume-<name>` in kube-system. Leases change only in the part of the cluster that has a
 * majority of the registered peers, and each write to one names the version it is based on: so there is one holder, and
 * one that was passed over learns of it with its next renewal.
 *
 * | time since the last renewal | the holder | others |
 * |---|---|---|
 * | up to {@link VOLUME_FENCE_MS} | writes | wait |
 * | from then on | has frozen the containers that write | wait |
 * | from {@link VOLUME_TAKEOVER_MS} on, after they saw it | – | may take the volume |
 *
 * The holder counts from the moment it asked, others from when they saw the answer: whatever the clocks say, it stops
 * first. Its containers continue if a later renewal succeeds, which proves that nobody had the volume in between.
 *
 * A copy takes over only if it provably has every write, or if the volume's owner has accepted the loss.
 *
 * The holder is one boot of a machine, and its data must be as new as the Lease says. ADR 48 has the whole protocol.
 */
import { rfc3339 } from '../../base/clock.js';
import type { OwnerReference } from '../../api/object.js';
import { GROUP_NOTES, markedLeastOf } from '../../api/previous-release.js';
import { LAST_HOLDER, lastHolderOf } from '../../api/storage/current-copies.js';
import {
  acceptedCopiesOf,
  COPIED_AT,
  copiedAtOf,
  GIVE_UP,
  IN_SYNC,
  INCOMPLETE,
  INSTANCE,
  isTorn,
  isUnchanged,
  LEAST_SNAPSHOT,
  LOSS_ACCEPTED,
  MEMBERS,
  QUIET,
  RECORD,
  REPLAYED,
  STOPPED_AT,
  UNCHANGED,
  UNFENCED,
  writesSince,
  type LeaseNotes,
} from '../../api/storage/lease-notes.js';
import { markOf } from '../../api/storage/journal.js';
import { isPointer } from '../../api/storage/volume-groups.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import { headOf, isOfOtherTerm, lineageText, MAX_TERMS, parseLineage, positionOf, type Lineage } from './lineage.js';
import { compareNumbers, newestOf, numberText, parseNumber, type SnapshotNumber } from './snapshot-number.js';

export const LEASE_NAMESPACE = 'kube-system';
const PREFIX = 'volume-';
export const VOLUME_RENEW_MS = 2_000;
export const VOLUME_FENCE_MS = 8_000;
export const VOLUME_TAKEOVER_MS = 12_000;
/** A quiet Lease may be taken this long after a challenge. Its holder's last proof is from before the challenge. */
export const VOLUME_CHALLENGE_MS = 10_000;
/** Nobody can renew without a majority. Once there is one again, the holder gets this long to rejoin and renew. */
export const VOLUME_GRACE_MS = 8_000;

/** A disk that was rolled back leaves the volume to newer copies for this long. */
const ROLLED_BACK_MS = 20_000;

/** The snapshot that has all of a volume that was given back. */
export const FINAL_SNAPSHOT = 'volumes.skein.dev/final-snapshot';
/** The lineage of the holder's data. A snapshot is recorded here before it leaves the machine. */
export const LINEAGE = 'volumes.skein.dev/lineage';
/** The time at which another node or boot asked the holder of a quiet Lease to renew it by a write. */
export const CHALLENGED = 'volumes.skein.dev/challenged';

export { INCOMPLETE, INSTANCE, LAST_HOLDER, lastHolderOf, LEAST_SNAPSHOT, QUIET, UNFENCED };
export { writeLeaseName as leaseNameOf } from '../../api/storage/claims.js';
export const volumeOfLease = (name: string): string | undefined =>
  name.startsWith(PREFIX) ? name.slice(PREFIX.length) : undefined;

const noteOf = (lease: Lease | undefined, name: string) => lease?.metadata.annotations?.[name];

export const termOf = (lease: Lease | undefined): number => lease?.spec?.leaseTransitions ?? 0;

/** The snapshot that has all of a volume that was given back. */
export const finalSnapshotOf = (lease: Lease): SnapshotNumber | undefined => parseNumber(noteOf(lease, FINAL_SNAPSHOT));

/** Empty if the Lease has none, or a user has raised its term. */
export function lineageOf(lease: Lease | undefined): Lineage {
  const lineage = parseLineage(noteOf(lease, LINEAGE));
  return lineage.at(-1)?.term === termOf(lease) ? lineage : [];
}

/** The record as it applies to a member, whose own lineage is known up to the term `since`. */
export function viewOf(record: Lease, own: Lineage, since = own.at(-1)?.term ?? termOf(record)): Lease {
  const common = lineageOf(record).filter(({ term }) => term >= since);
  if (common.length === 0) return record;
  const lineage = lineageText([...own.slice(0, -1), ...common].slice(-MAX_TERMS));
  return {
    ...record,
    metadata: { ...record.metadata, annotations: { ...record.metadata.annotations, [LINEAGE]: lineage } },
  };
}

export const renewedAtOf = (lease: Lease): number => Date.parse(lease.spec?.renewTime ?? '');

/** The boot of the machine that renewed the Lease last. */
export const instanceOf = (lease: Lease): string | undefined => noteOf(lease, INSTANCE)?.split(' ')[0];

export const isUnfenced = (lease: Lease): boolean => noteOf(lease, UNFENCED) !== undefined;

export const isQuiet = (lease: Lease): boolean =>
  Boolean(lease.spec?.holderIdentity) && noteOf(lease, QUIET) !== undefined;

export const isChallenged = (lease: Lease): boolean => isQuiet(lease) && noteOf(lease, CHALLENGED) !== undefined;

/** The age of such a Lease says nothing about its holder. */
export const needsChallenge = (lease: Lease): boolean => isQuiet(lease) && !isChallenged(lease);

/** Since when the holder has given no sign of life, by some machine's clock. NaN if it is not known to be silent. */
export const silentSinceOf = (lease: Lease): number =>
  isQuiet(lease) ? Date.parse(noteOf(lease, CHALLENGED) ?? '') : renewedAtOf(lease);

/**
 * How far a Lease is on its way to {@link VOLUME_TAKEOVER_MS}.
 * @param ageMs for how long this version has been seen.
 */
export function idleMsOf(lease: Lease, ageMs: number): number {
  if (!isQuiet(lease)) return ageMs;
  return isChallenged(lease) ? ageMs + VOLUME_TAKEOVER_MS - VOLUME_CHALLENGE_MS : 0;
}

/**
 * A Lease that was `given-up` has no final snapshot, so any copy may take it. One that is `detached` names a record
 * that does not list it, as after that was deleted by hand.
 */
export type LeaseState =
  'absent' | 'detached' | 'held' | 'unfenced' | 'released' | 'incomplete' | 'rolled-back' | 'given-up';

export function stateOf(lease: Lease | undefined): LeaseState {
  if (!lease) return 'absent';
  if (isPointer(lease)) return 'detached';
  if (lease.spec?.holderIdentity) return isUnfenced(lease) ? 'unfenced' : 'held';
  if (!finalSnapshotOf(lease)) return 'given-up';
  const why = noteOf(lease, INCOMPLETE);
  return why === undefined ? 'released' : why === 'rolled-back' ? why : 'incomplete';
}

/** Whether the last holder has neither handed the volume over nor given it up. */
export const isOpen = (lease: Lease | undefined): boolean =>
  !['absent', 'detached', 'released', 'given-up'].includes(stateOf(lease));

/** The snapshot that has all that was ever written, if the volume was released in order. */
export const handedOverAt = (lease: Lease | undefined): SnapshotNumber | undefined =>
  lease && stateOf(lease) === 'released' ? finalSnapshotOf(lease) : undefined;

/** As the least snapshot, this lets no copy take over. */
export const beyond = (term: number): SnapshotNumber => ({ term: term + 1, count: 0 });
/** This lets any. */
const ANY: SnapshotNumber = { term: 0, count: 0 };

/** The oldest snapshot from which another machine may go on. */
export function leastOf(lease: Lease): SnapshotNumber | undefined {
  if (!lease.spec?.holderIdentity) return finalSnapshotOf(lease);
  return parseNumber(markedLeastOf(lease) ?? noteOf(lease, LEAST_SNAPSHOT));
}

const isAtLeast = (newest: SnapshotNumber | undefined, least: SnapshotNumber | undefined): boolean =>
  compareNumbers(newest ?? ANY, least ?? ANY) >= 0;

/** The newest snapshot that the last holder is known to have had. No snapshot has the count 0. */
export const newestKnownOf = (lease: Lease): SnapshotNumber | undefined =>
  newestOf([headOf(lineageOf(lease)), leastOf(lease)].flatMap((one) => (one?.count ? [one] : [])));

export interface Local {
  readonly node: string;
  /** Whether there is a volume that was written to here, once. */
  readonly hasVolume: boolean;
  readonly snapshots: readonly SnapshotNumber[];
  /** The lineage stored on this machine's disk. */
  readonly lineage?: Lineage;
  /** The logs of a journal that this machine has received. */
  readonly logs?: readonly string[];
  /** The pool refuses writes. */
  readonly isReadOnly?: boolean;
  /** The data is not on any machine, but where all reach it: a CSI driver's. */
  readonly isCsi?: boolean;
  /** Whoever holds it, or gave it back last, is no node of this cluster any more: what only it had is given up. */
  readonly isLastGone?: boolean;
  /** The holder is not among the registered peers. */
  readonly isLastRemoved?: boolean;
  /**
   * Containers use the volume as a device. Its writers cannot be identified, so none is stopped, and it is taken over
   * only from a machine that is no longer a node.
   */
  readonly isDevice?: boolean;
  /** The Lease names this node, but an earlier boot or a clone of this machine renewed it. */
  readonly isOtherInstance?: boolean;
  /** For how long this node has been awake and in a majority without a break. */
  readonly connectedMs?: number;
  /** For how much longer the holder is expected to boot, after it went down together with this node. */
  readonly bootingMs?: number;
  /** Its claim was deleted, and its data goes to the trash. */
  readonly isReclaimed?: boolean;
  /** Its owner has chosen that a failover may lose the last writes. */
  readonly mayLoseWrites?: boolean;
  /** The other nodes that are listed with a copy, and have not reported it as missing. Undefined if not known. */
  readonly otherCopies?: readonly string[] | undefined;
}

export const isMissing = ({ hasVolume, snapshots }: Pick<Local, 'hasVolume' | 'snapshots'>): boolean =>
  !hasVolume && snapshots.length === 0;

/**
 * Whether the disk of the last holder lacks a snapshot that it once had: it was restored from an image, or is a clone.
 */
export const isRolledBack = (lease: Lease, local: Pick<Local, 'hasVolume' | 'snapshots' | 'isCsi'>): boolean =>
  !local.isCsi && !isMissing(local) && !isAtLeast(newestOf(local.snapshots), newestKnownOf(lease));

export type Claimed =
  | { readonly type: 'held' }
  /** The Lease is to be written; then the volume is made from the snapshot, or used as it is here. */
  | { readonly type: 'take'; readonly from: SnapshotNumber | undefined }
  | {
      readonly type: 'wait';
      readonly why: string;
      readonly forMs: number | undefined;
      /** Nobody else writes, but the data here is too old. */
      readonly isRolledBack?: true;
    };

export const wait = (why: string, forMs?: number) => ({ type: 'wait', why, forMs }) as const;
const AS_IT_IS = { type: 'take', from: undefined } as const;

/** @param idleMs for how long the Lease is known not to have been renewed. */
export function planAcquisition(lease: Lease | undefined, local: Local, idleMs: number): Claimed {
  const step = planFor(lease, local, idleMs);
  return step.type === 'take' && local.isReadOnly
    ? wait('the volume pool of this machine is read-only or has failed')
    : step;
}

function planFor(lease: Lease | undefined, local: Local, idleMs: number): Claimed {
  if (!lease) return local.hasVolume ? AS_IT_IS : wait('its first machine has not claimed the volume yet');
  if (stateOf(lease) === 'detached')
    return wait(
      `the record of its group is gone: to go on where it was written last, delete Lease ${lease.metadata.name}`,
    );
  const last = lastHolderOf(lease) ?? '';
  if (last === local.node) return planReturn(lease, local, idleMs);
  if (lease.spec?.holderIdentity) {
    const why = `Volume is already exclusively attached to one node and can't be attached to another: node ${last} holds it`;
    if (local.isDevice && !local.isLastGone) return wait(why);
    if (isUnfenced(lease) && !local.isLastRemoved)
      return wait(`${why}, and keeps it without a majority until it is back or removed (skein peer remove)`);
    const graceMs = local.isLastGone ? 0 : VOLUME_GRACE_MS - (local.connectedMs ?? Infinity);
    const leftMs = Math.max(VOLUME_TAKEOVER_MS - idleMs, graceMs);
    if (leftMs > 0) return wait(why, leftMs);
  }
  if (local.isCsi) return AS_IT_IS;
  const newest = newestOf(local.snapshots);
  // A disk from before the first snapshot may be all that is left.
  if (!newest && local.hasVolume && stateOf(lease) === 'given-up') return AS_IT_IS;
  if (!newest) return wait(`this machine has no copy of the volume, node ${last} had it last`);
  const isNewest = isAtLeast(newest, newestKnownOf(lease)) || isInSync(lease, local);
  if (stateOf(lease) === 'rolled-back' && !isNewest && idleMs < VOLUME_TAKEOVER_MS)
    return wait('another machine may have a newer copy', VOLUME_TAKEOVER_MS - idleMs);
  const isForeign = isOfOtherTerm(lineageOf(lease), positionOf(local.lineage ?? [], newest));
  if (isTorn(lease) && !isLoaded(lease, local))
    return wait(
      'the copy on this machine is from another instant than the other volumes of its pod: see `skein status`',
    );
  const isAccepted = acceptedCopiesOf(lease).includes(local.node);
  const mayLose = local.mayLoseWrites || isAccepted || stateOf(lease) === 'given-up' || isLoaded(lease, local);
  if (local.isLastGone && mayLose) return { type: 'take', from: newest };
  const orCommand = 'it waits for that node, or for `skein volume failover`';
  if (isForeign || !(isAccepted || isAtLeast(newest, leastOf(lease))))
    return wait(`the copy on this machine is older than what node ${last} has: ${orCommand}`);
  if (!mayLose && !hasAllWrites(lease, local))
    return wait(`the copy on this machine may lack the last writes of node ${last}: ${orCommand}`);
  const isExpected = !isAccepted && !local.isLastGone && !local.isLastRemoved && (local.bootingMs ?? 0) > 0;
  if (lease.spec?.holderIdentity && isExpected && !isInSync(lease, local))
    return wait(`the cluster has just started, and node ${last} has the newest data: it gets some minutes to boot`);
  return { type: 'take', from: newest };
}

/** Whether a user has loaded an archive here in place of the holder's data: see `ArchiveData.unpacked`. */
const isLoaded = (lease: Lease, { hasVolume, lineage = [], snapshots }: Local): boolean =>
  hasVolume && lineage.length === 0 && (newestOf(snapshots)?.term ?? 0) > termOf(lease);

/** Plans the acquisition for the node that the Lease names. */
function planReturn(lease: Lease, local: Local, idleMs: number): Claimed {
  if (isMissing(local)) return wait('its data is missing on this machine: the Events of its claim say what to do');
  const isHeld = Boolean(lease.spec?.holderIdentity);
  if (isHeld && local.isOtherInstance && idleMs < VOLUME_TAKEOVER_MS)
    return wait(`an earlier boot or a clone of node ${local.node} holds it`, VOLUME_TAKEOVER_MS - idleMs);
  const newest = newestOf(local.snapshots);
  const isOld = isRolledBack(lease, local);
  const offeredMs = stateOf(lease) === 'rolled-back' ? ROLLED_BACK_MS - idleMs : ROLLED_BACK_MS;
  if (isOld && (offeredMs > 0 || !local.mayLoseWrites || !isAtLeast(newest, leastOf(lease)))) {
    const why = 'the data on this machine is older than what it had before: the Events of its claim say more';
    return { ...wait(why, offeredMs > 0 ? Math.min(offeredMs, VOLUME_RENEW_MS) : undefined), isRolledBack: true };
  }
  if (!local.hasVolume) return { type: 'take', from: newest };
  return isHeld && !local.isOtherInstance && !isOld ? { type: 'held' } : AS_IT_IS;
}

/** Whether the volume was released with all its data, and this machine has that. */
function isHandedOver(lease: Lease, { snapshots }: Local): boolean {
  const final = handedOverAt(lease);
  return final !== undefined && isAtLeast(newestOf(snapshots), final);
}

/**
 * After a failover, all other data of the volume has diverged or is older: only a snapshot of the new term may take
 * over.
 */
export function leastAfterTaking(lease: Lease | undefined, local: Local, term: number): SnapshotNumber | undefined {
  if (!lease || local.isCsi) return undefined;
  if (lastHolderOf(lease) === local.node) return leastOf(lease);
  return isHandedOver(lease, local) ? newestOf(local.snapshots) : { term, count: 0 };
}

/** By member. */
export type Lineages = ReadonlyMap<string, Lineage>;

/** What a holder records in its Lease. */
export interface Tenure {
  readonly node: string;
  readonly instance: string;
  readonly renewTime: string;
  readonly term: number;
  readonly lineage: Lineage;
  readonly least: SnapshotNumber | undefined;
  readonly isUnfenced: boolean;
  readonly isQuiet?: boolean;
  /** See {@link IN_SYNC}. */
  readonly mark?: string | undefined;
  /** The other volumes of its group. */
  readonly members?: Lineages;
  /** The Lease stands by while one of these volumes has a record that lists it. */
  readonly records?: readonly string[];
  readonly notes?: LeaseNotes;
  /** The Lease is deleted with the last of them. */
  readonly owners: readonly OwnerReference[];
}

export function heldLease(lease: Lease, tenure: Tenure): Lease {
  const {
    node,
    instance,
    renewTime,
    term,
    lineage,
    least,
    members = new Map<string, Lineage>(),
    records = [],
    owners,
    notes = {},
  } = tenure;
  const own = [
    LEAST_SNAPSHOT,
    LINEAGE,
    UNFENCED,
    INCOMPLETE,
    QUIET,
    CHALLENGED,
    MEMBERS,
    RECORD,
    LOSS_ACCEPTED,
    IN_SYNC,
  ];
  const kept = Object.entries({ ...lease.metadata.annotations, ...notes }).filter(
    ([name, value]) => !own.includes(name) && (value !== '' || !(name in notes)),
  );
  const annotations: Record<string, string> = {
    ...Object.fromEntries(kept),
    [INSTANCE]: instance,
  };
  if (lineage.length > 0) annotations[LINEAGE] = lineageText(lineage);
  if (least) annotations[LEAST_SNAPSHOT] = numberText(least);
  if (members.size > 0) annotations[MEMBERS] = [...members].map(([one, own]) => `${one}=${lineageText(own)}`).join(' ');
  if (records.length > 0) annotations[RECORD] = records.join();
  if (tenure.isUnfenced) annotations[UNFENCED] = 'true';
  if (tenure.isQuiet) annotations[QUIET] = 'true';
  if (tenure.mark !== undefined) annotations[IN_SYNC] = tenure.mark;
  return {
    ...lease,
    metadata: { ...lease.metadata, annotations, ...(owners.length > 0 && { ownerReferences: [...owners] }) },
    spec: {
      ...lease.spec,
      holderIdentity: node,
      leaseDurationSeconds: VOLUME_TAKEOVER_MS / 1000,
      renewTime,
      ...(lease.spec?.holderIdentity === node ? {} : { acquireTime: renewTime }),
      leaseTransitions: term,
    },
  };
}

/**
 * What a write would change in a quiet Lease. Progress of the copies can wait for the next snapshot's write: without
 * it, the Lease only understates what they have.
 */
export function changeOf(
  lease: Lease,
  {
    term,
    lineage,
    least,
    isUnfenced: unfenced,
    notes = {},
    mark,
  }: Pick<Tenure, 'term' | 'lineage' | 'least' | 'isUnfenced' | 'notes' | 'mark'>,
): 'none' | 'progress' | 'other' {
  if (mark !== noteOf(lease, IN_SYNC)) return 'other';
  const changed = Object.entries(notes).flatMap(([name, value]) => ((noteOf(lease, name) ?? '') === value ? [] : name));
  const before = leastOf(lease);
  const isSameLeast = least && before ? compareNumbers(least, before) === 0 : least === before;
  const isLaterLeast = Boolean(least?.count && before?.count) && least?.term === before?.term;
  const isSame =
    term === termOf(lease) && unfenced === isUnfenced(lease) && lineageText(lineage) === lineageText(lineageOf(lease));
  const isFirstCopy = changed.includes(COPIED_AT) && copiedAtOf(lease).size === 0;
  if (!isSame || !(isSameLeast || isLaterLeast) || isFirstCopy || changed.some((name) => name !== COPIED_AT))
    return 'other';
  return isSameLeast && changed.length === 0 ? 'none' : 'progress';
}

export function releasedLease(
  lease: Lease,
  final: SnapshotNumber | undefined,
  incomplete?: 'true' | 'rolled-back',
): Lease {
  const lineage = lineageOf(lease);
  const notes = [MEMBERS, REPLAYED, ...GROUP_NOTES, ...(final && !incomplete ? [] : [COPIED_AT, UNCHANGED])];
  // Nothing was acknowledged without the marked copy, whatever has happened to the holder's disk.
  if (incomplete) notes.push(IN_SYNC);
  // A volume that is given up for a failover still has to be taken.
  if (!final) notes.push(LOSS_ACCEPTED);
  const annotations = {
    ...Object.fromEntries(Object.entries(lease.metadata.annotations ?? {}).filter(([name]) => notes.includes(name))),
    [LAST_HOLDER]: lastHolderOf(lease) ?? '',
    ...(final ? { [FINAL_SNAPSHOT]: numberText(final) } : {}),
    ...(final && lineage.length > 0 ? { [LINEAGE]: lineageText(lineage) } : {}),
    ...(incomplete ? { [INCOMPLETE]: incomplete } : {}),
  };
  return { ...lease, metadata: { ...lease.metadata, annotations }, spec: { ...lease.spec, holderIdentity: '' } };
}

/** The oldest snapshot that may replace the holder's failed pool. Undefined if no copy can have one. */
export function abandonedAt(lease: Lease): SnapshotNumber | undefined {
  const least = leastOf(lease) ?? ANY;
  const head = newestKnownOf(lease);
  return head && isAtLeast(head, least) ? least : undefined;
}

/** The writes after the head are lost, so a copy that has the head waits for nothing more. */
export function rolledBackLease(lease: Lease): Lease {
  const final = abandonedAt(lease) ?? newestKnownOf(lease) ?? leastOf(lease) ?? ANY;
  const released = releasedLease(lease, final, 'rolled-back');
  const whole = wholeAt(lease);
  // The disk has lost nothing that a copy with this snapshot lacks.
  const annotations = { ...released.metadata.annotations, ...(whole && { [STOPPED_AT]: numberText(whole) }) };
  return { ...released, metadata: { ...released.metadata, annotations } };
}

/** A member's own Lease once its group is settled. A user's word stays until the holder has acted on it. */
export function pointerLease(own: Lease, record: string): Lease {
  const giveUp = noteOf(own, GIVE_UP);
  const annotations = { [RECORD]: record, ...(giveUp !== undefined && { [GIVE_UP]: giveUp }) };
  const owner = own.metadata.ownerReferences?.find(({ name }) => name === volumeOfLease(own.metadata.name ?? ''));
  return { ...own, metadata: { ...own.metadata, annotations, ...(owner && { ownerReferences: [owner] }) }, spec: {} };
}

/**
 * The snapshot that provably has every acknowledged write: it was taken after the writers had ended, or were frozen
 * until a write that removes the note. {@link UNCHANGED} is no proof, because the writers may have gone on since.
 */
function wholeAt(lease: Lease): SnapshotNumber | undefined {
  const stoppedAt = parseNumber(noteOf(lease, STOPPED_AT));
  if (!lease.spec?.holderIdentity) return handedOverAt(lease) ?? stoppedAt;
  const head = headOf(lineageOf(lease));
  if (!stoppedAt || !head || stoppedAt.term !== termOf(lease)) return undefined;
  // One more round can begin before the agent has exited.
  return head.count <= stoppedAt.count + 1 ? stoppedAt : undefined;
}

/** Whether the Lease marks this machine's log, which then has every acknowledged write that its snapshot lacks. */
export function isInSync(lease: Lease, { node, logs = [], snapshots }: Local): boolean {
  const mark = markOf(lease);
  const since = parseNumber(mark?.since);
  return mark?.node === node && logs.includes(mark.log) && since !== undefined && isAtLeast(newestOf(snapshots), since);
}

export function hasAllWrites(lease: Lease, local: Local): boolean {
  const whole = wholeAt(lease);
  return (whole !== undefined && isAtLeast(newestOf(local.snapshots), whole)) || isInSync(lease, local);
}

/** Tells users which writes a failover to this node leaves behind. */
export function leftBehind(lease: Lease, node: string): string {
  const last = lastHolderOf(lease) ?? '';
  const writes = writesSince(last, copiedAtOf(lease).get(node), isUnchanged(lease));
  const text = `Node ${node} continues from its copy, without ${writes}.`;
  if (stateOf(lease) === 'given-up') return `${text} The data of node ${last} was given up.`;
  if (stateOf(lease) === 'incomplete')
    return `${text} Node ${last} keeps those writes in its volume trash, if its pool works again.`;
  const at = rfc3339(silentSinceOf(lease) || renewedAtOf(lease) || 0);
  const seen = `Node ${last} ${isChallenged(lease) ? 'was found silent' : 'last renewed its Lease'} at ${at}`;
  return `${text} ${seen}, and moves those writes to its volume trash when it is back.`;
}
