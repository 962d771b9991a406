/**
 * What people run, for `skein ls` and the dashboard: each Compose project, and each workload outside of one. Pure.
 */
import { compareText } from '../../base/text-order.js';
import { PROJECT_ANNOTATION, PROJECT_LABEL, SERVICE_LABEL } from '../skein/compose-labels.js';
import { controllerOf, type Stored } from '../object.js';
import type { Node, Pod, Service } from '../types/core-v1.js';
import type { Ingress } from '../types/networking-v1.js';
import { addressFinder, hostPortsOf, isLink } from './addresses.js';
import type { GatewaySources } from './gateway-routes.js';
import { imagesOf, templateOf, workloadState, type Tone, type WorkloadObject } from './workload-state.js';
import { isInService } from '../skein/scheduled-jobs.js';

export interface Runnable {
  readonly kind: WorkloadObject['kind'] | 'Compose';
  readonly namespace: string;
  readonly name: string;
  readonly state: string;
  readonly tone: Tone;
  /** Pods. Those of Jobs do not count, because they are meant to end. */
  readonly ready: number;
  readonly wanted: number;
  /** URLs, then `HOST:PORT`. */
  readonly addresses: readonly string[];
}

export interface Component extends Runnable {
  /** The Compose service; outside of a project, the workload's name. */
  readonly service: string;
  readonly images: readonly string[];
}

export interface Application extends Runnable {
  /** The value of the label that the objects of a Compose project carry. */
  readonly project: string | undefined;
  readonly components: readonly Component[];
}

export interface ApplicationSources extends GatewaySources {
  readonly workloads: readonly Stored<WorkloadObject>[];
  readonly services: readonly Service[];
  readonly ingresses: readonly Ingress[];
  readonly nodes: readonly Node[];
  /** Needed only if a workload {@link hasHostPorts}. */
  readonly pods?: readonly Pod[] | undefined;
}

const WORST_FIRST: readonly Tone[] = ['bad', 'busy', 'good', 'idle'];
const MAX_ADDRESSES = 100;

const projectOf = ({ metadata }: WorkloadObject) => metadata.labels?.[PROJECT_LABEL];
const listed = (addresses: readonly string[]) =>
  [...new Set(addresses)].sort((a, b) => Number(isLink(b)) - Number(isLink(a))).slice(0, MAX_ADDRESSES);

/** On the machine's network, a pod gets a host port for each port that it declares. */
export function hasHostPorts(workload: WorkloadObject): boolean {
  const { containers = [], initContainers = [], hostNetwork } = templateOf(workload)?.spec ?? {};
  return [...containers, ...initContainers].some(({ ports }) => ports?.some(({ hostPort }) => hostNetwork || hostPort));
}

/** Gives the host ports of a workload's pods, which carry the labels of its template. */
function hostPortFinder(pods: readonly Pod[]): (workload: WorkloadObject) => string[] {
  const open = pods.map((pod) => ({ pod, addresses: hostPortsOf(pod) })).filter((one) => one.addresses.length > 0);
  const byNamespace = Map.groupBy(open, ({ pod }) => pod.metadata.namespace);
  return (workload) => {
    const labels = Object.entries(templateOf(workload)?.metadata?.labels ?? {});
    if (labels.length === 0 || !hasHostPorts(workload)) return [];
    return (byNamespace.get(workload.metadata.namespace) ?? [])
      .filter(({ pod }) => labels.every(([key, value]) => pod.metadata.labels?.[key] === value))
      .flatMap(({ addresses }) => addresses)
      .sort(compareText);
  };
}

function componentReader(sources: ApplicationSources): (workload: Stored<WorkloadObject>) => Component {
  const { services, ingresses, nodes, pods = [] } = sources;
  const addressesOf = addressFinder(ingresses, nodes, sources);
  const ofPods = hostPortFinder(pods);
  const exposed = services
    .map((service) => ({
      namespace: service.metadata.namespace,
      selector: Object.entries(service.spec?.selector ?? {}),
      addresses: listed(addressesOf(service)),
    }))
    .filter(({ selector, addresses }) => selector.length > 0 && addresses.length > 0);
  const byNamespace = Map.groupBy(exposed, ({ namespace }) => namespace);
  return (workload) => {
    const { namespace, name, labels } = workload.metadata;
    const template = templateOf(workload);
    const { text: state, tone, ready, wanted } = workloadState(workload);
    const addresses = (byNamespace.get(namespace) ?? [])
      .filter(({ selector }) => selector.every(([key, value]) => template?.metadata?.labels?.[key] === value))
      .slice(0, MAX_ADDRESSES)
      .flatMap((one) => one.addresses);
    return {
      kind: workload.kind,
      namespace,
      name,
      service: labels?.[SERVICE_LABEL] ?? name,
      state,
      tone,
      ...(workload.kind === 'Job' || workload.kind === 'CronJob' ? { ready: 0, wanted: 0 } : { ready, wanted }),
      addresses: listed([...addresses, ...ofPods(workload)]),
      images: imagesOf(template),
    };
  };
}

/**
 * Sorted by namespace and name. A project is in the state of its worst service. A Job alone is no application, and a
 * run of a scheduled job is no service.
 */
export function applicationsOf(sources: ApplicationSources): Application[] {
  const componentOf = componentReader(sources);
  const groups = Map.groupBy(
    sources.workloads.filter((one) =>
      one.kind === 'Job' ? projectOf(one) !== undefined && controllerOf(one)?.kind !== 'CronJob' : !isInService(one),
    ),
    (one) => (projectOf(one) === undefined ? one : `${one.metadata.namespace}/${projectOf(one)}`),
  );
  return [...groups.values()]
    .flatMap((workloads): Application[] => {
      const components = workloads.map(componentOf).sort((a, b) => compareText(a.service, b.service));
      const [worst] = components.toSorted((a, b) => WORST_FIRST.indexOf(a.tone) - WORST_FIRST.indexOf(b.tone));
      const [first] = workloads;
      if (!first || !worst) return [];
      const project = projectOf(first);
      const application: Application = {
        kind: project === undefined ? first.kind : 'Compose',
        namespace: worst.namespace,
        name: project === undefined ? worst.name : (first.metadata.annotations?.[PROJECT_ANNOTATION] ?? project),
        project,
        state: worst.state,
        tone: worst.tone,
        ready: components.reduce((sum, { ready }) => sum + ready, 0),
        wanted: components.reduce((sum, { wanted }) => sum + wanted, 0),
        addresses: listed(components.flatMap(({ addresses }) => addresses)),
        components,
      };
      return [application];
    })
    .sort((a, b) => compareText(a.namespace, b.namespace) || compareText(a.name, b.name));
}

export const readyText = ({ ready, wanted }: Runnable): string => (ready + wanted === 0 ? '-' : `${ready}/${wanted}`);
