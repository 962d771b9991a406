/**
 * Plans which objects of a returning peer a majority leaves out of the merge, because it cannot tell whether it has
 * deleted them (`missing-objects.ts`). Each is saved whole as a merge conflict. Pure.
 *
 * Leaving an object out must be reversible, so these are merged even in doubt:
 *
 * - Nodes and kinds that hold data, if they may be new. Creating them again would not restore their pods or data.
 * - Whatever may be new in kube-system. Features erase data, such as an image's blobs, when its record there is gone.
 * - Whatever may be new in a namespace to which the peer brings a claim. The volume may be useless without a Secret.
 * - The namespace and owners of whatever is merged, without which the garbage collector would delete it.
 * - Objects for which the list of conflicts has no room.
 */
import { controllerOf } from '../../api/object.js';
import { stringifyJson } from '../../base/json.js';
import { conflictOfOmission, type Conflict } from '../crdt/conflicts.js';
import type { KindPolicy } from '../kind-policy.js';
import { parseKey } from '../object-store.js';
import type { ObjectRecord } from '../record.js';
import type { ConflictRoom } from './conflict-log.js';
import { parentsAmong } from './merge-order.js';
import { REGISTRY_OBJECT } from './peer-registry.js';

/** An object of the peer that is not known to be deleted. */
export interface OfferedObject {
  readonly record: ObjectRecord;
  /** What this side has under the same name. */
  readonly ours: ObjectRecord | undefined;
  readonly policy: KindPolicy;
  readonly isInDoubt: boolean;
  /** This side once had the object, so it is not new. */
  readonly wasShared: boolean;
}

export interface Omission {
  readonly record: ObjectRecord;
  readonly conflict: Conflict;
}

/** A controller creates such an object again, and the garbage collector removes it if its owner is left out. */
const isReplaceable = ({ record: { value }, policy }: OfferedObject) =>
  policy.isDerived === true ||
  (policy.merge === 'register' && value !== undefined && controllerOf(value) !== undefined);

/** A blank object of this name would appear at once, and be in the way of a restore. */
const returnsBlank = ({ key }: ObjectRecord) =>
  key.startsWith('/nodes/') || (key.startsWith('/serviceaccounts/') && key.endsWith('/default'));

const bringsClaim = ({ record, isInDoubt, wasShared }: OfferedObject) =>
  record.key.startsWith('/persistentvolumeclaims/') && !(isInDoubt && wasShared);

function mayOmit(object: OfferedObject, keptNamespaces: ReadonlySet<string>): boolean {
  const { record, policy, isInDoubt, wasShared } = object;
  const { group, namespace } = parseKey(record.key);
  if (!isInDoubt || policy.isDerived || group === REGISTRY_OBJECT.group) return false;
  if (wasShared) return true;
  return !(
    keptNamespaces.has(namespace) ||
    policy.identity?.holdsData ||
    returnsBlank(record) ||
    isReplaceable(object)
  );
}

export function planOmissions(offered: readonly OfferedObject[], room: ConflictRoom): Omission[] {
  const omitted = new Map<ObjectRecord, Omission>();
  const withClaims = offered.filter(bringsClaim).map(({ record }) => parseKey(record.key).namespace);
  const keptNamespaces = new Set(['kube-system', ...withClaims]);
  let { values: freeValues, bytes: freeBytes } = room;
  for (const { record, ours } of offered.filter((one) => mayOmit(one, keptNamespaces))) {
    const conflict = conflictOfOmission(record, ours);
    if (!room.has(record.key, conflict)) {
      const bytes = stringifyJson(conflict).length;
      if (freeValues <= 0 || bytes > freeBytes) continue;
      freeValues -= 1;
      freeBytes -= bytes;
    }
    omitted.set(record, { record, conflict });
  }
  if (omitted.size === 0) return [];
  const parentsOf = parentsAmong(offered.map(({ record }) => record));
  const needed = new Set(offered.flatMap((one) => (omitted.has(one.record) || isReplaceable(one) ? [] : [one.record])));
  // The loop also visits the records that it adds.
  for (const record of needed) {
    omitted.delete(record);
    for (const parent of parentsOf(record)) needed.add(parent);
  }
  return [...omitted.values()];
}
