/** Which workloads and pods may be moved, and why the others may not. Pure. */
import { controllerOf, type KubeObject, type Stored } from '../../api/object.js';
import { MOVE_ATTEMPTED, moveOf, REBALANCE } from '../../api/skein/rebalancing.js';
import type { Deployment, ReplicaSet } from '../../api/types/apps-v1.js';
import type { Namespace, Pod, PodSpec, Volume } from '../../api/types/core-v1.js';
import { remainingMs } from '../../base/clock.js';
import { limitsOf, size, wished } from '../../control/controllers/deployment/limits.js';
import { isComplete } from '../../control/controllers/deployment/status.js';
import { availableInMs, isPodActive, isPodTerminating } from '../../control/controllers/pod-state.js';
import { SCHEDULER_NAME } from '../../control/scheduler/reporter.js';
import { SETTLE_MS } from './nodes.js';

/** How long a workload is left alone after a failed move, and a pod after it was moved, in milliseconds. */
export const REST_MS = 60 * 60_000;
/** A move would hold up all others for too long if its pod had to be ready for longer than this. */
const MAX_MIN_READY_SECONDS = 300;
const SAFE_TO_EVICT = 'cluster-autoscaler.kubernetes.io/safe-to-evict';

/** One ReplicaSet of a Deployment. */
export interface Workload {
  readonly namespace: Namespace | undefined;
  readonly deployment: Stored<Deployment>;
  readonly replicaSet: Stored<ReplicaSet>;
  /** The pods that are neither finished nor being deleted. */
  readonly pods: readonly Stored<Pod>[];
  readonly hasTerminating: boolean;
}

export interface WorkloadObjects {
  readonly namespaces: readonly Namespace[];
  readonly deployments: readonly Stored<Deployment>[];
  readonly replicaSets: readonly Stored<ReplicaSet>[];
  readonly pods: readonly Stored<Pod>[];
}

/** Returns the workloads with more than one pod. */
export function workloadsOf(objects: WorkloadObjects): Workload[] {
  const namespaces = new Map(objects.namespaces.map((one) => [one.metadata.name, one]));
  const deployments = new Map(objects.deployments.map((one) => [one.metadata.uid, one]));
  const podsOf = Map.groupBy(objects.pods, (pod) => controllerOf(pod)?.uid);
  return objects.replicaSets.flatMap((replicaSet) => {
    const { uid, namespace } = replicaSet.metadata;
    const owner = controllerOf(replicaSet);
    const deployment = owner && deployments.get(owner.uid);
    // An owner reference is only a claim, and holds only within one namespace.
    const all = (podsOf.get(uid) ?? []).filter(({ metadata }) => metadata.namespace === namespace);
    if (!deployment || deployment.metadata.namespace !== namespace || all.length < 2) return [];
    const pods = all.filter(isPodActive);
    const hasTerminating = all.some(isPodTerminating);
    return [{ namespace: namespaces.get(namespace), deployment, replicaSet, pods, hasTerminating }];
  });
}

const isExempt = (object: KubeObject | undefined) => object?.metadata.annotations?.[REBALANCE] === 'false';

/** Returns what in the Deployment forbids a move, whether one is planned or under way. */
export function objectionTo({ namespace, deployment, replicaSet }: Workload): string | undefined {
  if (isExempt(namespace) || isExempt(deployment)) return `it is exempt by the annotation ${REBALANCE}`;
  if (deployment.spec?.strategy?.type === 'Recreate') return 'its strategy is Recreate';
  if (limitsOf(deployment).maxSurge === 0) return 'its maxSurge is 0';
  if ((deployment.spec?.minReadySeconds ?? 0) > MAX_MIN_READY_SECONDS)
    return `its minReadySeconds is more than ${MAX_MIN_READY_SECONDS}`;
  if (deployment.spec?.paused) return 'its rollout is paused';
  if ([namespace, deployment, replicaSet].some((one) => one?.metadata.deletionTimestamp)) return 'it is being deleted';
  if (size(replicaSet) !== wished(deployment) || !isComplete(deployment, deployment.status ?? {}))
    return 'it is rolling out, scaling, or not fully available';
  return undefined;
}

/** Returns why no move of this workload may begin now. */
export function obstacleTo(workload: Workload, nowMs: number): string | undefined {
  const { replicaSet, pods, hasTerminating } = workload;
  const template = replicaSet.spec?.template?.spec;
  if (template?.nodeName || template?.schedulingGates?.length) return 'its template names a node or a scheduling gate';
  const objection = tieOf(template) ?? objectionTo(workload);
  if (objection !== undefined) return objection;
  const minReadySeconds = replicaSet.spec?.minReadySeconds ?? 0;
  if (
    hasTerminating ||
    pods.length !== size(replicaSet) ||
    pods.some((pod) => availableInMs(pod, minReadySeconds, nowMs) !== 0)
  )
    return 'some of its pods are starting or stopping';
  const failed = pods.some(({ metadata }) => isRecent(metadata.annotations?.[MOVE_ATTEMPTED], nowMs));
  return failed ? 'a move failed less than an hour ago' : undefined;
}

/** Returns why this pod must stay where it is, although its workload may move. */
export function reasonToStay(pod: Pod, nowMs: number): string | undefined {
  const { metadata, spec } = pod;
  if (isExempt(pod)) return `its pods are exempt by the annotation ${REBALANCE}`;
  if (metadata.annotations?.[SAFE_TO_EVICT] === 'false')
    return `its pods are exempt by the annotation ${SAFE_TO_EVICT}`;
  if (spec?.ephemeralContainers?.length) return 'its pods are being debugged';
  if (moveOf(pod) && isRecent(metadata.creationTimestamp, nowMs)) return 'its pods were moved less than an hour ago';
  if (availableInMs(pod, SETTLE_MS / 1000, nowMs) !== 0) return 'its pods have been ready for less than five minutes';
  return tieOf(spec);
}

function isRecent(time: string | undefined, nowMs: number): boolean {
  return remainingMs(Date.parse(time ?? '') || 0, REST_MS, nowMs) > 0;
}

/** Returns what ties such pods to their node, or keeps the scheduler's answer from holding for them. */
export function tieOf(spec: PodSpec | undefined): string | undefined {
  if (!spec) return undefined;
  const containers = [...(spec.initContainers ?? []), ...spec.containers];
  const volume = spec.volumes?.find((one) => !holdsNoData(one));
  if (volume) return `its volume ${volume.name} may hold data`;
  if (spec.hostNetwork || containers.some(({ ports }) => ports?.some(({ hostPort }) => hostPort)))
    return 'its pods use host ports';
  const resources = containers.flatMap((one) => Object.keys({ ...one.resources?.requests, ...one.resources?.limits }));
  if (spec.resourceClaims?.length || resources.some((name) => name.includes('/'))) return 'its pods use devices';
  return (spec.schedulerName ?? SCHEDULER_NAME) === SCHEDULER_NAME ? undefined : 'another scheduler places its pods';
}

const holdsNoData = ({ configMap, secret, projected, downwardAPI, image, emptyDir }: Volume): boolean =>
  (configMap ?? secret ?? projected ?? downwardAPI ?? image) !== undefined || emptyDir?.medium === 'Memory';
