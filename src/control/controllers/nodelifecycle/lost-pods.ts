/** What a pod's controller and volumes allow when its node is lost, and the pod may still be running there. */
import { isPoweredOff } from '../../../api/cloud-nodes.js';
import { isUpstreamKubelet } from '../../../api/skein/node-kinds.js';
import { controllerOf, type KubeObject, type Stored } from '../../../api/object.js';
import { mayRunOn } from '../../../api/placement/node-rules.js';
import { isReady } from '../../../api/readiness.js';
import {
  JOBS,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  REPLICASETS,
  REPLICATION_CONTROLLERS,
  STATEFULSETS,
  type ResourceRef,
} from '../../../api/resource.js';
import { hasWriteLease } from '../../../api/storage/attachments.js';
import { isSharedOverNfs } from '../../../api/storage/claims.js';
import type { ReplicaSet } from '../../../api/types/apps-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import { remainingMs } from '../../../base/clock.js';
import type { SharedDeps } from '../deps.js';
import { BY_CONTROLLER } from '../informer-set.js';
import { isPodActive, isPodTerminated } from '../pod-state.js';
import { wouldBeReplaced } from '../presumed-lost.js';
import { isBeingReplaced, markedMs } from '../replicaset/replacement.js';

/** The resources whose informers {@link LostPods} reads. */
export const LOST_POD_INPUTS = [
  PODS,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  JOBS,
  REPLICASETS,
  REPLICATION_CONTROLLERS,
  STATEFULSETS,
];

/** A pod is kept this long however soon its replacement is ready, which is time for a machine to reconnect. */
const MIN_OVERLAP_MS = 5_000;
/** The replacement may be waiting for something that the pod holds. Kubernetes evicts after the same time. */
const MAX_OVERLAP_MS = 300_000;
const PARTITION_POLICY = 'skein.dev/partition';

export class LostPods {
  constructor(
    private readonly deps: Pick<SharedDeps, 'informers' | 'clock'>,
    private readonly maxDelayMs = Infinity,
  ) {}

  /** Why the pod stays with its node. `isGuess`: it is a Job's pod, and there is no majority. */
  reasonToStay(pod: Stored<Pod>, node: Node, isGuess: boolean): string | undefined {
    const { informers } = this.deps;
    if (!controllerOf(pod)) return 'no controller would replace this pod';
    if (isGuess && !wouldBeReplaced(pod, informers.of(JOBS))) {
      return 'its Job would not retry it, and there is no majority';
    }
    if (this.couldRunTwice(pod, node)) {
      return 'this pod must not run twice, and the node is neither removed nor tainted node.kubernetes.io/out-of-service';
    }
    const fits = mayRunOn(pod);
    const nodes = informers.of(NODES).list();
    return nodes.some((other) => other !== node && isReady(other) && fits(other))
      ? undefined
      : 'no other node may run this pod';
  }

  /** Whether the pod has a name or a claim that only one pod may have, and nothing shows that it has stopped. */
  couldRunTwice(pod: Stored<Pod>, node: Node): boolean {
    if (isPodTerminated(pod) || this.isFenced(pod, node)) return false;
    if (this.claimsOf(pod).some((claim) => isForOnePod(claim) && !claim.metadata.deletionTimestamp)) return true;
    const set = this.ownerOf(pod, STATEFULSETS);
    if (!set || set.metadata.deletionTimestamp) return false;
    // That policy lets each side of a partition run the pod.
    return (
      (pod.metadata.annotations?.[PARTITION_POLICY] ?? set.metadata.annotations?.[PARTITION_POLICY]) !== 'replicate'
    );
  }

  /** Whether the pod has stopped by the time that its successor can start. */
  isFenced(pod: Stored<Pod>, node: Node): boolean {
    if (isPoweredOff(node)) return true;
    if (isUpstreamKubelet(node.metadata.labels ?? {})) return false;
    // The Lease of a shared volume fences its server, not its pods. The writers of a block device cannot be identified.
    return this.volumesOf(pod).some(
      (volume) => hasWriteLease(volume) && !isSharedOverNfs(volume) && volume.spec?.volumeMode !== 'Block',
    );
  }

  /** Whether the pod's eviction waits for its ReplicaSet to have a ready replacement. */
  awaitsReplacement(pod: Stored<Pod>): boolean {
    const set =
      this.ownerOf(pod, REPLICASETS) ??
      this.ownerOf(pod, REPLICATION_CONTROLLERS as ResourceRef as ResourceRef<ReplicaSet>);
    if (!set || set.metadata.deletionTimestamp || this.blocksReplacement(pod)) return false;
    if (!isBeingReplaced(pod)) return true;
    const isWithin = (ms: number) => remainingMs(markedMs(pod), ms, this.deps.clock.nowMs()) > 0;
    if (isWithin(Math.min(MIN_OVERLAP_MS, this.maxDelayMs))) return true;
    // A quota may have no room for both pods.
    if (set.status?.conditions?.some(({ reason }) => reason === 'FailedCreate')) return false;
    return isWithin(MAX_OVERLAP_MS) && !this.isComplete(set);
  }

  /** The status is quick to read, but it may still count marked pods. */
  private isComplete({ metadata, spec, status }: Stored<ReplicaSet>): boolean {
    const replicas = spec?.replicas ?? 1;
    if ((status?.readyReplicas ?? 0) < replicas) return false;
    const pods = this.deps.informers.of(PODS).byIndex(BY_CONTROLLER, metadata.uid);
    return pods.filter((pod) => isPodActive(pod) && isReady(pod) && !isBeingReplaced(pod)).length >= replicas;
  }

  /** Whether the pod holds a volume, a device or a place in its zone that a pod on another node would need. */
  private blocksReplacement(pod: Stored<Pod>): boolean {
    const { affinity, topologySpreadConstraints = [], resourceClaims = [] } = pod.spec ?? {};
    const rules = [
      ...(affinity?.podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution ?? []),
      ...topologySpreadConstraints.filter(({ whenUnsatisfiable }) => whenUnsatisfiable === 'DoNotSchedule'),
    ];
    return (
      rules.some(({ topologyKey }) => topologyKey !== 'kubernetes.io/hostname') ||
      resourceClaims.length > 0 ||
      this.claimsOf(pod).some(isForOnePod) ||
      this.volumesOf(pod).some((volume) => hasWriteLease(volume) && !isSharedOverNfs(volume))
    );
  }

  private ownerOf<T extends KubeObject>(pod: Stored<Pod>, resource: ResourceRef<T>): Stored<T> | undefined {
    const reference = controllerOf(pod);
    if (reference?.kind !== resource.kind) return undefined;
    const owner = this.deps.informers.of<T>(resource).get(pod.metadata.namespace, reference.name);
    return owner?.metadata.uid === reference.uid ? owner : undefined;
  }

  /** The claims that the pod's successor would use too, which those of ephemeral volumes are not. */
  private claimsOf({ metadata, spec }: Stored<Pod>): PersistentVolumeClaim[] {
    const claims = this.deps.informers.of(PERSISTENTVOLUMECLAIMS);
    return (spec?.volumes ?? []).flatMap(
      ({ persistentVolumeClaim }) => claims.get(metadata.namespace, persistentVolumeClaim?.claimName ?? '') ?? [],
    );
  }

  private volumesOf(pod: Stored<Pod>): PersistentVolume[] {
    const volumes = this.deps.informers.of(PERSISTENTVOLUMES);
    return this.claimsOf(pod).flatMap(({ spec }) => volumes.get('', spec?.volumeName ?? '') ?? []);
  }
}

const isForOnePod = ({ spec }: PersistentVolumeClaim): boolean =>
  spec?.accessModes?.includes('ReadWriteOncePod') === true;
