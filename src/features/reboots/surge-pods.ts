/**
 * A Deployment with one replica gets a second pod before its first is evicted. Its ReplicaSet keeps both for as long as
 * the new pod's mark says, as in a rebalancing move (ADR 63). Pure.
 */
import { controllerOf, type Stored } from '../../api/object.js';
import { formatMove, isInForce, MOVE, moveOf } from '../../api/skein/rebalancing.js';
import { REPLICASETS } from '../../api/resource.js';
import type { Deployment, ReplicaSet } from '../../api/types/apps-v1.js';
import type { Pod } from '../../api/types/core-v1.js';
import { limitsOf } from '../../control/controllers/deployment/limits.js';
import { podOf } from '../../control/controllers/replicaset/controller.js';
import type { ClusterState } from './cluster-state.js';
import { claimsOf } from './destinations.js';

/** With the suffix, a pod's name is still a valid host name. */
const MAX_PREFIX_LENGTH = 55;
/** How many pods of one namespace are patched in a pass. A user can mark any number, and the marks expire. */
const MAX_PATCHED = 110;
/** A mark is renewed after half of this time, so that the drain decides which pod goes, however long it takes. */
const MARK_MS = 12 * 60_000;

/** Returns the ReplicaSet of a pod that is its only replica, if its Deployment lets two pods run at once. */
export function surgingSetOf({ controllerOf: ownerOf }: ClusterState, pod: Pod): Stored<ReplicaSet> | undefined {
  if (controllerOf(pod)?.kind !== 'ReplicaSet' || claimsOf(pod).length > 0) return undefined;
  const replicaSet = ownerOf(pod) as Stored<ReplicaSet> | undefined;
  if (replicaSet?.spec?.replicas !== 1 || controllerOf(replicaSet)?.kind !== 'Deployment') return undefined;
  const deployment = ownerOf(replicaSet) as Deployment | undefined;
  return deployment && limitsOf(deployment).maxSurge > 0 ? replicaSet : undefined;
}

/** The name is the same for each pass of a drain, so a new pod that fails is not created again and again. */
export function surgePodFor(old: Stored<Pod>, replicaSet: Stored<ReplicaSet>, attempt: string, nowMs: number): Pod {
  const { metadata, ...rest } = podOf(REPLICASETS, replicaSet);
  const { uid } = old.metadata;
  const name = `${metadata.generateName?.slice(0, MAX_PREFIX_LENGTH)}${uid.slice(0, 5)}${attempt.slice(0, 3)}`;
  const annotations = {
    ...metadata.annotations,
    [MOVE]: formatMove({ phase: 'draining', replaces: uid, until: nowMs + MARK_MS }),
  };
  return { ...rest, metadata: { ...metadata, name, annotations } };
}

/** Returns the patches that renew marks, and those that make a ReplicaSet delete a new pod whose drain has ended. */
export const surgeMarkPatches = ({ scanPods, nowMs }: ClusterState, drained: ReadonlySet<string>) =>
  scanPods((pods) => patchesAmong(pods, drained, nowMs).slice(0, MAX_PATCHED)).results;

function patchesAmong(pods: readonly Stored<Pod>[], drained: ReadonlySet<string>, nowMs: number) {
  const byUid = new Map(pods.map((pod) => [pod.metadata.uid, pod]));
  return pods.flatMap((pod) => {
    const mark = moveOf(pod);
    if (mark?.phase !== 'draining' || !isInForce(mark, nowMs)) return [];
    const old = byUid.get(mark.replaces);
    if (!old || old.metadata.deletionTimestamp) return [];
    const goesOn = drained.has(old.spec?.nodeName ?? '');
    if (goesOn && mark.until - nowMs > MARK_MS / 2) return [];
    const annotations = {
      [MOVE]: formatMove(goesOn ? { ...mark, until: nowMs + MARK_MS } : { ...mark, phase: 'abandoned' }),
    };
    return [{ pod, patch: { metadata: { uid: pod.metadata.uid, annotations } } }];
  });
}
