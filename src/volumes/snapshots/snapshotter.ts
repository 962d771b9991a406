/**
 * Takes and deletes snapshots of skein's own volumes: what CSI's external-snapshotter does for a driver. The machine
 * that has the volume takes it, and those that have copies of the volume get a copy of the snapshot as well. Which
 * machines have one is written on the content.
 */
import type { Clock } from '../../base/clock.js';
import { rfc3339 } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Stored } from '../../api/object.js';
import { isNotFound } from '../../api/errors.js';
import { Quantity } from '../../api/quantity.js';
import { annotationOf, capacityOf, COPIES, nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { CONTENT_FINALIZER, VOLUMESNAPSHOTCONTENTS, type VolumeSnapshotContent } from '../../api/storage/snapshots.js';
import { isDeletionRecorded } from '../../api/storage/reclaim.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { Controller, type ReconcileResult } from '../../client/controller.js';
import type { Informer, Lister } from '../../client/informer.js';
import { isVolumeName } from '../pool/volume-pool.js';
import { isNotReadyFor } from '../replicated/copy-plan.js';
import type { Disposal } from '../trash/trash.js';

export interface SnapshotterDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly contents: Informer<VolumeSnapshotContent>;
  readonly volumes: Informer<PersistentVolume>;
  readonly nodes: Lister<Node>;
  readonly data: SnapshotData;
}

export interface SnapshotData {
  /** Whether this machine has the volume itself, not a copy. */
  has(volume: string): Promise<boolean>;
  /** Idempotent. */
  take(volume: string, snapshot: string): Promise<void>;
  /** Whether this machine has a snapshot that a user took, or a copy of one. */
  hasSnapshot(snapshot: string): Promise<boolean>;
  /** Sends a snapshot of the volume to another machine. */
  send(snapshot: string, node: string, volume: string): Promise<void>;
  /** Moves it to the trash. */
  remove(snapshot: string, disposal: Disposal): Promise<void>;
}

const RETRY_MS = 10_000;
/** A content that names a retained snapshot gets an error when no machine has reported it for this long. */
const MISSING_AFTER_MS = 30_000;

/** The machines that have the data of a snapshot. */
export const nodesOfSnapshot = ({ metadata }: VolumeSnapshotContent): string[] =>
  (metadata.annotations?.[COPIES] ?? '').split(',').filter((name) => name !== '');

/** Only a deletion that a majority recorded starts the trash's retention period. */
function disposalOf(content: VolumeSnapshotContent): Disposal {
  const { namespace, name } = content.spec.volumeSnapshotRef ?? {};
  const size = content.status?.restoreSize;
  const capacity = size === undefined ? {} : { capacity: Quantity.of(size, 'BinarySI').toString() };
  const claim = namespace && name ? { namespace, name, ...capacity } : undefined;
  if (isDeletionRecorded(content)) return { cause: 'deleted', reason: 'SnapshotDeleted', claim };
  const note = 'The VolumeSnapshotContent was deleted, but no majority of the peers confirmed that.';
  return { cause: 'set-aside', reason: 'UnconfirmedDeletion', note, claim };
}

export function snapshotter(deps: SnapshotterDeps, node: string): Controller {
  const { contents } = deps;
  const controller = new Controller(deps, {
    name: 'volume-snapshots',
    workers: 2,
    waitFor: [contents, deps.volumes],
    reconcile,
  });
  contents.addHandler({
    onUpsert: ({ metadata, spec }) => {
      if (spec.driver === SKEIN_DRIVER) controller.queue.add(metadata.name);
    },
  });
  deps.volumes.addHandler({
    onUpsert: (volume, previous) => {
      if (!previous || annotationOf(volume, COPIES) === annotationOf(previous, COPIES)) return;
      for (const { metadata, spec } of contents.list()) {
        if (spec.driver === SKEIN_DRIVER && spec.source.volumeHandle === volume.metadata.name)
          controller.queue.add(metadata.name);
      }
    },
  });

  async function reconcile(name: string): Promise<ReconcileResult | void> {
    const content = contents.get('', name);
    if (!content) return;
    if (content.metadata.deletionTimestamp) return remove(deps, node, content);
    if (content.spec.source.snapshotHandle) return adopt(deps, node, content, content.spec.source.snapshotHandle);
    const volume = deps.volumes.get('', content.spec.source.volumeHandle ?? '');
    if (content.status?.snapshotHandle === undefined) return take(deps, node, content, volume);
    if (nodesOfSnapshot(content).includes(node) && volume) return spread(deps, node, content, volume);
  }

  return controller;
}

/** Adopts a retained snapshot that is given a new content: each machine that has the snapshot reports it. */
async function adopt(
  deps: SnapshotterDeps,
  node: string,
  content: Stored<VolumeSnapshotContent>,
  snapshotHandle: string,
): Promise<ReconcileResult | void> {
  const { client, clock, data, log } = deps;
  if (!isVolumeName(snapshotHandle) || !(await data.hasSnapshot(snapshotHandle))) {
    return reportMissing(deps, content, snapshotHandle);
  }
  const homes = nodesOfSnapshot(content);
  const placed = homes.includes(node) ? content : await place(client, content, [...homes, node]);
  if (placed.status?.readyToUse) return;
  const status = { snapshotHandle, creationTime: clock.nowMs() * 1e6, readyToUse: true };
  await client.updateStatus(VOLUMESNAPSHOTCONTENTS, { ...placed, status });
  log.info('adopted a retained snapshot', { snapshot: snapshotHandle, content: content.metadata.name });
}

async function reportMissing(
  { client, clock }: SnapshotterDeps,
  content: VolumeSnapshotContent,
  handle: string,
): Promise<ReconcileResult | void> {
  if (content.status?.readyToUse || content.status?.error) return;
  const leftMs = Date.parse(content.metadata.creationTimestamp ?? '') + MISSING_AFTER_MS - clock.nowMs();
  if (leftMs > 0) return { requeueAfterMs: leftMs };
  const error = { message: `no running node has the snapshot ${handle}`, time: rfc3339(clock.nowMs()) };
  await client.updateStatus(VOLUMESNAPSHOTCONTENTS, { ...content, status: { readyToUse: false, error } });
}

async function take(
  deps: SnapshotterDeps,
  node: string,
  content: Stored<VolumeSnapshotContent>,
  volume: PersistentVolume | undefined,
): Promise<ReconcileResult | void> {
  const { client, clock, data, log } = deps;
  const { name } = content.metadata;
  const { volumeHandle = '' } = content.spec.source;
  if (!volumeHandle) return;
  // The volume may move to this node before any node has taken the snapshot.
  if (!(await data.has(volumeHandle))) return { requeueAfterMs: RETRY_MS };
  try {
    await data.take(volumeHandle, name);
  } catch (error) {
    const message = `cannot take a snapshot of ${volumeHandle} on node ${node}: ${errorText(error)}`;
    if (content.status?.error?.message !== message) {
      const failure = { message, time: rfc3339(clock.nowMs()) };
      await client.updateStatus(VOLUMESNAPSHOTCONTENTS, {
        ...content,
        status: { readyToUse: false, error: failure },
      });
    }
    throw error;
  }
  // The location is recorded first, so that a deletion in between finds the data.
  const annotations = { ...content.metadata.annotations, [COPIES]: node };
  const placed = await client.update(VOLUMESNAPSHOTCONTENTS, {
    ...content,
    metadata: { ...content.metadata, annotations },
  });
  await client.updateStatus(VOLUMESNAPSHOTCONTENTS, {
    ...placed,
    status: {
      snapshotHandle: name,
      creationTime: clock.nowMs() * 1e6,
      readyToUse: true,
      ...(volume ? { restoreSize: capacityOf(volume).value } : {}),
    },
  });
  log.info('took a snapshot', { volume: volumeHandle, snapshot: name });
}

/**
 * Copies the snapshot to the machines that have copies of the volume. The first live machine that has it is the sender.
 */
async function spread(
  deps: SnapshotterDeps,
  node: string,
  content: Stored<VolumeSnapshotContent>,
  volume: PersistentVolume,
): Promise<ReconcileResult | void> {
  const { client, clock, data, log } = deps;
  if (annotationOf(volume, COPIES) === undefined) return;
  const { name } = content.metadata;
  const present = nodesOfSnapshot(content);
  const missing = nodesOfVolume(volume).filter((home) => !present.includes(home));
  if (missing.length === 0) return;
  const sender = present.find((home) => home === node || !isNotReadyFor(deps.nodes.get('', home), 0, clock.nowMs()));
  if (sender !== node) return { requeueAfterMs: RETRY_MS };
  const reached: string[] = [];
  for (const home of missing) {
    try {
      await data.send(name, home, content.spec.source.volumeHandle ?? '');
      reached.push(home);
    } catch (error) {
      log.warn('a snapshot was not copied', { snapshot: name, to: home, error: errorText(error) });
    }
  }
  if (reached.length > 0) await place(client, content, [...present, ...reached]);
  if (reached.length < missing.length) return { requeueAfterMs: RETRY_MS };
}

async function remove(
  deps: SnapshotterDeps,
  node: string,
  content: Stored<VolumeSnapshotContent>,
): Promise<ReconcileResult | void> {
  const { client, data } = deps;
  const { name, finalizers = [] } = content.metadata;
  if (!finalizers.includes(CONTENT_FINALIZER)) return;
  // Machines that were taken out of the cluster are not waited for. This node is there as soon as any are known.
  const homes = nodesOfSnapshot(content).filter((home) => deps.nodes.get('', home) ?? !deps.nodes.get('', node));
  const isNobodys = homes.length === 0;
  if (!isNobodys && !homes.includes(node)) return { requeueAfterMs: RETRY_MS };
  if (content.spec.deletionPolicy === 'Delete' && !isNobodys)
    await data.remove(content.spec.source.snapshotHandle ?? name, disposalOf(content));
  const others = homes.filter((home) => home !== node);
  try {
    if (others.length > 0) await place(client, content, others);
    else {
      const left = finalizers.filter((finalizer) => finalizer !== CONTENT_FINALIZER);
      await client.update(VOLUMESNAPSHOTCONTENTS, {
        ...content,
        metadata: { ...content.metadata, finalizers: left },
      });
    }
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

const place = (client: Client, content: VolumeSnapshotContent, homes: readonly string[]) =>
  client.update(VOLUMESNAPSHOTCONTENTS, {
    ...content,
    metadata: { ...content.metadata, annotations: { ...content.metadata.annotations, [COPIES]: homes.join(',') } },
  });
