/**
 * Decides a field that controllers write about a node which they cannot reach. The field is one value, so without this
 * rule their later write would replace everything that the node's own side wrote there. Pure.
 */
import { freezeObject } from '../frozen-object.js';
import type { KindPolicy } from '../kind-policy.js';
import { afterPut } from '../record.js';
import type { Stamp } from '../stamp.js';
import type { MergeResult } from './merge.js';

/** Changes the merge of an object that lives on `theirs` side so that this side's guess loses its conflict. */
export function withdrawGuess(merged: MergeResult, policy: KindPolicy, nextStamp: () => Stamp): MergeResult {
  const { record, conflicts } = merged;
  const { guessed } = policy;
  if (!guessed || !record.value) return merged;
  const conflict = conflicts.find(
    ({ path, kept }) => path === `spec.${guessed.specField}` && kept.side === 'ours' && kept.by === guessed.manager,
  );
  const atHome = conflict?.dropped.find(({ side }) => side === 'theirs');
  if (!conflict || !atHome) return merged;
  const { spec } = record.value as { readonly spec?: object };
  const value = freezeObject({ ...record.value, spec: { ...spec, [guessed.specField]: atHome.value } });
  const dropped = [conflict.kept, ...conflict.dropped.filter((one) => one !== atHome)];
  return {
    // A write of its own, so that the document has seen both values and later merges keep the outcome.
    record: afterPut(record, record.key, value, record.revision, nextStamp(), policy),
    conflicts: conflicts.map((one) => (one === conflict ? { ...one, kept: atHome, dropped } : one)),
  };
}
