/**
 * Plans which objects of a returning peer a majority leaves out of the merge, because it cannot tell whether it has
 * deleted them (`missing-objects.ts`). Each is saved whole as a merge conflict. Pure.
 *
 * Leaving an object out must be reversible, so these are merged even in doubt:
 *
 * - Claims, volumes, namespaces and Nodes that may be new. Creating them again would not restore their data or pods.
 * - The namespace and owners of whatever is merged, without which the garbage collector would delete it.
 * - Objects for which the list of conflicts has no room.
 */
import { controllerOf } from '../../api/object.js';
import { stringifyJson } from '../../base/json.js';
import { conflictOfOmission, type Conflict } from '../crdt/conflicts.js';
import type { KindPolicy } from '../kind-policy.js';
import { parseKey } from '../object-store.js';
import type { ObjectRecord } from '../record.js';
import type { ConflictLimits } from './conflict-log.js';
import { parentsAmong } from './merge-order.js';
import { REGISTRY_OBJECT } from './peer-registry.js';

/** An object of the peer that is not known to be deleted. */
export interface OfferedObject {
  readonly record: ObjectRecord;
  /** What this side has under the same name. */
  readonly ours: ObjectRecord | undefined;
  readonly policy: KindPolicy;
  readonly isInDoubt: boolean;
  /** This side has applied its creation, so it was deleted here and changed on the peer's side. */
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

function mayOmit(object: OfferedObject): boolean {
  const { record, policy, isInDoubt, wasShared } = object;
  if (!isInDoubt || policy.isDerived || parseKey(record.key).group === REGISTRY_OBJECT.group) return false;
  return wasShared || !(policy.identity?.holdsData || returnsBlank(record) || isReplaceable(object));
}

export function planOmissions(offered: readonly OfferedObject[], room: ConflictLimits): Omission[] {
  const omitted = new Map<ObjectRecord, Omission>();
  let freeBytes = room.bytes;
  for (const { record, ours } of offered.filter(mayOmit)) {
    if (omitted.size >= room.values) break;
    const conflict = conflictOfOmission(record, ours);
    const bytes = stringifyJson(conflict).length;
    if (bytes > freeBytes) continue;
    freeBytes -= bytes;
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
