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
}

const planAlone = ({ lease, local, idleMs }: Survey) => planAcquisition(lease, local, idleMs);
/** What only the last holder has was given up when the leader was taken. */
const planAsFollower = (one: Survey) => planAlone({ ...one, local: { ...one.local, isLastGone: true } });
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
  if (last === node) {
    // The followers will be made from snapshots, and an old disk may have a volume that is newer than those.
    const from = unfinished.length > 0 && wasGivenUp(own.lease) ? newestOf(own.local.snapshots) : step.from;
    return { step: { ...step, from }, followers: unfinished.map(({ volume }) => volume) };
  }
  const party = siblings
    .filter((one) => unfinished.includes(one) || lastHolderOf(one.lease) === last)
    // Data that is lost for good must not hold up the rest.
    .filter(({ local }) => !(local.isLastGone && isMissing(local)));
  for (const one of party) {
    const theirs = unfinished.includes(one) ? planAsFollower(one) : planAlone(one);
    if (theirs.type === 'wait') return { step: waitFor(one.volume, theirs.why, theirs.forMs) };
    if (theirs.type === 'held' || !theirs.from)
      return { step: waitFor(one.volume, 'its last writes are being set aside') };
  }
  const followers = party.map(({ volume }) => volume).sort();
  const [first] = followers;
  if (first === undefined || first > own.volume || unfinished.length > 0) return { step, followers };
  return { step: waitFor(first, 'that is taken first'), first };
}
