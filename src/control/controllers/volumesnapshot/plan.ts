/**
 * What is to be done about one VolumeSnapshot (the common controller of upstream's external-snapshotter). Pure. The
 * data is the affair of the driver's side, which acts on VolumeSnapshotContents.
 *
 * | snapshot | next |
 * |---|---|
 * | leaves while a claim waits to be made from it | stays |
 * | leaves, its content is there | the content is told so, and deleted if it is to go with it |
 * | leaves, and no content holds it | let go |
 * | of a claim that is bound to a volume whose driver has a class | its content is made |
 * | meant for a content that is meant for it | bound to that |
 * | anything else | says why it waits |
 * | its content says something new | that is shown |
 */
import { isDeepStrictEqual } from 'node:util';
import type { Stored } from '../../../api/object.js';
import { newestDefault } from '../../../api/default-object.js';
import { Quantity } from '../../../api/quantity.js';
import { boundVolumeOf } from '../../../api/storage/claims.js';
import {
  BEING_DELETED,
  CONTENT_FINALIZER,
  DEFAULT_SNAPSHOT_CLASS,
  isContentOf,
  SNAPSHOT_FINALIZER,
  VOLUMESNAPSHOTS,
  type VolumeSnapshot,
  type VolumeSnapshotClass,
  type VolumeSnapshotContent,
} from '../../../api/storage/snapshots.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { secretAnnotations } from './secret.js';

export type SnapshotStep =
  | { readonly type: 'none' }
  | { readonly type: 'protect' }
  | { readonly type: 'release' }
  | { readonly type: 'in-use' }
  | { readonly type: 'mark-content'; readonly content: Stored<VolumeSnapshotContent> }
  | { readonly type: 'delete-content'; readonly content: Stored<VolumeSnapshotContent> }
  | { readonly type: 'classify'; readonly className: string }
  | { readonly type: 'create-content'; readonly content: VolumeSnapshotContent }
  | { readonly type: 'claim-content'; readonly content: VolumeSnapshotContent }
  | { readonly type: 'show'; readonly status: NonNullable<VolumeSnapshot['status']> }
  | { readonly type: 'fail'; readonly message: string };

export interface SnapshotView {
  claim(name: string): PersistentVolumeClaim | undefined;
  /** Returns the claims in the snapshot's namespace. */
  claims(): readonly PersistentVolumeClaim[];
  volume(name: string): PersistentVolume | undefined;
  content(name: string): Stored<VolumeSnapshotContent> | undefined;
  classes(): readonly VolumeSnapshotClass[];
}

/** The second finalizer comes with snapshots from other clusters, whose controller has one for each reason to wait. */
export const isOurFinalizer = (name: string): boolean =>
  name === SNAPSHOT_FINALIZER || name === 'snapshot.storage.kubernetes.io/volumesnapshot-as-source-protection';

const fail = (message: string): SnapshotStep => ({ type: 'fail', message });
const contentNameOf = ({ metadata, spec }: VolumeSnapshot): string =>
  spec.source.volumeSnapshotContentName ?? `snapcontent-${metadata.uid}`;

export function planSnapshot(snapshot: Stored<VolumeSnapshot>, view: SnapshotView): SnapshotStep {
  const { metadata, spec } = snapshot;
  const content = view.content(contentNameOf(snapshot));
  const { finalizers = [] } = metadata;
  if (metadata.deletionTimestamp) {
    return finalizers.some(isOurFinalizer) ? planLeaving(snapshot, content, view) : { type: 'none' };
  }
  if (!finalizers.includes(SNAPSHOT_FINALIZER)) return { type: 'protect' };
  if (content) {
    if (!isContentOf(content, snapshot)) return fail(`content ${content.metadata.name} is meant for another snapshot`);
    const claimed = claimedBy(snapshot, content);
    if (!isDeepStrictEqual(claimed, content)) return { type: 'claim-content', content: claimed };
    const status = statusFrom(content);
    return isDeepStrictEqual(status, snapshot.status) ? { type: 'none' } : { type: 'show', status };
  }
  // Another one would have today's data under the name of yesterday's.
  if (snapshot.status?.boundVolumeSnapshotContentName) return fail('VolumeSnapshotContent is missing');
  const { persistentVolumeClaimName, volumeSnapshotContentName } = spec.source;
  if (volumeSnapshotContentName) return fail(`VolumeSnapshotContent ${volumeSnapshotContentName} not found`);
  return persistentVolumeClaimName === undefined
    ? fail('the source names neither a claim nor a content')
    : planNew(snapshot, persistentVolumeClaimName, view);
}

/**
 * Returns a content that was created elsewhere, or that another snapshot has left, in the form that the driver's side
 * needs.
 */
function claimedBy(snapshot: Stored<VolumeSnapshot>, content: VolumeSnapshotContent): VolumeSnapshotContent {
  const { metadata, spec } = content;
  if (metadata.deletionTimestamp) return content;
  const { [BEING_DELETED]: mark, ...annotations } = metadata.annotations ?? {};
  const finalizers = [...new Set([...(metadata.finalizers ?? []), CONTENT_FINALIZER])];
  const className = spec.volumeSnapshotClassName ?? snapshot.spec.volumeSnapshotClassName;
  return {
    ...content,
    metadata: { ...metadata, finalizers, ...(mark === undefined ? {} : { annotations }) },
    spec: {
      ...spec,
      ...(className === undefined ? {} : { volumeSnapshotClassName: className }),
      volumeSnapshotRef: { ...spec.volumeSnapshotRef, uid: snapshot.metadata.uid },
    },
  };
}

function planLeaving(
  snapshot: VolumeSnapshot,
  content: Stored<VolumeSnapshotContent> | undefined,
  view: SnapshotView,
): SnapshotStep {
  if (!content || !isContentOf(content, snapshot)) return { type: 'release' };
  const isMarked = content.metadata.annotations?.[BEING_DELETED] !== undefined;
  if (!isMarked) {
    const isAwaited = snapshot.status?.readyToUse && view.claims().some((claim) => waitsFor(claim, snapshot));
    return isAwaited ? { type: 'in-use' } : { type: 'mark-content', content };
  }
  if (content.spec.deletionPolicy !== 'Delete') return { type: 'release' };
  return content.metadata.deletionTimestamp ? { type: 'none' } : { type: 'delete-content', content };
}

function waitsFor({ spec }: PersistentVolumeClaim, { metadata }: VolumeSnapshot): boolean {
  const { apiGroup, kind, name } = spec?.dataSourceRef ?? spec?.dataSource ?? {};
  return !spec?.volumeName && apiGroup === VOLUMESNAPSHOTS.group && kind === 'VolumeSnapshot' && name === metadata.name;
}

function planNew(snapshot: VolumeSnapshot, claimName: string, view: SnapshotView): SnapshotStep {
  const { metadata, spec } = snapshot;
  const claim = view.claim(claimName);
  if (!claim) return fail(`snapshot controller failed to update ${claimName}: persistentvolumeclaim not found`);
  const volume = boundVolumeOf(claim, (name) => view.volume(name));
  if (!volume) return fail(`the PVC ${claimName} is not yet bound to a PV, will not attempt to take a snapshot`);
  const { driver, volumeHandle } = volume.spec?.csi ?? {};
  if (driver === undefined || volumeHandle === undefined) {
    return fail(`volume ${volume.metadata.name} is not made by a CSI driver: there are no snapshots of it`);
  }
  const named = spec.volumeSnapshotClassName;
  if (named === undefined) {
    const own = view.classes().filter((one) => one.driver === driver);
    const found = newestDefault(own, [DEFAULT_SNAPSHOT_CLASS])?.metadata.name;
    return found === undefined
      ? fail(`cannot find default snapshot class for driver ${driver}`)
      : { type: 'classify', className: found };
  }
  const snapshotClass = view.classes().find((one) => one.metadata.name === named);
  if (!snapshotClass) return fail(`volumesnapshotclass.snapshot.storage.k8s.io "${named}" not found`);
  if (snapshotClass.driver !== driver) {
    return fail(`the snapshot class ${named} is for ${snapshotClass.driver}, and the volume is of ${driver}`);
  }
  const annotations = secretAnnotations(snapshotClass, snapshot, contentNameOf(snapshot));
  if (typeof annotations === 'string') return fail(annotations);
  const { namespace, name, uid } = metadata;
  const content: VolumeSnapshotContent = {
    apiVersion: 'snapshot.storage.k8s.io/v1',
    kind: 'VolumeSnapshotContent',
    metadata: { name: contentNameOf(snapshot), finalizers: [CONTENT_FINALIZER], ...(annotations && { annotations }) },
    spec: {
      deletionPolicy: snapshotClass.deletionPolicy,
      driver,
      source: { volumeHandle },
      sourceVolumeMode: volume.spec?.volumeMode ?? 'Filesystem',
      volumeSnapshotClassName: named,
      volumeSnapshotRef: {
        apiVersion: 'snapshot.storage.k8s.io/v1',
        kind: 'VolumeSnapshot',
        ...(namespace === undefined ? {} : { namespace }),
        ...(name === undefined ? {} : { name }),
        ...(uid === undefined ? {} : { uid }),
      },
    },
  };
  return { type: 'create-content', content };
}

/** Returns the status that the driver's side reports, in the snapshot's units. */
function statusFrom({ metadata, status = {} }: VolumeSnapshotContent): NonNullable<VolumeSnapshot['status']> {
  const { creationTime, restoreSize, readyToUse = false, error } = status;
  return {
    ...(metadata.name === undefined ? {} : { boundVolumeSnapshotContentName: metadata.name }),
    readyToUse,
    ...(creationTime === undefined
      ? {}
      : { creationTime: `${new Date(Number(creationTime) / 1e6).toISOString().slice(0, 19)}Z` }),
    ...(restoreSize === undefined ? {} : { restoreSize: Quantity.of(restoreSize, 'BinarySI').toString() }),
    ...(error ? { error } : {}),
  };
}
