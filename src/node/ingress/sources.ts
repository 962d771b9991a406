/** The objects that say what HAProxy does on this node, in caches that watch them. */
import { waitAtMost } from '../../base/at-most.js';
import type { Clock } from '../../base/clock.js';
import type { Service as Running } from '../../base/lifecycle.js';
import type { Logger } from '../../base/log.js';
import { type Steps } from '../../base/steps.js';
import { GATEWAY_ADDRESSES, ownAddress } from '../../api/gateway/addresses.js';
import { attach, ourGateways, type GatewayObjects } from '../../api/gateway/attachment.js';
import { HostClaims, hostOwnersOf, type ListObjects } from '../../api/gateway/host-claims.js';
import { HOST_RECORD, recordedOwners, type HostOwners } from '../../api/gateway/host-record.js';
import {
  GATEWAYCLASSES,
  GATEWAYS,
  GRPCROUTES,
  HTTPROUTES,
  REFERENCEGRANTS,
  TLSROUTES,
} from '../../api/gateway/resources.js';
import { isServed } from '../../api/skein/ingress-class.js';
import type { KubeObject } from '../../api/object.js';
import {
  CONFIGMAPS,
  ENDPOINTSLICES,
  INGRESSCLASSES,
  INGRESSES,
  NAMESPACES,
  SECRETS,
  SERVICES,
} from '../../api/resource.js';
import type { ConfigMap, Service } from '../../api/types/core-v1.js';
import type { Gateway } from '../../api/types/gateway-v1.js';
import { wakeMsIn } from '../../api/skein/sleep.js';
import type { Client } from '../../client/client.js';
import { Informer } from '../../client/informer.js';
import type { IsQuarantined, ObjectSteps } from '../../client/shared-work.js';
import { usableEndpoints } from '../proxy/model.js';
import { BY_SERVICE, serviceKeyOf } from '../proxy/tracker.js';
import { admitRouting, type AdmittedRouting } from './cost.js';
import { canonicalIp } from './emitter.js';
import type { ForwardAuthPolicy } from './forward-auth-annotations.js';
import { gatewayRoutes } from './from-gateways.js';
import { ingressSteps } from './from-ingresses.js';
import { isolateNamespaces, type Ownership } from './host-ownership.js';
import { applyNamespaceLimits } from './namespace-limits.js';
import { reachableSlices, type EndpointHosts } from '../proxy/host-endpoints.js';
import type { RoutingTable, Target } from './routes.js';
import type { Endpoint } from './slots.js';

interface SourcesDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly hosts?: EndpointHosts;
}

export interface SourcesOptions extends ForwardAuthPolicy {
  readonly nodeName: string;
  /** Ports that the machines need themselves. */
  readonly reservedPorts: ReadonlySet<number>;
}

/** Where the controller puts answers for ACME issuers, by token. */
const CHALLENGES = { namespace: 'kube-system', name: 'skein-acme-challenges' };
/** The definitions of Gateway API may be missing: then there are no such objects. */
const GATEWAYS_WAIT_MS = 5_000;

type Caches = ReturnType<typeof cachesOf>;

const cachesOf = (deps: SourcesDeps) => ({
  ingresses: new Informer(deps, INGRESSES),
  classes: new Informer(deps, INGRESSCLASSES),
  services: new Informer(deps, SERVICES),
  secrets: new Informer(deps, SECRETS),
  challenges: new Informer(deps, CONFIGMAPS, {
    namespace: CHALLENGES.namespace,
    fieldSelector: `metadata.name=${CHALLENGES.name}`,
  }),
  places: new Informer(deps, CONFIGMAPS, {
    namespace: GATEWAY_ADDRESSES.namespace,
    fieldSelector: `metadata.name=${GATEWAY_ADDRESSES.name}`,
  }),
  hosts: new Informer(deps, CONFIGMAPS, {
    namespace: HOST_RECORD.namespace,
    fieldSelector: `metadata.name=${HOST_RECORD.name}`,
  }),
  slices: new Informer(deps, ENDPOINTSLICES, {
    indexes: { [BY_SERVICE]: (slice) => [serviceKeyOf(slice)].filter((key) => key !== undefined) },
  }),
  namespaces: new Informer(deps, NAMESPACES),
  gatewayClasses: new Informer(deps, GATEWAYCLASSES),
  gateways: new Informer(deps, GATEWAYS),
  httpRoutes: new Informer(deps, HTTPROUTES),
  grpcRoutes: new Informer(deps, GRPCROUTES),
  tlsRoutes: new Informer(deps, TLSROUTES),
  grants: new Informer(deps, REFERENCEGRANTS),
});

export class RoutingSources implements Running {
  readonly name = 'ingress/sources';
  private readonly caches: Caches;
  private ignoreHosts: (() => void) | undefined;

  constructor(
    private readonly deps: SourcesDeps,
    private readonly options: SourcesOptions,
  ) {
    this.caches = cachesOf(deps);
  }

  private get all(): Informer<KubeObject>[] {
    return Object.values(this.caches).map((one) => one as unknown as Informer<KubeObject>);
  }

  /** Calls `ask` when what is requested may have changed, and `serve` when only what serves it may have changed. */
  onChange(ask: () => void, serve: () => void): void {
    const asking = new Set<Informer<KubeObject>>([
      untyped(this.caches.ingresses),
      untyped(this.caches.classes),
      untyped(this.caches.gatewayClasses),
      untyped(this.caches.gateways),
    ]);
    for (const informer of this.all) {
      const tell = asking.has(informer) ? ask : serve;
      informer.addHandler({ onUpsert: tell, onDelete: tell });
    }
    this.ignoreHosts = this.deps.hosts?.onChange(serve);
  }

  /** Resolves when the caches are filled. */
  get synced(): Promise<void> {
    const { gatewayClasses, gateways, httpRoutes, grpcRoutes, tlsRoutes, grants, ...builtIn } = this.caches;
    const custom = [gatewayClasses, gateways, httpRoutes, grpcRoutes, tlsRoutes, grants];
    const defined = Promise.all(custom.map((one) => one.synced));
    return Promise.all([
      ...Object.values(builtIn).map((one) => one.synced),
      waitAtMost(this.deps.clock, GATEWAYS_WAIT_MS, defined),
    ]).then(() => undefined);
  }

  async start(): Promise<void> {
    for (const informer of this.all) await informer.start();
  }

  async stop(): Promise<void> {
    this.ignoreHosts?.();
    await Promise.all(this.all.map((informer) => informer.stop()));
  }

  /** The objects that fit in their namespaces' budgets. */
  admitted(isQuarantined: IsQuarantined): ObjectSteps<AdmittedRouting> {
    const { ingresses, gateways, httpRoutes, grpcRoutes, tlsRoutes, slices, secrets } = this.caches;
    const classes = this.caches.classes.list();
    const counts = new Map<string, number>();
    const countEndpoints = (service: string) => {
      const count =
        counts.get(service) ??
        slices.byIndex(BY_SERVICE, service).reduce((sum, slice) => sum + (slice.endpoints?.length ?? 0), 0);
      counts.set(service, count);
      return count;
    };
    const objects = {
      ingresses: ingresses.list().filter((one) => isServed(one, classes)),
      gateways: ourGateways({ classes: this.caches.gatewayClasses.list(), gateways: gateways.list() }),
      httpRoutes: httpRoutes.list(),
      grpcRoutes: grpcRoutes.list(),
      tlsRoutes: tlsRoutes.list(),
    };
    return admitRouting(objects, { countEndpoints, secretOf: (...key) => secrets.get(...key) }, isQuarantined);
  }

  /** Returns undefined when there are no Ingresses and no listeners. */
  *table(admitted: AdmittedRouting): ObjectSteps<RoutingTable | undefined> {
    const { ingresses, closed } = admitted;
    const listeners = attach(this.gatewayObjects(admitted)).listeners;
    if (ingresses.length === 0 && listeners.length === 0) return undefined;
    yield;
    const serviceOf = (namespace: string, name: string) => this.caches.services.get(namespace, name);
    const places = this.caches.places.get(GATEWAY_ADDRESSES.namespace, GATEWAY_ADDRESSES.name);
    const addressOf = (gateway: Gateway) => ownAddress(places, gateway);
    const byGateways = gatewayRoutes({ listeners }, { grants: this.caches.grants.list(), serviceOf, addressOf });
    const secretOf = (namespace: string, name: string) => this.caches.secrets.get(namespace, name);
    const byIngresses = yield* ingressSteps(ingresses, secretOf, this.options, closed);
    yield;
    const ownership = { owners: this.hostOwners(admitted), webPorts: [this.options.httpPort, this.options.httpsPort] };
    yield;
    return {
      ...(yield* mergeSteps(byIngresses, byGateways, ownership)),
      challenges: readChallenges(this.caches.challenges.get(CHALLENGES.namespace, CHALLENGES.name)),
    };
  }

  /**
   * Returns only well-formed addresses, so one bad EndpointSlice does not break a route. An ExternalName Service has
   * none.
   */
  endpointsOf({ service: key, port }: Target): Endpoint[] {
    const service = this.serviceOf(key);
    const found = service?.spec?.ports?.find((one) => one.port === port || one.name === port);
    if (!found || service?.spec?.type === 'ExternalName') return [];
    const slices = reachableSlices(this.caches.slices, this.deps.hosts).byIndex(BY_SERVICE, key);
    return usableEndpoints(found, slices, this.options.nodeName).flatMap((one) => endpointAt(one.ip, one.port) ?? []);
  }

  wakeMs({ service }: Target): number {
    return this.caches.slices
      .byIndex(BY_SERVICE, service)
      .reduce((most, { metadata }) => Math.max(most, wakeMsIn(metadata.labels)), 0);
  }

  /** The Service's cluster IP, or its first pod if it has none. */
  addressOf(target: Target): Endpoint | undefined {
    const { clusterIP = '' } = this.serviceOf(target.service)?.spec ?? {};
    return endpointAt(clusterIP, target.port) ?? this.endpointsOf(target)[0];
  }

  /** The object that gets the Events of an owner. */
  objectOf(owner: string): KubeObject | undefined {
    const [name = '', namespace = '', kind = 'Ingress'] = owner.split('/').toReversed();
    const { ingresses, gateways, httpRoutes, grpcRoutes, tlsRoutes } = this.caches;
    const caches = {
      Ingress: ingresses,
      Gateway: gateways,
      HTTPRoute: httpRoutes,
      GRPCRoute: grpcRoutes,
      TLSRoute: tlsRoutes,
    };
    return Object.entries(caches)
      .find(([one]) => one === kind)?.[1]
      .get(namespace, name);
  }

  /** The record can lag behind the objects. */
  private hostOwners({ ingresses, gateways, httpRoutes, grpcRoutes, tlsRoutes }: AdmittedRouting): HostOwners {
    const { hosts, classes, gatewayClasses, namespaces } = this.caches;
    const lists = new Map<unknown, readonly KubeObject[]>([
      [INGRESSES, ingresses],
      [GATEWAYS, gateways],
      [HTTPROUTES, httpRoutes],
      [GRPCROUTES, grpcRoutes],
      [TLSROUTES, tlsRoutes],
      [INGRESSCLASSES, classes.list()],
      [GATEWAYCLASSES, gatewayClasses.list()],
      [NAMESPACES, namespaces.list()],
    ]);
    const claims = new HostClaims(((resource) => lists.get(resource) ?? []) as ListObjects).all();
    return hostOwnersOf(recordedOwners(hosts.get(HOST_RECORD.namespace, HOST_RECORD.name)), claims);
  }

  private gatewayObjects({ gateways, httpRoutes, grpcRoutes, tlsRoutes }: AdmittedRouting): GatewayObjects {
    return {
      classes: this.caches.gatewayClasses.list(),
      gateways,
      httpRoutes,
      grpcRoutes,
      tlsRoutes,
      grants: this.caches.grants.list(),
      reservedPorts: this.options.reservedPorts,
      labelsOf: (namespace) => this.caches.namespaces.get('', namespace)?.metadata.labels ?? {},
      hasService: (namespace, name) => this.caches.services.get(namespace, name) !== undefined,
      secretOf: (namespace, name) => this.caches.secrets.get(namespace, name),
    };
  }

  private serviceOf(key: string): Service | undefined {
    const [namespace = '', name = ''] = key.split('/');
    return this.caches.services.get(namespace, name);
  }
}

/** Merges the tables into one in which no namespace exceeds its limits or takes another's hosts. */
export function mergeSteps(ingresses: RoutingTable, gateways: RoutingTable, ownership: Ownership): Steps<RoutingTable> {
  const ports = new Map([...gateways.ports, ...ingresses.ports].map((one) => [one.port, one]));
  return isolateNamespaces(
    applyNamespaceLimits({
      routes: [...ingresses.routes, ...gateways.routes],
      certificates: [...ingresses.certificates, ...gateways.certificates],
      passthroughs: [...ingresses.passthroughs, ...gateways.passthroughs],
      hosts: gateways.hosts,
      ports: [...ports.values()].toSorted((a, b) => a.port - b.port),
      problems: [...ingresses.problems, ...gateways.problems],
    }),
    ownership,
  );
}

function endpointAt(address: string, port: number | string): Endpoint | undefined {
  const ip = canonicalIp(address);
  return ip !== undefined && typeof port === 'number' && port >= 1 && port <= 65_535 ? { ip, port } : undefined;
}

const untyped = <T extends KubeObject>(informer: Informer<T>) => informer as unknown as Informer<KubeObject>;

/** Accepts only what RFC 8555 allows in tokens and key authorizations. */
const readChallenges = (map: ConfigMap | undefined): ReadonlyMap<string, string> =>
  new Map(
    Object.entries(map?.data ?? {}).filter(([token, answer]) =>
      /^[\w-]{1,512} [\w.-]{1,1024}$/.test(`${token} ${answer}`),
    ),
  );
