/** What is left of a machine after it has lost its membership, and which Node is that machine's. Pure. */
import { keyOf } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { nodesOfVolume } from '../../api/storage/claims.js';
import { copyStateOf, ownerLeaseOf } from '../../api/storage/current-copies.js';
import { acceptedCopiesOf, isTorn, mayLackWrites } from '../../api/storage/lease-notes.js';
import { successorOf } from '../../api/storage/journal.js';
import { claimSourceOf, maxLossSecondsOf } from '../../api/storage/max-loss.js';
import { failoverCommand } from '../../api/storage/pending-failovers.js';
import { takesVolumeCopies } from '../../api/workers/nodes.js';
import type { ClusterStatus } from '../commands/status.js';
import { describeVolume, type ClusterVolumes } from './plan.js';

export interface Machine {
  /** False for an upstream kubelet, and for a machine whose removal has begun. */
  readonly isMember: boolean;
  /** Undefined for a witness, and if another machine has the same name: that one keeps the Node and its volumes. */
  readonly node: string | undefined;
}

/** @param target the name of a node, or a peer id. */
export function machineOf(
  { registered = [], workers = [], peers }: Pick<ClusterStatus, 'registered' | 'workers' | 'peers'>,
  target: string,
): Machine {
  const peer = registered.find(({ name }) => name === target) ?? registered.find(({ id }) => id === target);
  const node = peer?.name ?? target;
  const isWorker = workers.some(({ name }) => name === node);
  if (!peer && isWorker) return { isMember: true, node };
  const holders = [...registered, ...peers.filter(({ liveness }) => liveness === 'alive')];
  const isShared = isWorker || holders.some(({ id, name }) => name === node && id !== peer?.id);
  return { isMember: peer !== undefined, node: isShared || peer?.witness || node === '' ? undefined : node };
}

/** The names of skein's volumes that the node has, or wrote last. */
export function volumesOn({ volumes, leases }: ClusterVolumes, node: string): string[] {
  const byName = new Map(leases.map((lease) => [lease.metadata.name, lease]));
  return volumes.flatMap((volume) => {
    const state = copyStateOf(volume, ownerLeaseOf(volume.metadata.name, byName), () => true);
    return state && (state.writer === node || nodesOfVolume(volume).includes(node)) ? [volume.metadata.name] : [];
  });
}

export interface Remains {
  /** What the cluster still does by itself. */
  readonly waits: readonly string[];
  /** What it cannot do, with advice. */
  readonly warnings: readonly string[];
}

/** @param affected the volumes that the node had. */
export function remainsOf(cluster: ClusterVolumes, node: string, affected: readonly string[]): Remains {
  const others = cluster.nodes.filter(({ metadata }) => metadata.name !== node);
  const ready = new Set(others.filter(isReady).map(({ metadata }) => metadata.name));
  const refuges = others.filter((one) => isReady(one) && takesVolumeCopies(one) && !one.spec?.unschedulable);
  const leases = new Map(cluster.leases.map((lease) => [lease.metadata.name, lease]));
  const waits = (cluster.pods ?? []).map((pod) => `pod ${keyOf(pod)} to be deleted`);
  const claims = claimSourceOf(cluster.claims ?? []);
  const warnings: string[] = [];
  for (const volume of cluster.volumes.filter(({ metadata }) => affected.includes(metadata.name))) {
    const record = ownerLeaseOf(volume.metadata.name, leases);
    const state = copyStateOf(volume, record, (one) => ready.has(one));
    if (!state) continue;
    const what = describeVolume(volume);
    const needsConsent =
      isTorn(record) ||
      (mayLackWrites(record) &&
        !state.current.includes(successorOf(record)) &&
        acceptedCopiesOf(record).length === 0 &&
        maxLossSecondsOf(volume, claims) === 0);
    if (state.writer === node && nodesOfVolume(volume).every((home) => home === node))
      warnings.push(
        `${what} is on no machine now. Its pods wait until you restore it from a backup or delete the claim`,
      );
    else if (state.writer === node && needsConsent && state.current.length > 0)
      warnings.push(
        `${what} waits, because its copy lacks the last writes. To go on without them, run \`${failoverCommand(volume)}\``,
      );
    else if (state.writer === node && state.current.length > 0) waits.push(`a copy to take over ${what}`);
    else if (state.writer === node) warnings.push(`${what} has only copies that are outdated or not ready`);
    else if (state.current.length > 0) continue;
    else if (ready.has(state.writer) && refuges.some(({ metadata }) => metadata.name !== state.writer))
      waits.push(`a new copy of ${what}`);
    else warnings.push(`${what} is only on node ${state.writer}, until another machine can take a copy`);
  }
  return { waits, warnings };
}
