/** Decides which pods of a node can run elsewhere during its reboot, and which of the others mean downtime. Pure. */
import { keyOf } from '../../api/object.js';
import { canMove, isReplaceable } from '../../api/placement/move.js';
import { toleratesCordon } from '../../api/placement/taints.js';
import { isReady } from '../../api/readiness.js';
import { claimNamesOf } from '../../api/storage/claims.js';
import type { PersistentVolume, Pod, PodTemplateSpec } from '../../api/types/core-v1.js';
import { nameOf, type ClusterState } from './cluster-state.js';
import { isServing, ownerOf } from './recovery.js';

export const claimsOf = (pod: Pod): string[] => claimNamesOf(pod).map((name) => `${pod.metadata.namespace}/${name}`);
export const claimOf = ({ spec }: PersistentVolume): string => `${spec?.claimRef?.namespace}/${spec?.claimRef?.name}`;

const templateOf = (cluster: ClusterState, pod: Pod) =>
  (cluster.controllerOf(pod)?.spec as { readonly template?: PodTemplateSpec } | undefined)?.template;

/** @param boundClaims the claims whose pods stay because of their volume. The caller reports those. */
export function refugesFrom(cluster: ClusterState, node: string, boundClaims: ReadonlySet<string>) {
  const open = cluster.nodes.filter((one) => nameOf(one) !== node && isReady(one) && !one.spec?.unschedulable);
  const here = cluster.pods.filter((pod) => pod.spec?.nodeName === node && isReplaceable(pod));
  const movable = new Set<Pod>();
  if (open.length === 0) {
    const downtime = here.slice(0, 1).map((pod) => `no other node can take the pods of ${node}, such as ${keyOf(pod)}`);
    return { movable, downtime };
  }
  const bound = cluster.volumes.filter(({ volume }) => volume.status?.phase !== 'Released');
  const volumes = new Map(bound.map(({ volume }) => [claimOf(volume), volume]));
  const servedElsewhere = new Set(
    cluster.pods.filter((pod) => pod.spec?.nodeName !== node && isServing(pod)).map(ownerOf),
  );
  const downtime: string[] = [];
  for (const pod of here) {
    if (claimsOf(pod).some((claim) => boundClaims.has(claim))) continue;
    const isEnding = pod.metadata.deletionTimestamp !== undefined;
    const needed = claimsOf(pod).flatMap((claim) => volumes.get(claim) ?? []);
    const mobility = canMove(pod, { nodes: open, volumes: needed, template: templateOf(cluster, pod) });
    if (!mobility.ok) {
      if (!isEnding) downtime.push(`pod ${keyOf(pod)} can run on no other node than ${node}`);
    } else if (isEnding || !toleratesCordon(pod.spec?.tolerations)) {
      movable.add(pod);
    } else if (!servedElsewhere.has(ownerOf(pod))) {
      downtime.push(`pod ${keyOf(pod)} tolerates the cordon of ${node}, and has no ready replica on another node`);
    }
  }
  return { movable, downtime };
}
