/**
 * How a ReplicaSet treats the extra pod of a rebalancing move (ADR 63). The rebalancer only marks the new pod, and the
 * ReplicaSet does all the deleting, so that a move and a scale-down cannot each remove a pod for one surplus. Pure.
 */
import { isInForce, moveOf } from '../../../api/skein/rebalancing.js';
import type { Pod } from '../../../api/types/core-v1.js';

export interface PodMove {
  /** The one of the move's two pods that goes first if there are too many. */
  readonly spare: Pod;
  /** How much longer the ReplicaSet keeps both pods, in milliseconds. It is 0 if the spare pod is to go now. */
  readonly keptMs: number;
}

/** Returns the move among a ReplicaSet's active pods. A move has no effect unless there are too many pods. */
export function moveAmong(pods: readonly Pod[], replicas: number, nowMs: number): PodMove | undefined {
  if (pods.length <= replicas) return undefined;
  let byUid: Map<string | undefined, Pod> | undefined;
  for (const pod of pods) {
    const mark = moveOf(pod);
    if (!mark || !isInForce(mark, nowMs)) continue;
    byUid ??= new Map(pods.map((one) => [one.metadata.uid, one]));
    const replaced = byUid.get(mark.replaces);
    if (!replaced || replaced === pod) continue;
    const isKept = (mark.phase === 'starting' || mark.phase === 'draining') && pods.length === replicas + 1;
    return { spare: mark.phase === 'ready' ? replaced : pod, keptMs: isKept ? mark.until - nowMs : 0 };
  }
  return undefined;
}
