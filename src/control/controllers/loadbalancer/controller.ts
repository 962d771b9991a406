/**
 * Assigns addresses to Services of type LoadBalancer and to Gateways, and chooses the node that answers for each
 * address of a pool. {@link planAddresses} computes the assignments; `node/addresses` configures the addresses on the
 * nodes.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  ADDRESS_HOLDERS,
  POOLS_NAME,
  POOLS_NAMESPACE,
  readHolders,
  writeHolders,
} from '../../../api/skein/address-holders.js';
import { isAlreadyExists, isNotFound } from '../../../api/errors.js';
import { GATEWAY_ADDRESSES } from '../../../api/gateway/addresses.js';
import { GATEWAYCLASSES, GATEWAYS } from '../../../api/gateway/resources.js';
import { keyOf, type KubeObject, type Stored } from '../../../api/object.js';
import { CONFIGMAPS, ENDPOINTSLICES, INGRESSCLASSES, INGRESSES, NODES, SERVICES } from '../../../api/resource.js';
import type { ConfigMap, Service } from '../../../api/types/core-v1.js';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import { ingressSettingOf } from '../../../api/skein/ingress-peers.js';
import { OUT_OF_SCOPE, SCOPE_REMEDY } from '../../../api/skein/port-scope.js';
import { Controller } from '../../../client/controller.js';
import type { Informer } from '../../../client/informer.js';
import type { SharedDeps } from '../deps.js';
import { SERVICE_NAME } from '../endpointslice/plan.js';
import { recordedPorts, withPorts } from './allocation.js';
import { ownGateways, placesOf, standIns } from './gateways.js';
import { httpPorts } from './http-ports.js';
import { stateOf } from './nodes.js';
import { isOurs, planAddresses, type Assignment } from './plan.js';
import { readPools } from './pools.js';
import { asksForProvider } from '../../../api/cloud-nodes.js';

export interface LoadBalancerOptions {
  /** False leaves all Services to others; true by default. */
  readonly enabled?: boolean;
  /** In a cluster with a cloud provider, Services without a class are left to it. */
  readonly yieldsToCloud?: boolean;
  /** TCP ports that no Service may take from the machines. */
  readonly reservedPorts: ReadonlySet<number>;
  /** Where Ingresses are served when there are any. */
  readonly ingressPorts?: readonly number[];
  /** False if this peer serves no Ingresses. Their ports are then reserved only while another peer does. */
  readonly servesIngresses?: boolean;
}

const KEY = 'addresses';
/** Endpoint changes come in bursts, so they are batched for this many milliseconds. */
const GATHER_MS = 20;

export function loadBalancerController(deps: SharedDeps, options: LoadBalancerOptions): Controller {
  const services = deps.informers.of(SERVICES);
  const nodes = deps.informers.of(NODES);
  const slices = deps.informers.of(ENDPOINTSLICES);
  const maps = deps.informers.of(CONFIGMAPS);
  const http = {
    ingresses: deps.informers.of(INGRESSES),
    classes: deps.informers.of(INGRESSCLASSES),
    gateways: deps.informers.of(GATEWAYS),
    gatewayClasses: deps.informers.of(GATEWAYCLASSES),
  };
  const controller = new Controller(deps, {
    name: 'load-balancer',
    waitFor: [services, nodes, slices, maps, ...Object.values(http)],
    reconcile,
  });
  if (options.enabled === false) return controller;

  const ours = new Set<string>();
  const wake = () => controller.queue.addAfter(KEY, GATHER_MS);
  const { putMap, putStatus, say, forget } = assignmentWriter(deps, wake);
  const areIngressesServed = () => options.servesIngresses !== false || nodes.list().some(ingressSettingOf);
  const hasPools = () => maps.get(POOLS_NAMESPACE, POOLS_NAME) !== undefined;
  const wakeIfAny = () => (ours.size > 0 || (http.gateways.list().length > 0 && hasPools()) ? wake() : undefined);
  const changed = (service: Stored<Service>, gone: boolean) => {
    const key = keyOf(service);
    const before = ours.has(key);
    if (gone) forget(service);
    if (isOurs(service) && !gone) ours.add(key);
    else ours.delete(key);
    if (before || ours.has(key) || recordedPorts(service)) wake();
  };
  services.addHandler({
    onUpsert: (service) => changed(service, false),
    onDelete: (service) => changed(service, true),
  });
  nodes.addHandler({
    onUpsert: (node, before) => (before && isDeepStrictEqual(stateOf(before), stateOf(node)) ? undefined : wakeIfAny()),
    onDelete: wakeIfAny,
  });
  for (const informer of Object.values(http) as unknown as Informer<KubeObject>[]) {
    informer.addHandler({ onUpsert: wakeIfAny, onDelete: wakeIfAny });
  }
  slices.addHandler({ onUpsert: wakeIfAny, onDelete: wakeIfAny });
  const own = new Set([POOLS_NAME, ADDRESS_HOLDERS.name, GATEWAY_ADDRESSES.name]);
  const map = ({ metadata }: Stored<ConfigMap>) =>
    metadata.namespace === POOLS_NAMESPACE && own.has(metadata.name) ? wake() : undefined;
  maps.addHandler({ onUpsert: map, onDelete: map });

  async function reconcile(): Promise<void> {
    const poolMap = maps.get(POOLS_NAMESPACE, POOLS_NAME);
    const { pools, problems } = readPools(poolMap);
    if (poolMap) say(poolMap, 'InvalidAddressPool', problems.join('; '));
    const holderMap = maps.get(POOLS_NAMESPACE, ADDRESS_HOLDERS.name);
    const needsClass = options.yieldsToCloud === true && nodes.list().some(asksForProvider);
    const mine = services
      .list()
      .filter((one) => isOurs(one) && (!needsClass || one.spec?.loadBalancerClass !== undefined));
    const objects = {
      ingresses: http.ingresses.list(),
      classes: http.classes.list(),
      gateways: http.gateways.list(),
      gatewayClasses: http.gatewayClasses.list(),
    };
    const gateways = ownGateways(objects);
    const placeMap = maps.get(GATEWAY_ADDRESSES.namespace, GATEWAY_ADDRESSES.name);
    const asking = standIns(gateways, placeMap, pools);
    const states = nodes.list().map(stateOf);
    // Gateways are served by every node.
    const everywhere = new Set(states.map(({ name }) => name));
    const plan = planAddresses({
      services: [...mine, ...asking.values()],
      nodes: states,
      endpoints: new Map([
        ...readyNodes(slices.list(), new Set(mine.map(keyOf))),
        ...[...asking.values()].map((service) => [keyOf(service), everywhere] as const),
      ]),
      pools,
      reservedPorts: options.reservedPorts,
      httpPorts: httpPorts(objects, areIngressesServed() ? (options.ingressPorts ?? []) : []),
      holders: readHolders(holderMap),
    });
    // The address holders are written first, and only then are the addresses published.
    await putMap(ADDRESS_HOLDERS.name, holderMap, writeHolders(plan.holders));
    await putMap(GATEWAY_ADDRESSES.name, placeMap, placesOf(gateways, asking, plan, pools));
    // A Service that becomes a load balancer again must not bring back the ports that it gave up.
    for (const service of services.list())
      if (service.spec?.type !== 'LoadBalancer' && recordedPorts(service)) await putStatus(service, { ips: [] });
    for (const service of mine) await putStatus(service, plan.assignments.get(keyOf(service)));
  }

  return controller;
}

/** Names of the nodes with a ready endpoint of each Service, and of those with one that has IPv6. */
function readyNodes(slices: readonly EndpointSlice[], wanted: ReadonlySet<string>): Map<string, Set<string>> {
  const found = new Map<string, Set<string>>();
  for (const { metadata, endpoints = [], addressType } of slices) {
    const key = `${metadata.namespace}/${metadata.labels?.[SERVICE_NAME]}`;
    if (!wanted.has(key)) continue;
    const ready = endpoints.flatMap(({ nodeName, conditions }) =>
      nodeName && conditions?.ready !== false ? [nodeName] : [],
    );
    for (const name of addressType === 'IPv6' ? [key, `${key} IPv6`] : [key]) {
      found.set(name, new Set([...(found.get(name) ?? []), ...ready]));
    }
  }
  return found;
}

/** Writes a plan to the API. `retry` is called when the cache turns out to be behind. */
function assignmentWriter(deps: SharedDeps, retry: () => void) {
  const { client } = deps;
  const events = deps.events('service-controller');
  const lastWarnings = new Map<string, string>();

  async function putMap(name: string, present: ConfigMap | undefined, data: Record<string, string>): Promise<void> {
    if (isDeepStrictEqual(present?.data ?? {}, data)) return;
    const metadata = { namespace: POOLS_NAMESPACE, name };
    if (present) {
      await client.update(CONFIGMAPS, { ...present, data });
      return;
    }
    try {
      await client.create(CONFIGMAPS, { apiVersion: 'v1', kind: 'ConfigMap', metadata, data });
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
      retry();
    }
  }

  async function putStatus(service: Stored<Service>, assignment: Assignment | undefined): Promise<void> {
    if (!assignment) return;
    if (assignment.waiting !== undefined) say(service, 'WaitingForAddress', assignment.waiting, 'Normal');
    else if (assignment.isOutOfScope) say(service, OUT_OF_SCOPE, `${assignment.problem}. ${SCOPE_REMEDY}`);
    else say(service, assignment.shadowing ? 'PortsShadowed' : 'AddressNotAssigned', assignment.problem ?? '');
    const before = (service.status?.loadBalancer?.ingress ?? []).map(({ ip }) => ip);
    const { conditions: old = [], ...rest } = service.status ?? {};
    const conditions = withPorts(service, assignment.ports, deps.clock.nowMs());
    if (isDeepStrictEqual([before, old], [assignment.ips, conditions])) return;
    const ingress = assignment.ips.map((ip) => ({ ip, ipMode: 'VIP' }));
    const loadBalancer = ingress.length > 0 ? { ingress } : {};
    try {
      const status = { ...rest, loadBalancer, ...(conditions.length > 0 && { conditions }) };
      await client.updateStatus(SERVICES, { ...service, status });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
  }

  /** Records an Event, unless it repeats the last one. */
  function say(
    object: Stored<Service> | Stored<ConfigMap>,
    reason: string,
    problem: string,
    type: 'Normal' | 'Warning' = 'Warning',
  ): void {
    const key = object.metadata.uid;
    if (problem === '') lastWarnings.delete(key);
    if (problem === '' || lastWarnings.get(key) === problem) return;
    lastWarnings.set(key, problem);
    events.event(object, type, reason, problem);
  }

  return { putMap, putStatus, say, forget: ({ metadata }: Stored<Service>) => lastWarnings.delete(metadata.uid) };
}
