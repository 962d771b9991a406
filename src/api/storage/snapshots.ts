/**
 * Snapshots of volumes as `snapshot.storage.k8s.io/v1` has them. Their kinds come from definitions, so their types are
 * kept here.
 */
import type { KubeObject, NamespacedMeta } from '../object.js';
import type { ResourceRef } from '../resource.js';

const GROUP = 'snapshot.storage.k8s.io';
const ref = <T extends KubeObject>(resource: string, kind: string, namespaced = false): ResourceRef<T> =>
  Object.freeze({ group: GROUP, version: 'v1', resource, kind, namespaced });

export const VOLUMESNAPSHOTS = ref<VolumeSnapshot>('volumesnapshots', 'VolumeSnapshot', true);
export const VOLUMESNAPSHOTCONTENTS = ref<VolumeSnapshotContent>('volumesnapshotcontents', 'VolumeSnapshotContent');
export const VOLUMESNAPSHOTCLASSES = ref<VolumeSnapshotClass>('volumesnapshotclasses', 'VolumeSnapshotClass');

export interface SnapshotError {
  readonly message?: string;
  readonly time?: string;
}

export interface VolumeSnapshotClass extends KubeObject {
  readonly driver: string;
  readonly deletionPolicy: 'Delete' | 'Retain';
  readonly parameters?: Readonly<Record<string, string>>;
}

export interface VolumeSnapshot extends KubeObject {
  readonly metadata: NamespacedMeta;
  readonly spec: {
    readonly source: {
      readonly persistentVolumeClaimName?: string;
      readonly volumeSnapshotContentName?: string;
    };
    readonly volumeSnapshotClassName?: string;
  };
  readonly status?: {
    readonly boundVolumeSnapshotContentName?: string;
    readonly creationTime?: string;
    readonly readyToUse?: boolean;
    readonly restoreSize?: string;
    readonly error?: SnapshotError;
  };
}

export interface VolumeSnapshotContent extends KubeObject {
  readonly spec: {
    readonly deletionPolicy: 'Delete' | 'Retain';
    readonly driver: string;
    readonly source: { readonly volumeHandle?: string; readonly snapshotHandle?: string };
    readonly sourceVolumeMode?: string;
    readonly volumeSnapshotClassName?: string;
    readonly volumeSnapshotRef: {
      readonly apiVersion?: string;
      readonly kind?: string;
      readonly namespace?: string;
      readonly name?: string;
      readonly uid?: string;
    };
  };
  readonly status?: {
    readonly snapshotHandle?: string;
    /** Nanoseconds since the epoch. */
    readonly creationTime?: number | bigint;
    readonly readyToUse?: boolean;
    /** Bytes. */
    readonly restoreSize?: number | bigint;
    readonly error?: SnapshotError;
  };
}

/**
 * Whether the content is bound to, or meant for, this exact snapshot. The snapshot's own fields are no proof, because
 * its users can write them.
 */
export function isContentOf({ spec }: VolumeSnapshotContent, { metadata }: VolumeSnapshot): boolean {
  const { namespace, name, uid } = spec.volumeSnapshotRef;
  return namespace === metadata.namespace && name === metadata.name && (!uid || uid === metadata.uid);
}

/** Holds a content until its driver's side has dealt with the data. */
export const CONTENT_FINALIZER = 'snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection';
/** Holds a snapshot until its content is dealt with. */
export const SNAPSHOT_FINALIZER = 'snapshot.storage.kubernetes.io/volumesnapshot-bound-protection';
/** Holds a claim while a snapshot of it is taken. */
export const SOURCE_FINALIZER = 'snapshot.storage.kubernetes.io/pvc-as-source-protection';
/** On a content whose snapshot is being deleted: a driver's sidecar releases no content without it. */
export const BEING_DELETED = 'snapshot.storage.kubernetes.io/volumesnapshot-being-deleted';
export const DEFAULT_SNAPSHOT_CLASS = 'snapshot.storage.kubernetes.io/is-default-class';
