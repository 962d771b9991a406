/** Decides whether the majority, the volumes and the workloads can do without one machine for a while. Pure. */
import { inMaintenance, isMarkedByWorker, maintenanceOf } from '../../api/skein/maintenance.js';
import { isReady } from '../../api/readiness.js';
import { nodesOfVolume } from '../../api/storage/claims.js';
import { copyStateOf, type CopyState } from '../../api/storage/current-copies.js';
import type { PersistentVolume, Pod } from '../../api/types/core-v1.js';
import { takesVolumeCopies } from '../../api/workers/nodes.js';
import { majoritySize } from '../../base/majority.js';
import { nameOf, nodeNamed, type ClusterState } from './cluster-state.js';
import { claimOf, claimsOf, destinationsFrom } from './destinations.js';

export interface DrainCheck {
  /** What must happen first, whatever the request accepts. Each entry completes "waiting for". */
  readonly blockers: readonly string[];
  /** The volumes whose newest data no other ready node has, although one could. Each entry completes "waiting for". */
  readonly copies: readonly string[];
  /** The downtime that no waiting avoids, as sentences. */
  readonly downtime: readonly string[];
  /** The claims (`namespace/name`) whose volume the node writes, and must hand over when their pods have left. */
  readonly heldClaims: ReadonlySet<string>;
  /** The pods of the node that their controllers would replace on another node. */
  readonly movable: ReadonlySet<Pod>;
  /** The claims that keep their pods on the node, and whether a copy on another node would release them. */
  readonly boundClaims: ReadonlyMap<string, 'NoCopyYet' | 'NeverCopied'>;
  /** What the cluster lacks while the machine is off, although its pods have left, as sentences. */
  readonly indispensable: readonly string[];
}

function majorityWithout({ peers }: ClusterState, node: string): Pick<DrainCheck, 'blockers' | 'downtime'> {
  const others = peers.filter(({ name }) => name !== node);
  if (others.length === peers.length) return { blockers: [], downtime: [] };
  const suffice = (some: typeof others) =>
    some.length >= majoritySize(peers.length) && some.some(({ isWitness }) => !isWitness);
  if (suffice(others.filter(({ isPresent }) => isPresent))) return { blockers: [], downtime: [] };
  const blockers = others.filter(({ isPresent }) => !isPresent).map(({ name }) => `peer ${name} to return`);
  if (suffice(others)) return { blockers, downtime: [] };
  const what = others.some(({ isWitness }) => !isWitness) ? 'has no majority' : 'serves no API';
  return { blockers, downtime: [`the cluster ${what} while ${node} is away`] };
}

/** One state is checked for each of its nodes. */
const usedClaims = new WeakMap<ClusterState, ReadonlySet<string>>();

function claimsInUse(cluster: ClusterState): ReadonlySet<string> {
  const used =
    usedClaims.get(cluster) ??
    new Set(cluster.scanPods((pods) => pods.filter(({ spec }) => spec?.nodeName).flatMap(claimsOf)).results);
  usedClaims.set(cluster, used);
  return used;
}

/** @param state as seen without the node. While a volume is written, its copies lack the last seconds. */
const isOnlyCopy = (state: CopyState, node: string, ready: ReadonlySet<string>) =>
  state.writer === node
    ? state.current.length === 0 || state.isHeld
    : state.current.length === 0 && !(ready.has(state.writer) && state.isWriterSound);

const describeVolume = (volume: PersistentVolume) =>
  volume.status?.phase !== 'Released' && volume.spec?.claimRef
    ? `claim ${claimOf(volume)}`
    : `volume ${volume.metadata.name}`;

function volumesWithout(cluster: ClusterState, node: string) {
  const others = cluster.nodes.filter((one) => nameOf(one) !== node);
  const ready = new Set(others.filter(isReady).map(nameOf));
  const isOpen = (name: string) => nodeNamed(cluster, name)?.spec?.unschedulable !== true;
  const used = claimsInUse(cluster);
  const [copies, downtime]: [string[], string[]] = [[], []];
  const boundClaims = new Map<string, 'NoCopyYet' | 'NeverCopied'>();
  const soleCopies: string[] = [];
  const heldClaims = new Set<string>();
  for (const { volume, lease } of cluster.volumes) {
    const claim = claimOf(volume);
    const homes = nodesOfVolume(volume);
    const state = copyStateOf(volume, lease, (name) => ready.has(name));
    if (!homes.includes(node) && state?.writer !== node) continue;
    const isSole = state ? isOnlyCopy(state, node, ready) : homes.length === 1 && !volume.metadata.deletionTimestamp;
    if (isSole) soleCopies.push(`${node} holds the only current copy of ${describeVolume(volume)}`);
    if (!state?.isReplicated || (homes.length === 1 && !others.some(takesVolumeCopies))) {
      if (homes.length > 1) continue;
      boundClaims.set(claim, 'NeverCopied');
      if (used.has(claim)) downtime.push(`claim ${claim} is in use, and its volume is only on ${node}`);
    } else if (!lease && homes.length === 1 && !used.has(claim)) {
      // Only the holder of a Lease makes copies, so waiting is futile. A restore or a load fills a volume without one.
      downtime.push(`claim ${claim} may have data only on ${node}, and gets no copy until a pod mounts it`);
    } else if (state.writer !== node) {
      if (state.current.length === 0 && (!ready.has(state.writer) || !state.isWriterSound))
        copies.push(`node ${state.writer} to be ready with the data of claim ${claim}`);
    } else if (state.current.some(isOpen)) {
      if (state.isHeld) heldClaims.add(claim);
    } else {
      boundClaims.set(claim, 'NoCopyYet');
      if (state.current.length === 0 || used.has(claim))
        copies.push(`a current copy of claim ${claim} on another node that is ready and not cordoned`);
    }
  }
  return { copies, downtime, boundClaims, heldClaims, soleCopies };
}

/** Whether the node is still sending the last writes of a volume whose pods have left it. */
export function isSendingFinalCopy(cluster: ClusterState, node: string): boolean {
  const slow = cluster.volumes.filter(
    ({ lease, isCopiedSlowly }) => isCopiedSlowly && lease?.spec?.holderIdentity === node,
  );
  if (slow.length === 0 || !isReady(nodeNamed(cluster, node))) return false;
  const { results } = cluster.scanPods((pods) => pods.filter(({ spec }) => spec?.nodeName === node).flatMap(claimsOf));
  const used = new Set(results);
  return slow.some(({ volume }) => !used.has(claimOf(volume)));
}

export function checkDrain(cluster: ClusterState, node: string): DrainCheck {
  const { nodes, nowMs } = cluster;
  const majority = majorityWithout(cluster, node);
  const { soleCopies, ...volumes } = volumesWithout(cluster, node);
  const destinations = destinationsFrom(cluster, node, new Set(volumes.boundClaims.keys()));
  const away = nodes
    .filter((one) => inMaintenance(one, nowMs))
    .filter((one) => (nameOf(one) === node ? maintenanceOf(one)?.reason !== 'reboot' : !isMarkedByWorker(one)))
    .map((one) => `the ${maintenanceOf(one)?.reason} of node ${nameOf(one)} to end`);
  return {
    ...volumes,
    movable: destinations.movable,
    indispensable: [
      ...soleCopies,
      ...majority.downtime,
      ...(majority.downtime.length > 0
        ? []
        : majority.blockers.map((what) => `a majority without ${node} needs ${what}`)),
    ],
    blockers: [...majority.blockers, ...away],
    downtime: [...majority.downtime, ...destinations.downtime, ...volumes.downtime],
  };
}
