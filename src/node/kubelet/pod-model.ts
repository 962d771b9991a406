/** What the kubelet reads out of a pod's spec: kinds of containers, restart rules, ports. */
import { sameJson } from '../../base/same-json.js';
import type { Stored } from '../../api/object.js';
import type { Container as ContainerSpec, ContainerStatus, Pod, PodStatus } from '../../api/types/core-v1.js';
import type { Container, PodIdentity, Sandbox } from '../runtime/runtime.js';

export type ContainerKind = 'init' | 'sidecar' | 'app' | 'ephemeral';

export interface PodContainer {
  readonly spec: ContainerSpec;
  readonly kind: ContainerKind;
}

/** Everything the runtime shows of one pod. */
export interface Observed {
  readonly sandboxes: readonly Sandbox[];
  readonly containers: readonly Container[];
}

export function identityOf(pod: Stored<Pod>): PodIdentity {
  const { namespace, name, uid } = pod.metadata;
  return { namespace, name, uid };
}

/** Whether two statuses say the same: the API leaves out the probe times that conditions have as null. */
export function sameStatus(a: PodStatus | undefined, b: PodStatus | undefined): boolean {
  return sameJson(withoutProbeTimes(a), withoutProbeTimes(b));
}

const withoutProbeTimes = (status: PodStatus = {}) => ({
  ...status,
  conditions: status.conditions?.map((condition) => ({
    ...condition,
    lastProbeTime: condition.lastProbeTime ?? undefined,
  })),
});

/** Whether a version of a pod differs from another by its status at most. */
export function changesOnlyStatus(before: Pod, after: Pod): boolean {
  const wish = ({ metadata, spec }: Pod) => ({
    metadata: { ...metadata, resourceVersion: undefined, managedFields: undefined },
    spec,
  });
  return sameJson(wish(before), wish(after));
}

/** `name_namespace(uid)`, as the kubelet writes pods in its messages. */
export function podText(pod: PodIdentity): string {
  return `${pod.name}_${pod.namespace}(${pod.uid})`;
}

/** An init container with `restartPolicy: Always` (KEP-753). */
export const isSidecar = (spec: ContainerSpec) => spec.restartPolicy === 'Always';

/** Init containers and sidecars in their order, then app containers, then ephemeral ones. */
export function podContainers(pod: Pod): PodContainer[] {
  const { initContainers = [], containers, ephemeralContainers = [] } = pod.spec ?? { containers: [] };
  return [
    ...initContainers.map((spec) => ({ spec, kind: isSidecar(spec) ? ('sidecar' as const) : ('init' as const) })),
    ...containers.map((spec) => ({ spec, kind: 'app' as const })),
    ...ephemeralContainers.map((spec) => ({ spec: spec as ContainerSpec, kind: 'ephemeral' as const })),
  ];
}

/** The containers of one name, newest attempt first. */
export function instancesOf(observed: Observed, name: string): Container[] {
  return observed.containers
    .filter((container) => container.name === name)
    .sort((a, b) => b.attempt - a.attempt || b.createdAtMs - a.createdAtMs);
}

export function newestSandbox(observed: Observed): Sandbox | undefined {
  return [...observed.sandboxes].sort((a, b) => b.attempt - a.attempt || b.createdAtMs - a.createdAtMs)[0];
}

export function isTerminalPhase(phase: string | undefined): boolean {
  return phase === 'Failed' || phase === 'Succeeded';
}

/** Every container of a pod is looked up at each sync, and a pod may have thousands. */
const statusesByName = new WeakMap<readonly ContainerStatus[], ReadonlyMap<string, ContainerStatus>>();

function statusIn(list: readonly ContainerStatus[] | undefined, name: string): ContainerStatus | undefined {
  if (!list || list.length <= 16) return list?.find((status) => status.name === name);
  if (!statusesByName.has(list))
    statusesByName.set(list, new Map(list.toReversed().map((status) => [status.name, status])));
  return statusesByName.get(list)?.get(name);
}

export const statusOf = ({ status }: Pod, name: string): ContainerStatus | undefined =>
  statusIn(status?.containerStatuses, name) ??
  statusIn(status?.initContainerStatuses, name) ??
  statusIn(status?.ephemeralContainerStatuses, name);
