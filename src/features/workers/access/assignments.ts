/**
 * Which storage objects name which node. Always current, so that decisions about workers need no list of the cluster.
 */
import { keyOf, type KubeObject } from '../../../api/object.js';
import {
  groupResourceOf,
  LEASES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  VOLUMEATTACHMENTS,
  type ResourceRef,
} from '../../../api/resource.js';
import {
  ANNOTATION,
  COPIES,
  isFullyBound,
  nodesOfVolume,
  SKEIN_DRIVER,
  writeLeaseName,
} from '../../../api/storage/claims.js';
import { VOLUMESNAPSHOTCONTENTS, type VolumeSnapshotContent } from '../../../api/storage/snapshots.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { VolumeAttachment } from '../../../api/types/storage-v1.js';
import type { FollowedObjects } from '../../../security/authz/followed.js';

export const VOLUME_LEASE_NAMESPACE = 'kube-system';

/** The volume that a write lease is for. */
export const volumeOfLease = (namespace: string | undefined, name = ''): string | undefined =>
  namespace === VOLUME_LEASE_NAMESPACE && name.startsWith(writeLeaseName(''))
    ? name.slice(writeLeaseName('').length)
    : undefined;

/** Snapshots are also found by their volume, whose node takes them. No node has such a name. */
export const ofVolume = (volume: string): string => `volume ${volume}`;

export const homesOfVolume = (volume: PersistentVolume): string[] =>
  volume.spec?.csi?.driver === SKEIN_DRIVER ? nodesOfVolume(volume) : [];

export const homesOfSnapshot = ({ metadata }: KubeObject): string[] => metadata.annotations?.[COPIES]?.split(',') ?? [];

/** The node that is to make the claim's volume. */
export const provisionerOf = (claim: PersistentVolumeClaim): string | undefined =>
  isFullyBound(claim) ? undefined : claim.metadata.annotations?.[ANNOTATION.selectedNode];

type Owners = (object: KubeObject) => readonly (string | undefined)[];

export const ASSIGNED: ReadonlyMap<ResourceRef, Owners> = new Map<ResourceRef, Owners>([
  [PERSISTENTVOLUMES, (object) => homesOfVolume(object as PersistentVolume)],
  [PERSISTENTVOLUMECLAIMS, (object) => [provisionerOf(object as PersistentVolumeClaim)]],
  [VOLUMEATTACHMENTS, (object) => [(object as VolumeAttachment).spec.nodeName]],
  [
    LEASES,
    (object) =>
      volumeOfLease(object.metadata.namespace, object.metadata.name) === undefined
        ? []
        : [(object as Lease).spec?.holderIdentity],
  ],
  [
    VOLUMESNAPSHOTCONTENTS,
    (object) => {
      const { spec } = object as Partial<VolumeSnapshotContent>;
      const volume = spec?.source.volumeHandle;
      return spec?.driver === SKEIN_DRIVER ? [...homesOfSnapshot(object), volume && ofVolume(volume)] : [];
    },
  ],
]);

class OwnerIndex implements FollowedObjects {
  readonly group: string;
  readonly resource: string;
  readonly byOwner = new Map<string, Map<string, KubeObject>>();
  private readonly ownersByKey = new Map<string, readonly string[]>();

  constructor(
    { group, resource }: ResourceRef,
    private readonly ownersOf: Owners,
  ) {
    this.group = group;
    this.resource = resource;
  }

  reset(objects: readonly KubeObject[]): void {
    this.byOwner.clear();
    this.ownersByKey.clear();
    for (const object of objects) this.changed({ type: 'ADDED', object });
  }

  changed({ type, object }: Parameters<FollowedObjects['changed']>[0]): void {
    const key = keyOf(object);
    for (const owner of this.ownersByKey.get(key) ?? []) {
      this.byOwner.get(owner)?.delete(key);
      if (this.byOwner.get(owner)?.size === 0) this.byOwner.delete(owner);
    }
    this.ownersByKey.delete(key);
    const owners = type === 'DELETED' ? [] : this.ownersOf(object).flatMap((owner) => owner || []);
    if (owners.length > 0) this.ownersByKey.set(key, owners);
    for (const owner of owners) {
      this.byOwner.set(owner, (this.byOwner.get(owner) ?? new Map<string, KubeObject>()).set(key, object));
    }
  }
}

export class Assignments {
  private readonly indexes = new Map(
    [...ASSIGNED].map(([resource, ownersOf]) => [groupResourceOf(resource), new OwnerIndex(resource, ownersOf)]),
  );

  get followed(): FollowedObjects[] {
    return [...this.indexes.values()];
  }

  of(resource: ResourceRef, owner: string): Iterable<KubeObject> {
    return this.indexes.get(groupResourceOf(resource))?.byOwner.get(owner)?.values() ?? [];
  }
}
