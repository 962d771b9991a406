/**
 * Keeps {@link ProxyState} up to date from informers. Only what changed is computed again: a Service port whose chains
 * stay the same stays the same object, which is how the proxier tells cheaply what to rewrite. Services and host ports
 * that do not fit in their namespace's budget, or are quarantined, are left out before anything is computed for them.
 */
import { isDeepStrictEqual } from 'node:util';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { Pod, Service } from '../../api/types/core-v1.js';
import { compareAge } from '../../api/skein/namespace-budget.js';
import { opensPorts } from '../../api/skein/port-scope.js';
import { keyOf, type KubeObject } from '../../api/object.js';
import { PODS, SERVICES } from '../../api/resource.js';
import type { Lister } from '../../client/informer.js';
import type { Problem } from '../../client/problem-reporter.js';
import {
  Admission,
  NONE_QUARANTINED,
  overBudget,
  QUARANTINED,
  type IsQuarantined,
  type ObjectSteps,
  type Refusal,
  type Suspect,
} from '../../client/shared-work.js';
import type { IpAddress, IpFamily } from '../../base/ip-address.js';
import { atOnce } from '../../base/steps.js';
import { NO_RESERVATIONS, portName, settleClaims, type Reservations } from './claims.js';
import { hostPortCost, PROXY_BUDGET, serviceCost } from './cost.js';
import {
  atOwnAddress,
  dimensionsOf,
  healthCheckOf,
  hostPorts,
  servicePorts,
  withinScope,
  withOwnApi,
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
  /** This node's zone; mark all when it changes. */
  readonly zone?: () => string | undefined;
  /** Whether an address is on this node; mark all when that changes. */
  readonly isOwn?: (ip: IpAddress) => boolean;
  /** How the scope of published ports names this node; mark all when that changes. Without it, none has a scope. */
  readonly entry?: (() => string) | undefined;
}

interface Served {
  readonly ports: readonly ServicePortState[];
  readonly healthCheck: HealthCheck | undefined;
  /** The first value that was left out. */
  readonly problem: string | undefined;
}

interface Tracked {
  readonly service: Service;
  /** Undefined since the Service or its slices changed. */
  cost: number | undefined;
  /** Undefined while the Service is left out. */
  served: Served | undefined;
}

export interface TrackedState extends Required<Omit<ProxyState, 'podRange'>> {
  readonly problems: readonly Problem[];
  readonly suspect: Suspect | undefined;
}

/** What one pass over the objects has found so far. */
interface Pass {
  readonly admission: Admission;
  readonly isQuarantined: IsQuarantined;
  readonly problems: Problem[];
}

const OVER_BUDGET = overBudget(PROXY_BUDGET);

const leftOut = (object: KubeObject, what: string, { reason, why }: Refusal): Problem => ({
  object,
  reason,
  message: `${what} not served: ${why}`,
});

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
    return atOnce(this.steps(reserved));
  }

  /** What is marked between two steps is left for the next pass. */
  *steps(reserved: Reservations, isQuarantined = NONE_QUARANTINED): ObjectSteps<TrackedState> {
    this.takeMarks();
    const problems: Problem[] = [];
    const pass = { admission: new Admission(PROXY_BUDGET), isQuarantined, problems };
    const all = [...this.tracked.values()].sort((a, b) => compareAge(a.service, b.service));
    for (const tracked of all) {
      const refusal = yield* this.update(tracked, pass);
      const { service: object, served } = tracked;
      if (refusal) {
        tracked.served = undefined;
        problems.push(leftOut(object, 'the Service is', refusal));
      } else if (served?.problem !== undefined)
        problems.push({ object, reason: 'InvalidService', message: served.problem });
    }
    const ofPods = yield* this.hostPorts(reserved, pass);
    const conflicts = new Set<string>();
    const services = yield* settleClaims(
      all.flatMap(({ served }) => served?.ports ?? []),
      ofPods,
      reserved,
      (key, message) => {
        const object = this.tracked.get(key)?.service;
        if (object && !conflicts.has(key)) problems.push({ object, reason: 'AddressConflict', message });
        conflicts.add(key);
      },
    );
    const healthChecks = all.flatMap(({ served }) => served?.healthCheck ?? []);
    return { services, hostPorts: ofPods, healthChecks, problems, suspect: pass.admission.suspect };
  }

  private takeMarks(): void {
    for (const key of this.dirty) {
      const slash = key.indexOf('/');
      const service = this.sources.services.get(key.slice(0, slash), key.slice(slash + 1));
      if (service) this.tracked.set(key, { service, cost: undefined, served: this.tracked.get(key)?.served });
      else this.tracked.delete(key);
    }
    this.dirty.clear();
  }

  private *update(tracked: Tracked, { admission, isQuarantined }: Pass): ObjectSteps<Refusal | undefined> {
    const { service } = tracked;
    const subject = { resource: SERVICES, object: service };
    if (isQuarantined(subject)) return QUARANTINED;
    if (tracked.cost !== undefined && (tracked.served || tracked.cost > admission.leftFor(service))) {
      return admission.admit(subject, tracked.cost) ? undefined : OVER_BUDGET;
    }
    yield subject;
    const slices = this.sources.slices.byIndex(BY_SERVICE, keyOf(service));
    const cost = serviceCost(dimensionsOf(service, slices, this.family));
    const fits = admission.admit(subject, cost);
    if (fits) tracked.served = this.serve(service, slices, tracked.served?.ports ?? []);
    tracked.cost = cost;
    yield;
    return fits ? undefined : OVER_BUDGET;
  }

  /** Host ports get what the Services leave of the budget, so that the same Services are served on every node. */
  private *hostPorts({ machinePorts }: Reservations, pass: Pass): ObjectSteps<HostPortState[]> {
    const { admission, isQuarantined, problems } = pass;
    const pods = this.sources.pods.list().filter((pod) => pod.spec?.nodeName === this.nodeName);
    const ports: HostPortState[] = [];
    for (const pod of pods.sort(compareAge)) {
      const cost = hostPortCost(pod);
      if (cost === 0) continue;
      const subject = { resource: PODS, object: pod };
      const refusal = isQuarantined(subject) ? QUARANTINED : admission.admit(subject, cost) ? undefined : OVER_BUDGET;
      if (refusal) {
        problems.push(leftOut(pod, "the pod's host ports are", refusal));
        continue;
      }
      yield subject;
      const report = (message: string) => void problems.push({ object: pod, reason: 'InvalidHostPort', message });
      for (const port of hostPorts(pod, this.family, report)) {
        const name = portName(port.hostPort, port.protocol);
        if (machinePorts.has(name)) report(`the host port ${name} is not served: the port is reserved on nodes`);
        else ports.push(port);
      }
      yield;
    }
    return ports.sort((a, b) => a.hostPort - b.hostPort || (a.pod < b.pod ? -1 : 1));
  }

  private serve(service: Service, slices: readonly EndpointSlice[], before: readonly ServicePortState[]): Served {
    const { place, nodeName, family } = this;
    const { isOwn = () => false, entry } = this.sources;
    const opens = entry ? opensPorts(service, entry()) : true;
    const isHere = (ip: IpAddress) => isOwn(ip) || ip === place?.own || ip === place?.current;
    let problem: string | undefined;
    const report = (message: string) => void (problem ??= message);
    const ports = servicePorts(service, slices, nodeName, family, report, this.sources.zone?.()).map((made, i) => {
      const scoped = withinScope(made, opens, isHere);
      const port = withOwnApi(place === undefined ? scoped : atOwnAddress(scoped, place), isOwn);
      const old = before[i];
      return old && isDeepStrictEqual(old, port) ? old : port;
    });
    const healthCheck = ports.length > 0 ? healthCheckOf(service, slices, nodeName, family) : undefined;
    return { ports, healthCheck, problem };
  }
}
