/**
 * Keeps {@link ProxyState} up to date from informers. Only what changed is computed anew: a Service port whose chains stay
 * the same stays the same object, which is how the proxier tells cheaply what to rewrite.
 */
import { isDeepStrictEqual } from 'node:util';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { Pod, Service } from '../../api/types/core-v1.js';
import { keyOf } from '../../api/object.js';
import type { Lister } from '../../client/informer.js';
import type { Problem } from '../../client/problem-reporter.js';
import type { IpFamily } from '../../base/ip-address.js';
import { NO_RESERVATIONS, portName, settleClaims, type Reservations } from './claims.js';
import {
  atOwnAddress,
  healthCheckOf,
  hostPorts,
  servicePorts,
  type HealthCheck,
  type HostPortState,
  type MappedAddress,
  type ProxyState,
  type ServicePortState,
} from './model.js';

export const SERVICE_NAME_LABEL = 'kubernetes.io/service-name';
/** The index of EndpointSlices that the tracker asks for. */
export const BY_SERVICE = 'service';

/** `namespace/name` of the Service that a slice belongs to. */
export function serviceKeyOf(slice: EndpointSlice): string | undefined {
  const name = slice.metadata.labels?.[SERVICE_NAME_LABEL];
  return name === undefined ? undefined : `${slice.metadata.namespace}/${name}`;
}

export interface TrackerSources {
  readonly services: Lister<Service>;
  readonly slices: Lister<EndpointSlice>;
  readonly pods: Lister<Pod>;
  /** This node's; mark all when it changes. */
  readonly zone?: () => string | undefined;
}

interface Tracked {
  readonly service: Service;
  /** Sorts older Services first. */
  readonly age: string;
  readonly ports: readonly ServicePortState[];
  readonly healthCheck: HealthCheck | undefined;
  /** The first value that was left out. */
  readonly problem: string | undefined;
}

export interface TrackedState extends Required<ProxyState> {
  readonly problems: readonly Problem[];
}

export class StateTracker {
  private readonly tracked = new Map<string, Tracked>();
  private readonly dirty = new Set<string>();

  constructor(
    private readonly sources: TrackerSources,
    private readonly nodeName: string,
    private readonly family: IpFamily = 'IPv4',
    /** Where this machine is; mark all when it changes. */
    private readonly place?: MappedAddress,
  ) {}

  /** Bounded by the number of Services. */
  mark(serviceKey: string): void {
    this.dirty.add(serviceKey);
  }

  markAll(): void {
    for (const service of this.sources.services.list()) this.dirty.add(keyOf(service));
    for (const key of this.tracked.keys()) this.dirty.add(key);
  }

  build(reserved: Reservations = NO_RESERVATIONS): TrackedState {
    for (const key of this.dirty) this.recompute(key);
    this.dirty.clear();
    const all = [...this.tracked.values()].sort((a, b) => (a.age < b.age ? -1 : 1));
    const problems: Problem[] = all.flatMap(({ service, problem }) =>
      problem === undefined ? [] : [{ object: service, reason: 'InvalidService', message: problem }],
    );
    const ofPods = this.hostPorts(reserved, problems);
    const services = settleClaims(
      all.flatMap(({ ports }) => ports),
      ofPods,
      reserved,
      (key, message) => {
        const object = this.tracked.get(key)?.service;
        if (object) problems.push({ object, reason: 'AddressConflict', message });
      },
    );
    return { services, hostPorts: ofPods, healthChecks: all.flatMap(({ healthCheck }) => healthCheck ?? []), problems };
  }

  private hostPorts({ machinePorts }: Reservations, problems: Problem[]): HostPortState[] {
    const pods = this.sources.pods.list().filter((pod) => pod.spec?.nodeName === this.nodeName);
    const ports = pods.flatMap((pod) => {
      const report = (message: string) => void problems.push({ object: pod, reason: 'InvalidHostPort', message });
      return hostPorts(pod, this.family, report).filter(({ hostPort, protocol }) => {
        const name = portName(hostPort, protocol);
        if (machinePorts.has(name)) report(`the host port ${name} is not served: the port is reserved on nodes`);
        return !machinePorts.has(name);
      });
    });
    return ports.sort((a, b) => a.hostPort - b.hostPort || (a.pod < b.pod ? -1 : 1));
  }

  private recompute(key: string): void {
    const slash = key.indexOf('/');
    const service = this.sources.services.get(key.slice(0, slash), key.slice(slash + 1));
    if (!service) {
      this.tracked.delete(key);
      return;
    }
    const { place, nodeName, family } = this;
    const before = this.tracked.get(key)?.ports ?? [];
    const slices = this.sources.slices.byIndex(BY_SERVICE, key);
    let problem: string | undefined;
    const report = (message: string) => void (problem ??= message);
    const ports = servicePorts(service, slices, nodeName, family, report, this.sources.zone?.()).map((made, i) => {
      const port = place === undefined ? made : atOwnAddress(made, place);
      const old = before[i];
      return old && isDeepStrictEqual(old, port) ? old : port;
    });
    const healthCheck = ports.length > 0 ? healthCheckOf(service, slices, nodeName, family) : undefined;
    const age = `${service.metadata.creationTimestamp ?? ''} ${key}`;
    this.tracked.set(key, { service, age, ports, healthCheck, problem });
  }
}
