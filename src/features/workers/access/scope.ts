/**
 * The objects that are a worker's own: its pods, what they refer to, and the volumes on its machine. The feed sends
 * exactly these, and the authorizer decides by them. An object that is referred to but absent is in the scope too, so
 * that its arrival is noticed.
 */
import { FENCING_NAMESPACE, permitLeaseName } from '../../../api/federation/fencing.js';
import type { KubeObject } from '../../../api/object.js';
import {
  CONFIGMAPS,
  groupResourceOf,
  LEASES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  SECRETS,
  VOLUMEATTACHMENTS,
  type ResourceRef,
} from '../../../api/resource.js';
import { isReservedFor, SKEIN_DRIVER, writeLeaseName } from '../../../api/storage/claims.js';
import { groupOf } from '../../../api/storage/volume-groups.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import {
  isContentOf,
  VOLUMESNAPSHOTCONTENTS,
  VOLUMESNAPSHOTS,
  type VolumeSnapshotContent,
} from '../../../api/storage/snapshots.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import { feedKey } from '../../../api/workers/protocol.js';
import type { ObjectLookup } from '../../../security/authz/followed.js';
import type { NodePods } from '../../../security/authz/node/node-pods.js';
import { podReferences } from '../../../api/pod-references.js';
import { homesOfSnapshot, ofVolume, VOLUME_LEASE_NAMESPACE, volumeOfLease, type Assignments } from './assignments.js';
import { pullSecretPlaces } from '../../../api/skein/registry-logins.js';

export interface ScopeSources {
  readonly lookup: ObjectLookup;
  readonly pods: Pick<NodePods, 'podsOn'>;
  readonly assignments: Pick<Assignments, 'of'>;
}

/** A pod's further references are followed when some of these exist. Each costs memory, and time at every change. */
export const MAX_ABSENT_REFERENCES = 1_000;

export class WorkerScope {
  /** Objects by `feedKey`. A pod's dependencies come before the pod. */
  readonly objects = new Map<string, KubeObject | undefined>();
  /** Names of the volumes that the node holds or mounts. */
  readonly volumes = new Set<string>();
  /** The volumes that the node's pods use. */
  readonly mounted = new Set<string>();
  /** Volumes and snapshots, by their names on disk, whose data the node has and may send to another. */
  readonly held = new Set<string>();
  /** The volumes and snapshots from which a new volume of the node is populated. */
  readonly sources = new Set<string>();

  /** @param tenant Leaves out the pods of other namespaces, so that a question about this one does not pay for them. */
  constructor(
    private readonly from: ScopeSources,
    private readonly node: string,
    tenant?: string,
  ) {
    const { assignments } = from;
    this.add(NODES, '', node);
    this.add(LEASES, FENCING_NAMESPACE, permitLeaseName(node));
    const pods = ([...from.pods.podsOn(node)] as Pod[]).filter(
      ({ metadata }) => tenant === undefined || metadata.namespace === tenant,
    );
    for (const pod of pods) this.addReferences(pod);
    for (const { metadata } of assignments.of(PERSISTENTVOLUMES, node)) {
      this.held.add(metadata.name ?? '');
      this.addVolume(metadata.name ?? '');
    }
    for (const { metadata } of assignments.of(LEASES, node)) {
      for (const volume of this.groupOf(volumeOfLease(metadata.namespace, metadata.name) ?? '')) this.addVolume(volume);
    }
    for (const claim of assignments.of(PERSISTENTVOLUMECLAIMS, node)) this.addNewClaim(claim as PersistentVolumeClaim);
    for (const { metadata } of assignments.of(VOLUMEATTACHMENTS, node)) this.add(VOLUMEATTACHMENTS, '', metadata.name);
    for (const owner of [node, ...[...this.held].map(ofVolume)]) {
      for (const content of assignments.of(VOLUMESNAPSHOTCONTENTS, owner)) {
        this.addSnapshot(content as VolumeSnapshotContent);
      }
    }
    for (const pod of pods) this.objects.set(feedKey(PODS.resource, pod.metadata.namespace, pod.metadata.name), pod);
  }

  has(resource: Pick<ResourceRef, 'group' | 'resource'>, namespace: string, name: string): boolean {
    return this.objects.has(feedKey(groupResourceOf(resource), namespace, name));
  }

  private add<T extends KubeObject>(of: ResourceRef<T>, namespace = '', name = ''): T | undefined {
    const object = this.from.lookup.get({ group: of.group, resource: of.resource, namespace, name });
    this.objects.set(feedKey(groupResourceOf(of), namespace, name), object);
    return object as T | undefined;
  }

  private addReferences(pod: Pod): void {
    const { namespace } = pod.metadata;
    const { secrets, configMaps, claims } = podReferences(pod);
    let absent = 0;
    const follow = <T extends KubeObject>(of: ResourceRef<T>, name: string) => {
      const object = absent < MAX_ABSENT_REFERENCES ? this.add<T>(of, namespace, name) : undefined;
      if (!object) absent++;
      return object;
    };
    for (const place of pullSecretPlaces(namespace ?? '')) this.add(SECRETS, place.namespace, place.name);
    for (const name of secrets) follow(SECRETS, name);
    for (const name of configMaps) follow(CONFIGMAPS, name);
    for (const name of claims) {
      const volume = this.volumeOf(follow(PERSISTENTVOLUMECLAIMS, name));
      if (!volume) continue;
      this.mounted.add(volume.metadata.name ?? '');
      this.addVolume(volume.metadata.name ?? '');
      const { nodePublishSecretRef, nodeStageSecretRef, nodeExpandSecretRef } = volume.spec?.csi ?? {};
      for (const secret of [nodePublishSecretRef, nodeStageSecretRef, nodeExpandSecretRef]) {
        if (secret) this.add(SECRETS, secret.namespace || namespace, secret.name);
      }
    }
  }

  /** Anybody may write a claim that names a volume: only the volume's `claimRef` proves the binding. */
  private volumeOf(claim: PersistentVolumeClaim | undefined): PersistentVolume | undefined {
    const name = claim?.spec?.volumeName;
    if (!claim || !name) return undefined;
    const key = { group: '', resource: PERSISTENTVOLUMES.resource, namespace: '', name };
    const volume = this.from.lookup.get(key) as PersistentVolume | undefined;
    return volume && isReservedFor(volume, claim) ? this.add(PERSISTENTVOLUMES, '', name) : undefined;
  }

  private addVolume(name: string): void {
    this.volumes.add(name);
    const holder = this.add(PERSISTENTVOLUMES, '', name)?.spec?.claimRef;
    if (holder) this.add(PERSISTENTVOLUMECLAIMS, holder.namespace, holder.name);
    // A volume is taken only with its whole group.
    for (const one of new Set([name, ...this.groupOf(name)]))
      this.add(LEASES, VOLUME_LEASE_NAMESPACE, writeLeaseName(one));
  }

  private groupOf(volume: string): string[] {
    const key = { group: LEASES.group, resource: LEASES.resource, namespace: VOLUME_LEASE_NAMESPACE };
    return groupOf(volume, (one) => this.from.lookup.get({ ...key, name: writeLeaseName(one) }) as Lease | undefined);
  }

  private addSnapshot(content: VolumeSnapshotContent): void {
    const { name = '' } = content.metadata;
    this.add(VOLUMESNAPSHOTCONTENTS, '', name);
    if (homesOfSnapshot(content).includes(this.node)) this.held.add(name);
  }

  private addNewClaim({ metadata: { namespace, name }, spec }: PersistentVolumeClaim): void {
    this.add(PERSISTENTVOLUMECLAIMS, namespace, name);
    const source = spec?.dataSourceRef ?? spec?.dataSource;
    if (source?.kind === PERSISTENTVOLUMECLAIMS.kind) {
      const csi = this.volumeOf(this.add(PERSISTENTVOLUMECLAIMS, namespace, source.name))?.spec?.csi;
      if (csi?.driver === SKEIN_DRIVER) this.sources.add(csi.volumeHandle);
    } else if (source?.kind === VOLUMESNAPSHOTS.kind) {
      const snapshot = this.add(VOLUMESNAPSHOTS, namespace, source.name);
      const named = snapshot?.status?.boundVolumeSnapshotContentName;
      if (!snapshot || !named) return;
      const key = { group: VOLUMESNAPSHOTS.group, resource: VOLUMESNAPSHOTCONTENTS.resource, namespace: '' };
      const content = this.from.lookup.get({ ...key, name: named }) as VolumeSnapshotContent | undefined;
      if (!content || !isContentOf(content, snapshot)) return;
      this.add(VOLUMESNAPSHOTCONTENTS, '', named);
      this.sources.add(content.status?.snapshotHandle ?? named);
    }
  }
}
