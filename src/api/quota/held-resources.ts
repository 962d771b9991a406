/**
 * What a pod holds while it is resized: the most of what it asks for, what its node has allocated, and what its
 * containers have.
 */
import type { DeepReadonly } from '../object.js';
import { parseQuantity } from '../quantity.js';
import type { Container, ContainerStatus, Pod, PodSpec, ResourceRequirements } from '../types/core-v1.js';

type List = Readonly<Record<string, string | number>> | undefined;
type Resources = DeepReadonly<ResourceRequirements> | undefined;
type Reported = DeepReadonly<Pick<ContainerStatus, 'resources' | 'allocatedResources'>> | undefined;

const RESIZABLE = ['cpu', 'memory'] as const;

/** `own` itself unless that changes it. */
function held(own: List, reported: readonly List[], ignoreOwn: boolean): List {
  let result = own;
  for (const name of RESIZABLE) {
    const amounts = reported.flatMap((list) => list?.[name] ?? []);
    const wanted = own?.[name];
    if (wanted === undefined || amounts.every((amount) => amount === wanted)) continue;
    const most = [...amounts, ...(ignoreOwn ? [] : [wanted])].reduce((a, b) =>
      parseQuantity(a).compare(parseQuantity(b)) < 0 ? b : a,
    );
    if (most !== wanted) result = { ...result, [name]: most };
  }
  return result;
}

function heldResources(own: Resources, reported: Reported, ignoreOwn: boolean): Resources {
  if (!own || !reported?.resources) return own;
  const requests = held(own.requests, [reported.resources.requests, reported.allocatedResources], ignoreOwn);
  const limits = held(own.limits, [reported.resources.limits], ignoreOwn);
  if (requests === own.requests && limits === own.limits) return own;
  return { ...own, ...(requests ? { requests } : {}), ...(limits ? { limits } : {}) };
}

/** The node will never grant what the spec asks for now. */
export const isResizeInfeasible = ({ metadata, status }: DeepReadonly<Pod>): boolean =>
  status?.conditions?.some(
    ({ type, reason, observedGeneration = metadata.generation }) =>
      type === 'PodResizePending' && reason === 'Infeasible' && observedGeneration === metadata.generation,
  ) ?? false;

/** The pod's own spec, as the same object, unless it holds something else. With `ignoreOwn` only the status counts. */
export function heldSpec({ spec, status }: DeepReadonly<Pod>, ignoreOwn = false): PodSpec | undefined {
  if (!spec || !status?.containerStatuses) return spec as PodSpec | undefined;
  const reported = new Map(
    [...status.containerStatuses, ...(status.initContainerStatuses ?? [])].map((one) => [one.name, one]),
  );
  let differs = false;
  const of = <T extends { readonly resources?: Resources }>(holder: T, found: Reported): T => {
    const resources = heldResources(holder.resources, found, ignoreOwn);
    differs ||= resources !== holder.resources;
    return resources === holder.resources ? holder : { ...holder, resources };
  };
  const all = (list: readonly DeepReadonly<Container>[] = []) => list.map((one) => of(one, reported.get(one.name)));
  const result = { ...of(spec, status), containers: all(spec.containers), initContainers: all(spec.initContainers) };
  return (differs ? result : spec) as PodSpec;
}
