/**
 * Merges two records of one key without mixing what must stay apart. An incarnation is one object from its creation to
 * its deletion; a name can have several, one after the other or on two sides of a partition. Pure.
 *
 * Unlike `mergeRecords`, the outcome depends on which side leads and on what the sides knew of each other.
 *
 * | the two records | result |
 * |---|---|
 * | one side deleted the other's incarnation, even if its tombstone has expired | the deletion wins |
 * | one side deleted another incarnation, and never saw this one, which holds data | it stays |
 * | mixing them would break the kind's {@link IdentityRule} | one survives whole, and the other is reported |
 * | anything else | as `mergeRecords` |
 */
import { isRecord } from '../../base/is-record.js';
import { ownValue } from '../../base/own-value.js';
import type { KubeObject } from '../../api/object.js';
import type { IdentityRule, KindPolicy } from '../kind-policy.js';
import { deepEqual } from '../record.js';
import type { Stamp } from '../stamp.js';
import { conflictsOfLoser, otherSide, type OneSide, type Sides } from './conflicts.js';
import { mergeLive, mergeRecords, replaced, type MergeResult } from './merge.js';

/** What is known about the two sides beyond their records. */
export interface Meeting {
  /** The side whose object survives when nothing else decides. */
  readonly leading: OneSide;
  /** The side whose surviving volumes were initialized with this object. It wins a conflict whole. */
  readonly withData?: OneSide | undefined;
  /** For each side, whether the other side has certainly applied the creation of its incarnation. */
  readonly isShared: Readonly<Record<OneSide, boolean>>;
  /** For each side, the stamp up to which it has collected its tombstones. */
  readonly collected: Readonly<Record<OneSide, Stamp>>;
}

const BOTH = ['ours', 'theirs'] as const;

export function mergeIncarnations(sides: Sides, policy: KindPolicy, version: Stamp, meeting: Meeting): MergeResult {
  const { ours, theirs, since } = sides;
  const rule = policy.identity;
  const plain = () => mergeRecords(ours, theirs, policy, version, since);
  if (!rule || ours.version === theirs.version || (!ours.value && !theirs.value)) return plain();
  if (!ours.value || !theirs.value) {
    const live = ours.value ? 'ours' : 'theirs';
    const isSpared = rule.holdsData && !wasDeleted(sides, live, rule, meeting);
    return isSpared ? { record: sides[live], conflicts: [] } : plain();
  }
  if (ours.birth === theirs.birth) {
    const merged = plain();
    return isMixed(sides, merged, rule.bindings, policy) ? oneWhole(sides, rule, meeting) : merged;
  }
  const deleted = BOTH.find((side) => wasDeleted(sides, side, rule, meeting));
  if (deleted) return replaced(sides, otherSide(deleted));
  const forgotten = BOTH.find((side) => wasSucceeded(sides, side, meeting));
  if (forgotten) {
    const { record, conflicts } = replaced(sides, otherSide(forgotten));
    // This is recorded again for the next peer of that side, which cannot detect that it was away once the first is
    // back.
    return { record: { ...record, version, buried: sides[forgotten].birth }, conflicts };
  }
  if (rule.createdTwice === 'whole' || haveOtherFates(ours.value, theirs.value)) return oneWhole(sides, rule, meeting);
  const merged = mergeLive(sides, policy, version, rule.createdTwice === 'owner' ? meeting.leading : undefined);
  const paths = [...rule.bindings, ...rule.exclusive];
  const divergesFromData = meeting.withData && merged.conflicts.some(({ path }) => !isInside(path, 'metadata'));
  return divergesFromData || isMixed(sides, merged, paths, policy) ? oneWhole(sides, rule, meeting) : merged;
}

/**
 * A record remembers only the newest incarnation that was deleted under its name, and implies that older ones were
 * deleted too. An older one may as well have been created on the other side of a partition, so for data that is not
 * enough.
 */
function wasDeleted(sides: Sides, side: OneSide, { holdsData }: IdentityRule, { isShared }: Meeting): boolean {
  const { birth } = sides[side];
  const { buried } = sides[otherSide(side)];
  return birth === buried || (birth < buried && (!holdsData || isShared[side]));
}

/** The other side applied this incarnation's creation, and has a later one now. The tombstone between them is gone. */
function wasSucceeded(sides: Sides, side: OneSide, { isShared, collected }: Meeting): boolean {
  const other = otherSide(side);
  const [old, recent] = [sides[side].birth, sides[other].birth];
  return old < recent && old <= collected[other] && isShared[side] && !isShared[other];
}

/**
 * Whether only one of two incarnations is being deleted, or they have different owners, with which they are deleted.
 */
function haveOtherFates(a: KubeObject, b: KubeObject): boolean {
  const owners = ({ metadata }: KubeObject) => (metadata.ownerReferences ?? []).map(({ uid }) => uid).toSorted();
  return isTerminating(a) !== isTerminating(b) || !deepEqual(owners(a), owners(b));
}

const isTerminating = ({ metadata }: KubeObject) => metadata.deletionTimestamp !== undefined;

/** Whether both sides set one of these fields to different values, or the merge changed what one side had frozen. */
function isMixed(sides: Sides, merged: MergeResult, paths: readonly string[], policy: KindPolicy): boolean {
  const values = BOTH.map((side) => sides[side].value as KubeObject);
  const isContested = (path: string) => {
    const [one, two] = values.map((value) => fieldAt(value, path));
    if (one === undefined || two === undefined || deepEqual(one, two)) return false;
    // A document distinguishes a conflict from a later change of the same history. In a register such a field is
    // written once.
    return policy.merge === 'register' || merged.conflicts.some((conflict) => overlap(conflict.path, path));
  };
  const isThawed = (value: KubeObject) =>
    (policy.identity?.frozen?.(value) ?? []).some(
      (path) => !deepEqual(fieldAt(value, path), fieldAt(merged.record.value, path)),
    );
  return paths.some(isContested) || values.some(isThawed);
}

const isInside = (inner: string, outer: string) => inner.startsWith(`${outer}.`) || inner.startsWith(`${outer}[`);
const overlap = (a: string, b: string) => a === b || isInside(a, b) || isInside(b, a);

/** The value at a path such as `spec.volumeName`; undefined if it is absent, null or an empty string. */
function fieldAt(object: unknown, path: string): unknown {
  const value = path.split('.').reduce((at, key) => (isRecord(at) ? ownValue(at, key) : undefined), object);
  return value === '' || value === null ? undefined : value;
}

/** Prefers the one that is not being deleted, then that of the data, then a bound or frozen one, then the leader's. */
function oneWhole(sides: Sides, rule: IdentityRule, { leading, withData }: Meeting): MergeResult {
  const rank = (side: OneSide) => {
    const object = sides[side].value as KubeObject;
    const isBound = rule.bindings.some((path) => fieldAt(object, path) !== undefined);
    const isFrozen = (rule.frozen?.(object) ?? []).length > 0;
    return (isTerminating(object) ? 0 : 4) + (side === withData ? 2 : 0) + (isBound || isFrozen ? 1 : 0);
  };
  const kept = rank(otherSide(leading)) > rank(leading) ? otherSide(leading) : leading;
  return { record: sides[kept], conflicts: conflictsOfLoser(sides, kept) };
}
