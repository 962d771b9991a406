/**
 * The resources that this node has granted a pod. They differ from its spec while a resize is pending, and the kubelet
 * works with them alone: containers start with them, and other pods are admitted beside them. Pure.
 */
import { sameJson } from '../../base/same-json.js';
import type { Stored } from '../../api/object.js';
import { hasPodLevelResources } from '../../api/skein/node-features.js';
import type { Container as ContainerSpec, Pod, ResourceRequirements } from '../../api/types/core-v1.js';
import { statusOf } from './pod-model.js';

export type Requirements = Pick<ResourceRequirements, 'requests' | 'limits'>;

export interface Allocation {
  readonly pod?: Requirements | undefined;
  /** Init containers, then the others, in the order of the spec. */
  readonly containers: readonly Requirements[];
}

/** What one container runs with. */
export interface Granted {
  readonly container: Requirements;
  readonly pod?: Requirements | undefined;
}

const isEmpty = (list: object | undefined) => Object.keys(list ?? {}).length === 0;

export const requirementsOf = ({ requests, limits }: ResourceRequirements = {}): Requirements => ({
  ...(requests && !isEmpty(requests) ? { requests } : {}),
  ...(limits && !isEmpty(limits) ? { limits } : {}),
});

export const resizableContainers = ({ spec }: Pod): ContainerSpec[] => [
  ...(spec?.initContainers ?? []),
  ...(spec?.containers ?? []),
];

const podLevelOf = ({ spec }: Pod) => (hasPodLevelResources(spec) ? { pod: requirementsOf(spec?.resources) } : {});

export const grantedTo = (pod: Pod, spec: ContainerSpec): Granted => ({
  container: requirementsOf(spec.resources),
  ...podLevelOf(pod),
});

export const desiredAllocation = (pod: Pod): Allocation => ({
  ...podLevelOf(pod),
  containers: resizableContainers(pod).map(({ resources }) => requirementsOf(resources)),
});

/** The allocation that this node last reported, or the spec where it has reported nothing. */
export function reportedAllocation(pod: Pod): Allocation {
  const reported = hasPodLevelResources(pod.spec) && pod.status?.resources;
  return {
    ...(reported ? { pod: requirementsOf(reported) } : podLevelOf(pod)),
    containers: resizableContainers(pod).map(({ name, resources }) =>
      requirementsOf(statusOf(pod, name)?.resources ?? resources),
    ),
  };
}

export function withAllocation(pod: Stored<Pod>, allocation: Allocation): Stored<Pod> {
  if (!pod.spec || sameJson(desiredAllocation(pod), allocation)) return pod;
  const { initContainers, containers, resources: _desired, ...rest } = pod.spec;
  const granted = (first: number) => (container: ContainerSpec, index: number) => {
    const requirements = allocation.containers[first + index];
    const claims = container.resources?.claims;
    return requirements ? { ...container, resources: { ...requirements, ...(claims ? { claims } : {}) } } : container;
  };
  const spec = {
    ...rest,
    ...(initContainers ? { initContainers: initContainers.map(granted(0)) } : {}),
    containers: containers.map(granted(initContainers?.length ?? 0)),
    ...(allocation.pod ? { resources: allocation.pod } : {}),
  };
  return { ...pod, spec };
}
