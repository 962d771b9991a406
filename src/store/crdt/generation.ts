/**
 * Keeps the meaning of `metadata.generation` in a merge: controllers skip an object whose generation they have seen.
 */
import type { KubeObject } from '../../api/object.js';
import { deepEqual, desiredOf, type ObjectRecord } from '../record.js';
import type { Stamp } from '../stamp.js';

const specOf = (object: KubeObject) => ({ ...desiredOf(object), metadata: undefined });

/** Raises the generation so that it falls for neither side, and rises for a side whose spec the merge changed. Pure. */
export function withGeneration(
  merged: ObjectRecord,
  sides: readonly ObjectRecord[],
  version: () => Stamp,
): ObjectRecord {
  const { value } = merged;
  if (value?.metadata.generation === undefined) return merged;
  const dueTo = ({ value: side }: ObjectRecord) =>
    side && side.metadata.uid === value.metadata.uid
      ? (side.metadata.generation ?? 0) + (deepEqual(specOf(side), specOf(value)) ? 0 : 1)
      : 0;
  const generation = Math.max(...sides.map(dueTo));
  if (generation <= value.metadata.generation) return merged;
  return { ...merged, version: version(), value: { ...value, metadata: { ...value.metadata, generation } } };
}
