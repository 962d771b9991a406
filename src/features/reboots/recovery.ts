/** Remembers which pods of a node were ready before its turn, and finds those that have not recovered. Pure. */
import { controllerOf, keyOf, splitKey } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { ClusterState } from './cluster-state.js';
import type { ReadyPod } from './record.js';

/** The uid in an owner reference can be any text, and the round stores it. */
export const ownerOf = (pod: Pod): string => controllerOf(pod)?.uid.slice(0, 64) ?? '';
export const isOfJob = (pod: Pod): boolean => controllerOf(pod)?.kind === 'Job';
export const isServing = (pod: Pod): boolean => isReady(pod) && pod.metadata.deletionTimestamp === undefined;

/** The pods of Jobs are left out, because they do not resume after a boot. */
const servicesOn = (pods: readonly Pod[], node: string) =>
  pods.filter((pod) => pod.spec?.nodeName === node && !isOfJob(pod) && pod.metadata.deletionTimestamp === undefined);

/** Returns the node's ready pods, in addition to those that are `known` from earlier in its turn. */
export function readyPodsOn(cluster: ClusterState, node: string, known: readonly ReadyPod[] = []): ReadyPod[] {
  const keys = new Set(known.map(({ key }) => key));
  const { results: added } = cluster.scanPods((pods) => {
    const serving = Map.groupBy(pods.filter(isServing), ownerOf);
    return servicesOn(pods, node)
      .filter((pod) => isReady(pod) && !keys.has(keyOf(pod)))
      .map((pod) => ({ key: keyOf(pod), owner: ownerOf(pod), readyOfOwner: serving.get(ownerOf(pod))?.length ?? 0 }));
  });
  return [...known, ...added];
}

export const unreadyPodsOn = (cluster: ClusterState, node: string): string[] =>
  cluster.scanPods((pods) => servicesOn(pods, node).flatMap((pod) => (isReady(pod) ? [] : [keyOf(pod)]))).results;

/**
 * Returns the keys of the pods that have not recovered. A pod that is gone is represented by the unready pods of its
 * controller, for as long as that has fewer ready pods than before.
 */
export function unrecovered(cluster: ClusterState, before: readonly ReadyPod[] = []): string[] {
  const byNamespace = Map.groupBy(before, ({ key }) => splitKey(key).namespace);
  return cluster.scanPods((pods, namespace) => unrecoveredAmong(pods, byNamespace.get(namespace) ?? [])).results;
}

function unrecoveredAmong(pods: readonly Pod[], before: readonly ReadyPod[]): string[] {
  const byKey = new Map(pods.map((pod) => [keyOf(pod), pod]));
  const byOwner = Map.groupBy(pods, ownerOf);
  const awaited = before.flatMap(({ key, owner, readyOfOwner }) => {
    const same = byKey.get(key);
    if (same) return isServing(same) ? [] : [key];
    const siblings = owner === '' ? [] : (byOwner.get(owner) ?? []);
    const unready = siblings.filter((pod) => !isServing(pod));
    return siblings.length - unready.length < readyOfOwner ? unready.map(keyOf) : [];
  });
  return [...new Set(awaited)];
}
