/**
 * The parts of a pod's status about its resources, mounts and users, and which generation of the spec they are about.
 * Pure.
 */
import { rfc3339 } from '../../base/clock.js';
import { hasPodLevelResources } from '../../api/skein/node-features.js';
import { toQuantityMap } from '../../api/quota/amounts.js';
import { podLimits, podRequests } from '../../api/quota/pod-resources.js';
import type {
  Container as ContainerSpec,
  ContainerStatus,
  Pod,
  PodCondition,
  PodStatus,
} from '../../api/types/core-v1.js';
import type { Container, RuntimeFeatures } from '../runtime/runtime.js';
import { requirementsOf, type Granted } from './allocation.js';
import { instancesOf, isTerminalPhase, podContainers, statusOf, type Observed } from './pod-model.js';
import type { ResizeState } from './pod-state.js';
import type { Restarts } from './restart-rules.js';

export interface DetailInput {
  /** The pod with its allocated resources. */
  readonly pod: Pod;
  readonly observed: Observed;
  readonly nowMs: number;
  readonly features: RuntimeFeatures;
  readonly actuatedOf: (container: Container) => Granted | undefined;
  readonly resize: Pick<ResizeState, 'pending' | 'error'>;
  readonly isResizing: boolean;
  readonly restarts: Pick<Restarts, 'round' | 'restartingAll'>;
}

/** The kubelet's conditions that a pod has only at times. */
export const PASSING_CONDITIONS: ReadonlySet<string> = new Set([
  'PodResizePending',
  'PodResizeInProgress',
  'AllContainersRestarting',
]);

/** `own` identifies the conditions that this node writes. */
export function withDetails(
  status: PodStatus,
  input: DetailInput,
  own: (condition: PodCondition) => boolean,
): PodStatus {
  const { pod, observed } = input;
  // The status of an ended pod is kept when its containers are gone.
  if (isTerminalPhase(status.phase) && observed.containers.length === 0 && status === pod.status) return status;
  const specs = new Map(podContainers(pod).map(({ spec }) => [spec.name, spec]));
  const detailed: PodStatus = { ...status };
  for (const list of ['initContainerStatuses', 'containerStatuses', 'ephemeralContainerStatuses'] as const) {
    const statuses = status[list];
    if (statuses)
      detailed[list] = statuses.map((one) => ({ ...one, ...containerDetails(input, specs.get(one.name), one) }));
  }
  const { generation } = pod.metadata;
  const seen = generation ? { observedGeneration: generation } : {};
  const conditions = [...passingConditions(input, status), ...(status.conditions ?? [])];
  return {
    ...detailed,
    ...seen,
    ...(conditions.length > 0 ? { conditions: conditions.map((one) => (own(one) ? { ...one, ...seen } : one)) } : {}),
    ...(status.containerStatuses ? podResources(input) : {}),
  };
}

function podResources({ pod, isResizing, features }: DetailInput): PodStatus {
  if (!features.resize) return {};
  const requests = toQuantityMap(podRequests(pod.spec));
  const all = hasPodLevelResources(pod.spec)
    ? pod.spec?.resources
    : { requests, limits: toQuantityMap(podLimits(pod.spec)) };
  const resources = requirementsOf((isResizing ? pod.status?.resources : undefined) ?? all);
  return {
    ...(Object.keys(requests).length > 0 ? { allocatedResources: requests } : {}),
    ...(Object.keys(resources).length > 0 ? { resources } : {}),
  };
}

function containerDetails(
  input: DetailInput,
  spec: ContainerSpec | undefined,
  status: ContainerStatus,
): Partial<ContainerStatus> {
  if (!spec) return {};
  const { pod, observed, features } = input;
  const [newest] = instancesOf(observed, spec.name);
  const allocated = requirementsOf(spec.resources);
  const actuated = newest?.state === 'running' ? input.actuatedOf(newest)?.container : undefined;
  const before = statusOf(pod, spec.name);
  const linux = newest?.user && {
    uid: newest.user.uid,
    gid: newest.user.gid,
    ...(newest.user.additionalGids.length > 0 ? { supplementalGroups: [...newest.user.additionalGids] } : {}),
  };
  // Docker's is known only to the agent that started the container.
  const user = linux ? { linux } : before?.containerID === status.containerID ? before?.user : undefined;
  const volumeMounts = (spec.volumeMounts ?? []).map(
    ({ name, mountPath, readOnly, recursiveReadOnly = 'Disabled' }) => {
      const mode =
        recursiveReadOnly !== 'Disabled' && features.recursiveReadOnly ? ('Enabled' as const) : ('Disabled' as const);
      return { name, mountPath, ...(readOnly ? { readOnly, recursiveReadOnly: mode } : {}) };
    },
  );
  return {
    // Without `resources`, the API refuses to resize the pod.
    ...(features.resize ? { resources: actuated ?? allocated } : {}),
    ...(allocated.requests ? { allocatedResources: allocated.requests } : {}),
    ...(user ? { user } : {}),
    ...(volumeMounts.length > 0 ? { volumeMounts } : {}),
  };
}

function passingConditions(
  { pod, nowMs, resize, isResizing, restarts }: DetailInput,
  { phase }: PodStatus,
): PodCondition[] {
  const condition = (type: string, truth: boolean, rest: Partial<PodCondition> = {}): PodCondition => {
    const status = truth ? 'True' : 'False';
    const before = pod.status?.conditions?.find((one) => one.type === type && one.status === status);
    return { type, status, lastTransitionTime: before?.lastTransitionTime ?? rfc3339(nowMs), ...rest };
  };
  const failure = resize.error && { reason: 'Error', message: resize.error.message };
  const isRestarting = restarts.restartingAll && !isTerminalPhase(phase);
  const why = { reason: 'RestartAllContainersStarted', message: 'container exited with restart policy rule' };
  return [
    ...(resize.pending ? [condition('PodResizePending', true, resize.pending)] : []),
    ...(isResizing ? [condition('PodResizeInProgress', true, failure)] : []),
    ...(restarts.round > 0 ? [condition('AllContainersRestarting', isRestarting, isRestarting ? why : {})] : []),
  ];
}
