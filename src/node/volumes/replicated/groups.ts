/**
 * The volumes of one pod are a group: a database with its data on one and its log on another recovers only from one
 * instant of both. ADR 70 has the protocol. Pure.
 *
 * A machine's newest snapshots of a group are always of one instant, because they begin to count together. What is left
 * to decide is that all of them fail over, to one machine, or none.
 */
import { followersOf, groupOf, MAX_GROUP } from '../../../api/storage/lease-notes.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import {
  isHandedOver,
  isMissing,
  isRolledBack,
  lastHolderOf,
  planAcquisition,
  wasGivenUp,
  type Claimed,
  type Local,
} from './lease-plan.js';
import { newestOf, numberText, parseNumber, type SnapshotNumber } from './snapshot-number.js';

export interface Member {
  readonly volume: string;
  readonly number: SnapshotNumber;
}

/** Snapshots of one instant, in the order of their volumes' names. */
export type SnapshotSet = readonly Member[];

export const memberText = ({ volume, number }: Member): string => `${volume}@${numberText(number)}`;
export const setText = (set: SnapshotSet): string => set.map(memberText).join();

/** Undefined for anything else. The order matters, because the volumes are locked in it. */
export function parseSet(text: string): SnapshotSet | undefined {
  const set: Member[] = [];
  for (const part of text.split(',', MAX_GROUP + 1)) {
    const [volume = '', rest] = part.split('@');
    const number = parseNumber(rest);
    if (!number || volume <= (set.at(-1)?.volume ?? '')) return undefined;
    set.push({ volume, number });
  }
  return set.length > MAX_GROUP ? undefined : set;
}

type LeaseOf = (volume: string) => Lease | undefined;

/** Both Leases must agree, so that nobody gains a say over a volume by naming it. */
export const siblingsOf = (volume: string, leaseOf: LeaseOf): string[] =>
  groupOf(leaseOf(volume)).filter((other) => other !== volume && groupOf(leaseOf(other)).includes(volume));

/** The volume of the group that has failed over, while this one has not followed it. */
export const leaderOf = (volume: string, leaseOf: LeaseOf): string | undefined =>
  siblingsOf(volume, leaseOf).find(
    (other) =>
      followersOf(leaseOf(other)).includes(volume) && lastHolderOf(leaseOf(other)) !== lastHolderOf(leaseOf(volume)),
  );

/** The arguments of {@link planAcquisition} for one volume. */
export interface Survey {
  readonly volume: string;
  readonly lease: Lease | undefined;
  readonly local: Local;
  readonly idleMs: number;
}

export interface GroupStep {
  readonly step: Claimed;
  /** To be noted in the Lease by the write that takes it. */
  readonly followers?: readonly string[];
  /** This volume is to be taken first. */
  readonly first?: string;
  /** These volumes of this node were given up, and are to be set aside first, so that they are made from snapshots. */
  readonly stale?: readonly string[];
}

const planAlone = ({ lease, local, idleMs }: Survey) => planAcquisition(lease, local, idleMs);
/** What only the last holder has was given up when the leader was taken. */
const planAsFollower = (one: Survey) => planAlone({ ...one, local: { ...one.local, isLastGone: true } });
const hasNoSnapshot = ({ local }: Survey) => local.snapshots.length === 0;
const waitFor = (volume: string, why: string, forMs?: number): Claimed => ({
  type: 'wait',
  why: `it fails over together with volume ${volume}: ${why}`,
  forMs,
});

/** The first Lease of a group decides between machines that want it at the same time. */
export function planTogether(own: Survey, others: readonly Survey[]): GroupStep {
  const { node } = own.local;
  const leaseOf = (volume: string) => [own, ...others].find((one) => one.volume === volume)?.lease;
  const leader = leaderOf(own.volume, leaseOf);
  if (leader !== undefined) {
    const taker = lastHolderOf(leaseOf(leader));
    if (taker !== node) return { step: waitFor(leader, `node ${taker} has taken that`), first: leader };
    if (wasGivenUp(leaseOf(leader))) return { step: waitFor(leader, 'that is taken first'), first: leader };
    const isOld = others.some(({ volume, lease, local }) => volume === leader && lease && isRolledBack(lease, local));
    return { step: isOld ? waitFor(leader, 'this disk is older than the one that took that') : planAsFollower(own) };
  }
  const [step, last] = [planAlone(own), lastHolderOf(own.lease)];
  const siblings = others.filter(({ volume }) => siblingsOf(own.volume, leaseOf).includes(volume));
  const unfinished = siblings.filter(({ volume }) => leaderOf(volume, leaseOf) === own.volume);
  if (step.type !== 'take' || !own.lease || isHandedOver(own.lease, own.local)) return { step };
  const mayGoBack = wasGivenUp(own.lease) || own.local.isLastGone === true;
  const isSplit = siblings.some((one) => !unfinished.includes(one) && lastHolderOf(one.lease) !== last);
  if (mayGoBack && isSplit) return planReunion(own, siblings, unfinished);
  if (last === node) {
    // The followers will be made from snapshots, and an old disk may have a volume that is newer than those.
    const from = unfinished.length > 0 && wasGivenUp(own.lease) ? newestOf(own.local.snapshots) : step.from;
    return { step: { ...step, from }, followers: unfinished.map(({ volume }) => volume) };
  }
  const party = siblings
    .filter((one) => unfinished.includes(one) || lastHolderOf(one.lease) === last)
    // Data that is lost for good must not hold up the rest.
    .filter(({ local }) => !(local.isLastGone && isMissing(local)));
  return planParty(own, step, party, unfinished);
}

/** `party` must be free to take with `own`. */
function planParty(own: Survey, step: Claimed, party: readonly Survey[], unfinished: readonly Survey[]): GroupStep {
  for (const one of party) {
    const theirs = unfinished.includes(one) ? planAsFollower(one) : planAlone(one);
    if (theirs.type === 'wait') return { step: waitFor(one.volume, theirs.why, theirs.forMs) };
    // Volumes from before their first snapshot are of one instant only with each other.
    if (hasNoSnapshot(own) && hasNoSnapshot(one) && theirs.type === 'take') continue;
    if (hasNoSnapshot(own)) return { step: waitFor(one.volume, 'this disk is older than their first copy') };
    if (theirs.type === 'held' || !theirs.from)
      return { step: waitFor(one.volume, 'its last writes are being set aside') };
  }
  const followers = party.map(({ volume }) => volume).sort();
  const [first] = followers;
  if (first === undefined || first > own.volume || unfinished.length > 0) return { step, followers };
  return { step: waitFor(first, 'that is taken first'), first };
}

/**
 * An interrupted move leaves the members with different last holders, at one instant. A member whose newest data is no
 * longer waited for may go back to an earlier one, so it is taken only where the rest can be taken too.
 */
function planReunion(own: Survey, siblings: readonly Survey[], unfinished: readonly Survey[]): GroupStep {
  const isMine = ({ lease }: Survey) => lastHolderOf(lease) === own.local.node;
  const isLost = (one: Survey) =>
    isMissing(one.local) && (isMine(one) || one.local.isLastGone || wasGivenUp(one.lease));
  const present = siblings.filter((one) => !isLost(one));
  const old = present.find((one) => isMine(one) && one.lease && isRolledBack(one.lease, one.local));
  if (old) return { step: waitFor(old.volume, 'its data on this machine is older than what it had before') };
  const stale = present.filter((one) => isMine(one) && wasGivenUp(one.lease));
  const others = present.filter((one) => !stale.includes(one) && (!isMine(one) || unfinished.includes(one)));
  // An old disk may have volumes that are newer than its snapshots.
  const party = [...others, ...stale.map((one) => ({ ...one, local: { ...one.local, hasVolume: false } }))];
  const [from, [member]] = [newestOf(own.local.snapshots), party];
  if (!member) return { step: planAlone(own) };
  if (!from) return { step: waitFor(member.volume, 'this disk is older than their first copy') };
  // Volumes are locked in the order of their names.
  const first = stale.find(({ volume }) => volume < own.volume)?.volume;
  if (first !== undefined) return { step: waitFor(first, 'that is taken first'), first };
  return { ...planParty(own, { type: 'take', from }, party, unfinished), stale: stale.map(({ volume }) => volume) };
}
