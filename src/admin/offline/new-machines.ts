/**
 * What becomes of each object when a cluster is restored onto new machines: nothing may go on naming the old ones.
 * Pure.
 */
import type { Manifest } from '../../api/backups/catalog.js';
import { claimClassifier, isOf, objectsOf, type StoredObject } from '../../api/backups/contents.js';
import { HeldWorkloads } from '../../api/backups/held-workloads.js';
import { BACKUPSCHEDULES, type BackupSchedule, type RestoredClaim } from '../../api/backups/resources.js';
import { unboundClaim } from '../../api/backups/restored-claims.js';
import { controllerOf, keyOf, type KubeObject } from '../../api/object.js';
import { LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, SERVICES } from '../../api/resource.js';
import { ANNOTATION, SKEIN_DRIVER, writeLeaseName } from '../../api/storage/claims.js';
import {
  VOLUMESNAPSHOTCONTENTS,
  VOLUMESNAPSHOTS,
  type VolumeSnapshot,
  type VolumeSnapshotContent,
} from '../../api/storage/snapshots.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod, Service } from '../../api/types/core-v1.js';
import { withScopeReopened } from '../../control/controllers/loadbalancer/scope.js';
import { isPodActive } from '../../control/controllers/pod-state.js';

const OF_MACHINES = new Set([
  '/nodes',
  '/events',
  'events.k8s.io/events',
  'storage.k8s.io/csinodes',
  'storage.k8s.io/volumeattachments',
  'storage.k8s.io/csistoragecapacities',
  'resource.k8s.io/resourceslices',
]);

/** The objects that {@link NewMachines} must know beforehand. */
export const isContext = (stored: StoredObject): boolean =>
  isOf(stored, PERSISTENTVOLUMES) || isOf(stored, VOLUMESNAPSHOTCONTENTS) || isOf(stored, NODES);

export class NewMachines {
  /** The claims that get data, and those whose data the backup lacks; filled by {@link rewrite}. */
  readonly claims: RestoredClaim[] = [];
  readonly missing: string[] = [];
  readonly schedules: string[] = [];
  readonly workloads: HeldWorkloads;
  private readonly dataOf;
  private readonly saved;
  private readonly ownVolumes;
  private readonly ownSnapshots;
  private readonly leases;
  private readonly nodes;

  constructor(
    context: readonly StoredObject[],
    manifest: Manifest,
    private readonly restore: string,
    private readonly newUid: () => string,
    moves: ReadonlyMap<string, string> = new Map(),
  ) {
    this.workloads = new HeldWorkloads(manifest.paths ?? [], moves);
    const volumes = objectsOf<PersistentVolume>(context, PERSISTENTVOLUMES);
    const contents = objectsOf<VolumeSnapshotContent>(context, VOLUMESNAPSHOTCONTENTS);
    const nameOf = ({ metadata }: KubeObject) => metadata.name ?? '';
    this.nodes = objectsOf<Node>(context, NODES);
    this.dataOf = claimClassifier(volumes);
    this.saved = new Map(manifest.volumes.map((one) => [`${one.namespace}/${one.claim}`, one]));
    this.ownVolumes = new Set(volumes.filter(({ spec }) => spec?.csi?.driver === SKEIN_DRIVER).map(nameOf));
    this.ownSnapshots = new Set(contents.filter(({ spec }) => spec.driver === SKEIN_DRIVER).map(nameOf));
    this.leases = new Set(volumes.map((one) => `kube-system/${writeLeaseName(nameOf(one))}`));
  }

  /** The same object if it stays as it is, and undefined if it is left out. */
  rewrite(stored: StoredObject): KubeObject | undefined {
    const { object } = stored;
    const { name = '', namespace } = object.metadata;
    const unless = (isGone: boolean) => (isGone ? undefined : object);
    if (OF_MACHINES.has(`${stored.group}/${stored.resource}`)) return undefined;
    if (isOf(stored, PODS)) {
      const pod = unscheduled(object as Pod);
      return pod && this.workloads.rewrite({ ...stored, object: pod });
    }
    if (isOf(stored, SERVICES)) return withScopeReopened(object as Service, this.nodes);
    if (isOf(stored, PERSISTENTVOLUMECLAIMS)) return this.claim(object as PersistentVolumeClaim);
    if (isOf(stored, PERSISTENTVOLUMES)) return unless(this.ownVolumes.has(name));
    if (isOf(stored, LEASES)) return unless(namespace === 'kube-node-lease' || this.leases.has(keyOf(object)));
    if (isOf(stored, VOLUMESNAPSHOTCONTENTS)) return unless(this.ownSnapshots.has(name));
    if (isOf(stored, VOLUMESNAPSHOTS))
      return unless(this.ownSnapshots.has((object as VolumeSnapshot).status?.boundVolumeSnapshotContentName ?? ''));
    return isOf(stored, BACKUPSCHEDULES) ? this.suspended(object as BackupSchedule) : this.workloads.rewrite(stored);
  }

  private claim(claim: PersistentVolumeClaim): PersistentVolumeClaim | undefined {
    const data = this.dataOf(claim);
    if (data === 'foreign' || data === 'lost') return claim;
    if (data === 'transient') return undefined;
    if (data === 'unbound' || data === 'restoring') {
      const { [ANNOTATION.selectedNode]: _, ...annotations } = claim.metadata.annotations ?? {};
      return { ...claim, metadata: { ...claim.metadata, annotations } };
    }
    // Volumes are named by the uid, and this machine may still have the old one.
    const [uid, { namespace = '', name = '' }] = [this.newUid(), claim.metadata];
    const volume = this.saved.get(keyOf(claim));
    if (volume) {
      const { snapshot, file, bytes, sha256 } = volume;
      const node = this.workloads.renamed(volume.node);
      this.claims.push({ namespace, name, uid, node, part: { snapshot, file, bytes, sha256 } });
    } else if (data === 'saved') this.missing.push(keyOf(claim));
    return unboundClaim(
      { ...claim, metadata: { ...claim.metadata, uid } },
      data === 'saved' ? this.restore : undefined,
    );
  }

  /** The old cluster may still be alive, and this one only a rehearsal. */
  private suspended({ status, ...schedule }: BackupSchedule): BackupSchedule {
    const { annotations: _, ...metadata } = schedule.metadata;
    if (!schedule.spec.suspend) this.schedules.push(metadata.name ?? '');
    return {
      ...schedule,
      metadata,
      spec: { ...schedule.spec, suspend: true },
      status: status?.repository ? { repository: status.repository } : {},
    };
  }
}

/** Controllers make their pods again. */
function unscheduled(pod: Pod): Pod | undefined {
  if (!pod.spec || controllerOf(pod) || !isPodActive(pod)) return undefined;
  const { nodeName: _, ...spec } = pod.spec;
  const { qosClass } = pod.status ?? {};
  return { ...pod, spec, status: { phase: 'Pending', ...(qosClass && { qosClass }) } };
}
