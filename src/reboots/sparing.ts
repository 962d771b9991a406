/** Decides whether the majority, the volumes and the workloads can do without one machine for a while. Pure. */
import { inMaintenance, maintenanceOf } from '../api/maintenance.js';
import { controllerOf, keyOf } from '../api/object.js';
import { isReady } from '../api/readiness.js';
import { annotationOf, BEHIND, claimNamesOf, nodesOfVolume } from '../api/storage/claims.js';
import { copyStateOf } from '../api/storage/current-copies.js';
import type { PersistentVolume, Pod } from '../api/types/core-v1.js';
import { takesVolumeCopies } from '../api/workers/nodes.js';
import { nameOf, nodeNamed, type ClusterState } from './cluster-state.js';

export interface Sparing {
  /** What must happen first, whatever the request accepts. Each entry completes "waiting for". */
  readonly blockers: readonly string[];
  /** The volumes whose newest data no other ready node has, although one could. Each entry completes "waiting for". */
  readonly copies: readonly string[];
  /** The downtime that no waiting avoids, as sentences. */
  readonly downtime: readonly string[];
  /** The claims (`namespace/name`) whose pods cannot run on another node now. */
  readonly boundClaims: ReadonlySet<string>;
  /** The claims whose volume the node writes, and must hand over when their pods have left. */
  readonly heldClaims: ReadonlySet<string>;
  /** Whether another node takes new pods. */
  readonly hasRefuge: boolean;
}

export const claimsOf = (pod: Pod): string[] => claimNamesOf(pod).map((name) => `${pod.metadata.namespace}/${name}`);
const claimOf = ({ spec }: PersistentVolume) => `${spec?.claimRef?.namespace}/${spec?.claimRef?.name}`;

/** Whether a controller would replace the pod on another node. */
export function isReplaceable(pod: Pod): boolean {
  const kind = controllerOf(pod)?.kind;
  return kind !== undefined && kind !== 'DaemonSet' && kind !== 'Node';
}

function majorityWithout({ peers }: ClusterState, node: string): Pick<Sparing, 'blockers' | 'downtime'> {
  const others = peers.filter(({ name }) => name !== node);
  if (others.length === peers.length) return { blockers: [], downtime: [] };
  const suffice = (some: typeof others) => some.length * 2 > peers.length && some.some(({ isWitness }) => !isWitness);
  if (suffice(others.filter(({ isPresent }) => isPresent))) return { blockers: [], downtime: [] };
  const blockers = others.filter(({ isPresent }) => !isPresent).map(({ name }) => `peer ${name} to return`);
  if (suffice(others)) return { blockers, downtime: [] };
  const what = others.some(({ isWitness }) => !isWitness) ? 'has no majority' : 'serves no API';
  return { blockers, downtime: [`the cluster ${what} while ${node} is away`] };
}

function volumesWithout(cluster: ClusterState, node: string) {
  const others = cluster.nodes.filter((one) => nameOf(one) !== node);
  const ready = new Set(others.filter(isReady).map(nameOf));
  const isOpen = (name: string) => nodeNamed(cluster, name)?.spec?.unschedulable !== true;
  const used = new Set(cluster.pods.filter(({ spec }) => spec?.nodeName).flatMap(claimsOf));
  const [copies, downtime]: [string[], string[]] = [[], []];
  const [boundClaims, heldClaims] = [new Set<string>(), new Set<string>()];
  for (const { volume, lease } of cluster.volumes) {
    const claim = claimOf(volume);
    const homes = nodesOfVolume(volume);
    const state = copyStateOf(volume, lease, (name) => ready.has(name));
    if (!homes.includes(node) && state?.writer !== node) continue;
    if (!state?.isReplicated || (homes.length === 1 && !others.some(takesVolumeCopies))) {
      if (homes.length > 1) continue;
      boundClaims.add(claim);
      if (used.has(claim)) downtime.push(`claim ${claim} is in use, and its volume is only on ${node}`);
    } else if (state.writer !== node) {
      // A new writer is behind until it has fetched the last snapshot.
      const isFetching = annotationOf(volume, BEHIND)?.split(',').includes(state.writer) === true;
      if (state.current.length === 0 && (!ready.has(state.writer) || isFetching))
        copies.push(`node ${state.writer} to be ready with the data of claim ${claim}`);
    } else if (state.current.some(isOpen)) {
      if (state.isHeld) heldClaims.add(claim);
    } else {
      boundClaims.add(claim);
      if (state.current.length === 0 || used.has(claim))
        copies.push(`a current copy of claim ${claim} on another node that is ready and not cordoned`);
    }
  }
  return { copies, downtime, boundClaims, heldClaims };
}

export function sparing(cluster: ClusterState, node: string): Sparing {
  const { nodes, nowMs, pods } = cluster;
  const majority = majorityWithout(cluster, node);
  const volumes = volumesWithout(cluster, node);
  const others = nodes.filter((one) => nameOf(one) !== node);
  const hasRefuge = others.some((one) => isReady(one) && !one.spec?.unschedulable);
  const away = nodes
    .filter((one) => inMaintenance(one, nowMs) && (nameOf(one) !== node || maintenanceOf(one)?.reason !== 'reboot'))
    .map((one) => `the ${maintenanceOf(one)?.reason} of node ${nameOf(one)} to end`);
  const stranded = hasRefuge ? undefined : pods.find((pod) => pod.spec?.nodeName === node && isReplaceable(pod));
  return {
    ...volumes,
    hasRefuge,
    blockers: [...majority.blockers, ...away],
    downtime: [
      ...majority.downtime,
      ...(stranded ? [`no other node can take the pods of ${node}, such as ${keyOf(stranded)}`] : []),
      ...volumes.downtime,
    ],
  };
}
