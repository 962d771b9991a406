/**
 * The volumes of one pod are a group: a database with its data on one and its log on another recovers only from one
 * instant of both. The Lease of the first is the group's record, which alone says who owns them all (ADR 74). Pure.
 *
 * A machine's newest snapshots of a group are always of one instant, because they begin to count together.
 */
import { isPreviousLayout } from '../../api/previous-release.js';
import { MAX_GROUP } from '../../api/storage/lease-notes.js';
import { groupOf, memberLineagesOf, membersOf, recordsOf } from '../../api/storage/volume-groups.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Group } from './group.js';
import {
  isMissing,
  lineageOf,
  planAcquisition,
  viewOf,
  type Claimed,
  type Lineages,
  type Local,
} from './lease-plan.js';
import { parseLineage } from './lineage.js';
import { mirroredView } from './mirrors.js';
import { newestOf, numberText, parseNumber, type SnapshotNumber } from './snapshot-number.js';

export interface Member {
  readonly volume: string;
  readonly number: SnapshotNumber;
}

/** Snapshots of one instant, in the order of their volumes' names. */
export type SnapshotSet = readonly Member[];

export const memberText = ({ volume, number }: Member): string => `${volume}@${numberText(number)}`;
export const setText = (set: SnapshotSet): string => set.map(memberText).join();

/** Undefined for anything else. The order matters, because the last volume completes the set. */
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

export function groupAt(volume: string, leaseOf: LeaseOf): Group {
  const volumes = groupOf(volume, leaseOf);
  const [name] = volumes;
  const lease = leaseOf(name);
  const others = [...membersOf(lease), ...recordsOf(lease)].filter((one) => one !== name);
  return { name, lease, leases: new Map(others.map((one) => [one, leaseOf(one)])), volumes };
}

export const isSameGroup = (one: Group | undefined, other: Group): boolean =>
  one?.volumes.join() === other.volumes.join();

/** False if its Leases name others that do not agree, or that a cache has yet to see. */
export const isComplete = ({ leases, volumes }: Group): boolean => volumes.length === leases.size + 1;

/** The record as it applies to a member: with that one's lineage. */
export function leaseIn(group: Group, volume: string): Lease | undefined {
  const { name, lease } = group;
  if (!lease || volume === name) return lease;
  if (isPreviousLayout(lease)) return mirroredView(group, volume);
  return viewOf(lease, parseLineage(memberLineagesOf(lease).get(volume)));
}

/** The lineages of the members after the first. */
export const lineagesIn = (group: Group): Lineages =>
  new Map(group.volumes.slice(1).map((one) => [one, lineageOf(leaseIn(group, one))]));

/** What this machine has of a member, and the record as it applies to that. */
export interface Survey {
  readonly volume: string;
  readonly lease: Lease | undefined;
  readonly local: Local;
}

export type GroupStep =
  | Exclude<Claimed, { type: 'take' }>
  /** `restored` are made from their snapshots, and the other members are used as they are. */
  | { readonly type: 'take'; readonly members: readonly Survey[]; readonly restored: SnapshotSet };

/** Data that is deleted, or lost on every machine, must not hold up the rest of its group. */
const isLost = ({ local }: Survey) =>
  local.isReclaimed === true || (isMissing(local) && local.otherCopies?.length === 0);

/**
 * Whether the last holder is gone and no other node has all members, as before the first copy of a merged group. The
 * node that takes it then reports the members that it lacks as missing, and the user can give them to their copies.
 */
function isScattered(members: readonly Survey[]): boolean {
  const lists = members.map(({ local }) => (local.isLastGone ? local.otherCopies : undefined));
  const hasAll = (node: string) => lists.every((list) => list?.includes(node));
  return lists.every((list) => list !== undefined && !list.some(hasAll));
}

/** A node takes a group only if it could take each member. */
export function planGroup(wanted: string, surveys: readonly Survey[], idleMs: number): GroupStep {
  const left = surveys.filter((one) => one.volume === wanted || !isLost(one));
  const members = isScattered(left) ? left.filter((one) => one.volume === wanted || !isMissing(one.local)) : left;
  const steps = members.map((one) => {
    const step = planAcquisition(one.lease, one.local, idleMs);
    if (step.type !== 'wait' || one.volume === wanted) return step;
    return { ...step, why: `it moves together with volume ${one.volume}: ${step.why}` };
  });
  const waits = steps.filter((step) => step.type === 'wait');
  if (waits[0]) return waits.find((step) => step.isRolledBack) ?? waits[0];
  if (steps.every(({ type }) => type === 'held')) return { type: 'held' };
  const newest = members.flatMap(({ volume, local }) => {
    const number = newestOf(local.snapshots);
    return number ? { volume, number } : [];
  });
  // The volumes of a disk are of one instant, and its snapshots are of another.
  const hasOnlyVolumes = newest.length < members.length && members.every(({ local }) => local.hasVolume);
  const isRestored = !hasOnlyVolumes && steps.some((step) => step.type === 'take' && step.from);
  return { type: 'take', members, restored: isRestored ? newest : [] };
}
