/** Decides which pods of a node can run elsewhere, and which of the others mean downtime in a reboot. Pure. */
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
export function destinationsFrom(cluster: ClusterState, node: string, boundClaims: ReadonlySet<string>) {
  const open = cluster.nodes.filter((one) => nameOf(one) !== node && isReady(one) && !one.spec?.unschedulable);
  const bound = cluster.volumes.filter(({ volume }) => volume.status?.phase !== 'Released');
  const volumes = new Map(bound.map(({ volume }) => [claimOf(volume), volume]));

  function judge(pod: Pod, servedElsewhere: ReadonlySet<string>): { movable?: Pod; downtime?: string } {
    if (open.length === 0) return { downtime: `no other node can take the pods of ${node}, such as ${keyOf(pod)}` };
    const claims = claimsOf(pod);
    if (claims.some((claim) => boundClaims.has(claim))) return {};
    const isEnding = pod.metadata.deletionTimestamp !== undefined;
    const needed = claims.flatMap((claim) => volumes.get(claim) ?? []);
    if (!canMove(pod, { nodes: open, volumes: needed, template: templateOf(cluster, pod) }).ok)
      return isEnding ? {} : { downtime: `pod ${keyOf(pod)} can run on no other node than ${node}` };
    if (isEnding || !toleratesCordon(pod.spec?.tolerations)) return { movable: pod };
    if (servedElsewhere.has(ownerOf(pod))) return {};
    return { downtime: `pod ${keyOf(pod)} tolerates the cordon of ${node}, and has no ready replica on another node` };
  }

  const { results, skipped } = cluster.scanPods((pods) => {
    const here = pods.filter((pod) => pod.spec?.nodeName === node && isReplaceable(pod));
    if (here.length === 0) return [];
    const servedElsewhere = new Set(pods.filter((pod) => pod.spec?.nodeName !== node && isServing(pod)).map(ownerOf));
    return here.map((pod) => judge(pod, servedElsewhere));
  });
  return {
    movable: new Set(results.flatMap(({ movable }) => movable ?? [])),
    downtime: [
      ...(open.length === 0 ? results.slice(0, 1) : results).flatMap(({ downtime }) => downtime ?? []),
      ...skipped.map((namespace) => `the pods of namespace ${namespace} cannot be checked, and would not be moved`),
    ],
  };
}
