/** What the removal of a node does to volume data: which volumes must move first, and what would be lost. Pure. */
import type { Stored } from '../../api/object.js';
import { mayEverRunOn } from '../../api/placement/node-rules.js';
import { isReady } from '../../api/readiness.js';
import { annotationOf, claimNamesOf, COPIES, nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { copyStateOf, ownerLeaseOf } from '../../api/storage/current-copies.js';
import { mayLackWrites, writesSince } from '../../api/storage/lease-notes.js';
import { successorOf } from '../../api/storage/journal.js';
import { claimSourceOf, maxLossSecondsOf } from '../../api/storage/max-loss.js';
import type { VolumeSnapshotContent } from '../../api/storage/snapshots.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '../../api/types/core-v1.js';
import { takesVolumeCopies } from '../../api/workers/nodes.js';
import type { StoredVolumes } from './stored-volumes.js';

export interface ClusterVolumes {
  readonly nodes: readonly Node[];
  readonly volumes: readonly Stored<PersistentVolume>[];
  /** The Leases in kube-system. */
  readonly leases: readonly Lease[];
  readonly snapshots: readonly VolumeSnapshotContent[];
  readonly claims?: readonly PersistentVolumeClaim[];
  /** The pods of the node that leaves. */
  readonly pods?: readonly Pod[];
}

export interface Leaving {
  readonly node: string;
  /** Why no volume can be moved now, if that is so. */
  readonly obstacle: string | undefined;
  /** Whether the machine's disk is erased, so that even the last seconds that a copy lacks are a loss. */
  readonly isErased: boolean;
}

export interface DeparturePlan {
  /** Replicated volumes whose newest data must reach another node first. */
  readonly moving: readonly PersistentVolume[];
  /** One sentence for each loss. */
  readonly losses: readonly string[];
  /** What needs no consent, such as the writes whose loss a volume's owner has accepted. */
  readonly warnings?: readonly string[];
}

export function describeVolume({ metadata, spec }: PersistentVolume): string {
  const { namespace, name } = spec?.claimRef ?? {};
  return `volume ${metadata.name}${name === undefined ? '' : ` (claim ${namespace}/${name})`}`;
}

export function planDeparture(cluster: ClusterVolumes, { node, obstacle, isErased }: Leaving): DeparturePlan {
  const others = cluster.nodes.filter((one) => one.metadata.name !== node && isReady(one));
  const ready = new Set(others.map(({ metadata }) => metadata.name));
  const hasRefuge = others.some((one) => takesVolumeCopies(one) && !one.spec?.unschedulable);
  const isRunning = isReady(cluster.nodes.find(({ metadata }) => metadata.name === node));
  const leases = new Map(cluster.leases.map((lease) => [lease.metadata.name, lease]));
  const claims = claimSourceOf(cluster.claims ?? []);
  const moving: PersistentVolume[] = [];
  const losses: string[] = [];
  const warnings: string[] = [];
  for (const volume of cluster.volumes) {
    const lease = ownerLeaseOf(volume.metadata.name, leases);
    const state = copyStateOf(volume, lease, (one) => ready.has(one));
    if (!state || (state.writer !== node && !nodesOfVolume(volume).includes(node))) continue;
    const lose = (why: string) => losses.push(`${describeVolume(volume)}: ${why}`);
    const hasCopy = state.current.length > 0;
    const needsConsent = mayLackWrites(lease) && maxLossSecondsOf(volume, claims) === 0;
    if (!state.isReplicated) lose('it is not replicated');
    else if (state.writer !== node) {
      const fault = state.reports.get(state.writer)?.fault;
      if (hasCopy || (ready.has(state.writer) && state.isWriterSound)) continue;
      if (!ready.has(state.writer)) lose(`node ${state.writer} wrote it last and is not ready`);
      else if (fault) lose(`node ${state.writer} wrote it last and reports the fault ${fault}`);
      else if (obstacle === undefined) moving.push(volume);
      else lose(`node ${state.writer} has not fetched it yet, and ${obstacle}`);
    } else if (hasCopy && !state.isHeld && !needsConsent) continue;
    else if (!isRunning && state.current.includes(successorOf(lease))) continue;
    else if (hasCopy && (!state.isHeld || (!isRunning && !isErased))) {
      for (const copy of state.current)
        (needsConsent ? losses : warnings).push(
          `${describeVolume(volume)}: its copy on ${copy} lacks ${writesSince(node, state.copiedAtMs.get(copy), state.isIdle)}. That is lost unless the disk of ${node} is kept`,
        );
    } else if (obstacle !== undefined)
      lose(`${hasCopy ? 'its copies lack the last writes' : 'it has no current copy'}, and ${obstacle}`);
    else if (hasRefuge || hasCopy || state.outdated.some((one) => ready.has(one))) moving.push(volume);
    else lose('it has no current copy, and no other node can take one');
  }
  for (const content of cluster.snapshots) {
    const homes = content.metadata.annotations?.[COPIES]?.split(',') ?? [];
    const isOwn = content.spec.driver === SKEIN_DRIVER && !content.metadata.deletionTimestamp;
    if (!isOwn || !homes.includes(node) || homes.some((home) => ready.has(home))) continue;
    const { namespace, name } = content.spec.volumeSnapshotRef;
    losses.push(`VolumeSnapshot ${namespace}/${name}: no other ready node has it`);
  }
  return { moving, losses, warnings: [...warnings, ...strandedPods(cluster.pods ?? [], moving, others)] };
}

/** Their data is safe, but they will be Pending. */
function strandedPods(pods: readonly Pod[], moving: readonly PersistentVolume[], others: readonly Node[]): string[] {
  const claims = new Set(moving.map(({ spec }) => `${spec?.claimRef?.namespace}/${spec?.claimRef?.name}`));
  return pods
    .filter((pod) => claimNamesOf(pod).some((claim) => claims.has(`${pod.metadata.namespace}/${claim}`)))
    .filter((pod) => !others.filter(takesVolumeCopies).some(mayEverRunOn(pod)))
    .map(({ metadata }) => `pod ${metadata.namespace}/${metadata.name} may run on no node that can take its volumes`);
}

export const describeTrash = (trash: StoredVolumes['trash']): string[] =>
  trash.map(({ id, claim }) => `trash entry ${id}${claim === undefined ? '' : ` (claim ${claim})`}`);

/** What the disk has beyond what the cluster attributes to the node. Without the cluster, that is everything. */
export function lossesOnDisk(stored: StoredVolumes, node: string, cluster: ClusterVolumes | undefined): string[] {
  const accounted = new Set<string | undefined>();
  for (const volume of cluster?.volumes ?? []) {
    // A node keeps an old state of a replicated volume for a while after it has moved.
    const isKnown = nodesOfVolume(volume).includes(node) || annotationOf(volume, COPIES) !== undefined;
    if (isKnown) accounted.add(volume.metadata.name).add(volume.spec?.csi?.volumeHandle);
  }
  for (const { metadata, status } of cluster?.snapshots ?? []) accounted.add(metadata.name).add(status?.snapshotHandle);
  const why = cluster ? 'the cluster has no record of it on this node' : 'it is unknown whether another node has it';
  const unaccounted = (names: readonly string[]) => names.filter((name) => !accounted.has(name));
  return [
    ...unaccounted(stored.volumes).map((name) => `volume ${name}: ${why}`),
    ...unaccounted(stored.copies).map((name) => `the copy of ${name}: ${why}`),
    ...(cluster ? [] : stored.linked.map((claim) => `the copy of claim ${claim} of a linked cluster`)),
    ...describeTrash(stored.trash),
    ...(stored.unmounted === undefined ? [] : [`all volumes in ${stored.unmounted}, which is not mounted`]),
  ];
}
