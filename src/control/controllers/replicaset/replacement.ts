/**
 * How a ReplicaSet replaces a pod of a lost node before that pod is evicted (ADR 66). The taint eviction controller
 * marks the pod, and later evicts it or removes the mark. The ReplicaSet neither counts nor deletes a marked pod. Pure.
 */
import type { DeepReadonly, Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';

/** The reason in the marked pod's `DisruptionTarget` condition. */
export const REPLACING = 'ReplacementByTaintManager';
/** The annotation of a replacement: the uid of a pod that was marked when it was created. */
const REPLACES = 'skein.dev/replaces';

type ReadonlyPod = DeepReadonly<Pod>;

const markOf = ({ status }: ReadonlyPod) =>
  status?.conditions?.find(
    (one) => one.type === 'DisruptionTarget' && one.status === 'True' && one.reason === REPLACING,
  );

export const isBeingReplaced = (pod: ReadonlyPod): boolean => markOf(pod) !== undefined;

/** When the pod was marked, in milliseconds since the epoch. */
export const markedMs = (pod: ReadonlyPod): number => Date.parse(markOf(pod)?.lastTransitionTime ?? '') || 0;

/** Returns the new pod, with a reference to the pod of `active` that was marked last, if there is one. */
export function asReplacement(pod: Pod, active: readonly Stored<Pod>[]): Pod {
  const [original] = active.filter(isBeingReplaced).sort((a, b) => markedMs(b) - markedMs(a));
  if (!original) return pod;
  const annotations = { ...pod.metadata.annotations, [REPLACES]: original.metadata.uid };
  return { ...pod, metadata: { ...pod.metadata, annotations } };
}

/** Returns a test for replacements whose original has not been evicted. */
export function replacesOneOf(active: readonly ReadonlyPod[]): (pod: ReadonlyPod) => boolean {
  const uids = new Set(active.map(({ metadata }) => metadata.uid));
  return ({ metadata }) => uids.has(metadata.annotations?.[REPLACES] ?? '');
}
