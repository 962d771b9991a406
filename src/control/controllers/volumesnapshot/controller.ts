/**
 * Binds VolumeSnapshots to their contents, for every CSI driver, as upstream's snapshot-controller does. See
 * {@link planSnapshot}.
 */
import { isAlreadyExists, isNotFound } from '../../../api/errors.js';
import { keyOf, splitKey, type KubeObject, type Stored } from '../../../api/object.js';
import { DEFINITIONS } from '../../../api/customresources/status.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, type ResourceRef } from '../../../api/resource.js';
import {
  BEING_DELETED,
  SNAPSHOT_FINALIZER,
  VOLUMESNAPSHOTCLASSES,
  VOLUMESNAPSHOTCONTENTS,
  VOLUMESNAPSHOTS,
  type VolumeSnapshot,
  type VolumeSnapshotContent,
} from '../../../api/storage/snapshots.js';
import { DELETION_RECORDED, isDeletionRecorded, WAITING_FOR_MAJORITY } from '../../../api/storage/reclaim.js';
import { rfc3339 } from '../../../base/clock.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { SNAPSHOT_CLASS, SNAPSHOT_DEFINITIONS } from './definitions.js';
import { isOurFinalizer, planSnapshot, type SnapshotStep } from './plan.js';

/** The recheck interval while a snapshot is waiting, in milliseconds. */
const WAIT_MS = 5_000;
const SERVED_MS = 500;

/** Has the definitions, apart: the other controller waits for its kinds to be served. */
export function snapshotDefinitionsController(deps: SharedDeps): Controller {
  const { client } = deps;
  const controller = new Controller(deps, { name: 'volumesnapshot-definitions', waitFor: [], reconcile });
  controller.queue.add('all');

  async function reconcile(): Promise<ReconcileResult | void> {
    for (const definition of SNAPSHOT_DEFINITIONS) await ensure(DEFINITIONS, definition);
    try {
      await ensure(VOLUMESNAPSHOTCLASSES, SNAPSHOT_CLASS);
    } catch (error) {
      if (!isNotFound(error)) throw error;
      // The kind is not served yet.
      return { requeueAfterMs: SERVED_MS };
    }
  }

  async function ensure(resource: ResourceRef, object: KubeObject): Promise<void> {
    try {
      await client.get(resource, '', object.metadata.name ?? '');
    } catch (error) {
      if (!isNotFound(error)) throw error;
      await client.create(resource, object).catch((other: unknown) => {
        if (!isAlreadyExists(other)) throw other;
      });
    }
  }
  return controller;
}

export function volumeSnapshotController(deps: SharedDeps): Controller {
  const events = deps.events('snapshot-controller');
  const claims = deps.informers.of(PERSISTENTVOLUMECLAIMS);
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const snapshots = deps.informers.of(VOLUMESNAPSHOTS);
  const contents = deps.informers.of(VOLUMESNAPSHOTCONTENTS);
  const classes = deps.informers.of(VOLUMESNAPSHOTCLASSES);
  const controller = new Controller(deps, {
    name: 'volumesnapshot',
    waitFor: [snapshots, claims, volumes, contents, classes],
    reconcile,
  });
  const wake = ({ spec }: VolumeSnapshotContent) => {
    const { namespace = '', name = '' } = spec.volumeSnapshotRef;
    controller.queue.add(`${namespace}/${name}`);
  };
  snapshots.addHandler({ onUpsert: (snapshot) => controller.queue.add(keyOf(snapshot)) });
  contents.addHandler({ onUpsert: wake, onDelete: wake });

  async function reconcile(key: string): Promise<ReconcileResult | void> {
    const { namespace, name } = splitKey(key);
    const snapshot = snapshots.get(namespace, name);
    if (!snapshot) return;
    const step = planSnapshot(snapshot, {
      claim: (wanted) => claims.get(namespace, wanted),
      claims: () => claims.list(namespace),
      volume: (wanted) => volumes.get('', wanted),
      content: (wanted) => contents.get('', wanted),
      classes: () => classes.list(),
    });
    // A driver erases the data of a content that is deleted.
    if (step.type === 'delete-content' && !(await deps.majority.confirm())) {
      const text = 'The snapshot is deleted once a majority of the registered peers has recorded the deletion';
      if (!deps.majority.held()) events.event(snapshot, 'Warning', WAITING_FOR_MAJORITY, text);
      return { requeueAfterMs: WAIT_MS };
    }
    await execute(deps, snapshot, step);
    if (step.type === 'fail' || step.type === 'in-use') return { requeueAfterMs: WAIT_MS };
  }

  return controller;
}

async function unlessGone(act: Promise<unknown>): Promise<void> {
  try {
    await act;
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

async function execute(deps: SharedDeps, snapshot: VolumeSnapshot, step: SnapshotStep): Promise<void> {
  const { client, clock } = deps;
  const events = deps.events('snapshot-controller');
  const { metadata } = snapshot;
  const others = (metadata.finalizers ?? []).filter((finalizer) => !isOurFinalizer(finalizer));
  switch (step.type) {
    case 'none':
      return;
    case 'protect':
      await client.update(VOLUMESNAPSHOTS, {
        ...snapshot,
        metadata: { ...metadata, finalizers: [...others, SNAPSHOT_FINALIZER] },
      });
      return;
    case 'release':
      await unlessGone(client.update(VOLUMESNAPSHOTS, { ...snapshot, metadata: { ...metadata, finalizers: others } }));
      return;
    case 'in-use':
      events.event(snapshot, 'Warning', 'SnapshotDeletePending', 'Snapshot is being used to restore a PVC');
      return;
    case 'mark-content': {
      const patch = { metadata: { annotations: { [BEING_DELETED]: 'yes' } } };
      await unlessGone(client.patch(VOLUMESNAPSHOTCONTENTS, '', step.content.metadata.name, 'merge', patch));
      return;
    }
    case 'delete-content':
      return deleteContent(deps, step.content);
    case 'classify':
      await client.update(VOLUMESNAPSHOTS, {
        ...snapshot,
        spec: { ...snapshot.spec, volumeSnapshotClassName: step.className },
      });
      return;
    case 'create-content':
      try {
        await client.create(VOLUMESNAPSHOTCONTENTS, step.content);
      } catch (error) {
        if (!isAlreadyExists(error)) throw error;
        return;
      }
      events.event(
        snapshot,
        'Normal',
        'CreatingSnapshot',
        `Waiting for a snapshot ${keyOf(snapshot)} to be created by the CSI driver.`,
      );
      return;
    case 'claim-content':
      await client.update(VOLUMESNAPSHOTCONTENTS, step.content);
      return;
    case 'show':
      await client.updateStatus(VOLUMESNAPSHOTS, { ...snapshot, status: step.status });
      if (step.status.readyToUse && !snapshot.status?.readyToUse) {
        events.event(snapshot, 'Normal', 'SnapshotReady', `Snapshot ${keyOf(snapshot)} is ready to use.`);
      }
      return;
    case 'fail': {
      if (snapshot.status?.error?.message === step.message) return;
      const error = { message: step.message, time: rfc3339(clock.nowMs()) };
      await client.updateStatus(VOLUMESNAPSHOTS, {
        ...snapshot,
        status: { ...snapshot.status, readyToUse: false, error },
      });
      events.event(
        snapshot,
        'Warning',
        'SnapshotContentCreationFailed',
        `Failed to create snapshot content with error ${step.message}`,
      );
    }
  }
}

async function deleteContent({ client }: SharedDeps, content: Stored<VolumeSnapshotContent>): Promise<void> {
  const { name, uid } = content.metadata;
  if (!isDeletionRecorded(content)) {
    const patch = { metadata: { annotations: { [DELETION_RECORDED]: uid } } };
    await unlessGone(client.patch(VOLUMESNAPSHOTCONTENTS, '', name, 'merge', patch));
  }
  await unlessGone(client.delete(VOLUMESNAPSHOTCONTENTS, '', name, { preconditions: { uid } }));
}
