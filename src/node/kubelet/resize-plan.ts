/**
 * Decides about in-place resizes (KEP-1287): whether the node grants one, and what must be done to the running
 * containers. Pure.
 */
import { sameJson } from '../../base/same-json.js';
import { parseQuantity } from '../../api/quantity.js';
import type { Container as ContainerSpec, Pod } from '../../api/types/core-v1.js';
import type { CgroupLimits, Container } from '../runtime/runtime.js';
import { requestOf } from './admission.js';
import { grantedTo, resizableContainers, type Granted } from './allocation.js';
import { containerLimits, needsPodCgroup } from './container-resources.js';

export interface Refusal {
  /** `Deferred` may fit later. */
  readonly reason: 'Deferred' | 'Infeasible';
  readonly message: string;
}

export interface ResizeRequest {
  readonly allocated: Pod;
  readonly desired: Pod;
  /** The other pods that hold resources of the node. */
  readonly others: readonly Pod[];
  readonly allocatable: Readonly<Record<string, string | number>>;
  /** The pod has a sandbox that is in no cgroup of the pod. */
  readonly lacksPodCgroup: boolean;
}

const RESIZABLE = ['cpu', 'memory'] as const;

/** Undefined when it is granted. A request that does not grow always fits. */
export function refuseResize({
  allocated,
  desired,
  others,
  allocatable,
  lacksPodCgroup,
}: ResizeRequest): Refusal | undefined {
  if (lacksPodCgroup && needsPodCgroup(desired)) {
    return {
      reason: 'Infeasible',
      message: 'Pod-level resources cannot be added to a running pod with several containers',
    };
  }
  let deferred: Refusal | undefined;
  for (const name of RESIZABLE) {
    const [requested, available] = [requestOf(desired, name), allocatable[name]];
    if (available === undefined || requested <= requestOf(allocated, name)) continue;
    const capacity = name === 'cpu' ? parseQuantity(available).milliValue : parseQuantity(available).value;
    if (requested > capacity) {
      const message = `Node didn't have enough capacity: ${name}, requested: ${requested}, capacity: ${capacity}`;
      return { reason: 'Infeasible', message };
    }
    const used = others.reduce((sum, other) => sum + requestOf(other, name), 0);
    const message = `Node didn't have enough resource: ${name}, requested: ${requested}, used: ${used}, capacity: ${capacity}`;
    if (requested + used > capacity) deferred ??= { reason: 'Deferred', message };
  }
  return deferred;
}

export interface ContainerResize {
  readonly container: Container;
  readonly granted: Granted;
  readonly limits: CgroupLimits;
  readonly before: CgroupLimits;
  /** Whether the container's `resizePolicy` requires a restart. */
  readonly restarts: boolean;
}

const figuresOf = ({ container, pod }: Granted, name: string) => [
  container.requests?.[name],
  container.limits?.[name] ?? pod?.limits?.[name],
];

const needsRestart = ({ resizePolicy = [] }: ContainerSpec, before: Granted, after: Granted): boolean =>
  resizePolicy.some(
    ({ resourceName, restartPolicy }) =>
      restartPolicy === 'RestartContainer' &&
      !sameJson(figuresOf(before, resourceName), figuresOf(after, resourceName)),
  );

/**
 * The running containers that do not have what is allocated to them. `actuatedOf` is undefined where that is not known.
 */
export function containerResizes(
  pod: Pod,
  containers: readonly Container[],
  actuatedOf: (container: Container) => Granted | undefined,
): ContainerResize[] {
  const specs = new Map(resizableContainers(pod).map((spec) => [spec.name, spec]));
  return containers.flatMap((container) => {
    const spec = specs.get(container.name);
    const actuated = container.state === 'running' ? actuatedOf(container) : undefined;
    if (!spec || !actuated) return [];
    const granted = grantedTo(pod, spec);
    if (sameJson(granted, actuated)) return [];
    const [limits, before] = [containerLimits(pod, granted), containerLimits(pod, actuated)];
    return [{ container, granted, limits, before, restarts: needsRestart(spec, actuated, granted) }];
  });
}

/** Limits that leave room for containers under either. 0 is no limit. */
export function widerLimits(a: CgroupLimits, b: CgroupLimits): CgroupLimits {
  const wider = (one: number, other: number) => (one === 0 || other === 0 ? 0 : Math.max(one, other));
  return {
    ...b,
    cpuQuotaUs: wider(a.cpuQuotaUs, b.cpuQuotaUs),
    memoryLimitBytes: wider(a.memoryLimitBytes, b.memoryLimitBytes),
  };
}
