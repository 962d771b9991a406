/**
 * Writes to GatewayClasses, Gateways and their routes what becomes of them. The same functions decide it that the nodes
 * serve by. A Gateway is reached at the address of a pool that it has for itself, or at those of all ready nodes.
 */
import { isDeepStrictEqual } from 'node:util';
import { POOLS_NAME, POOLS_NAMESPACE } from '../../../api/skein/address-holders.js';
import { attach, GATEWAY_CONTROLLER, type Attachments } from '../../../api/gateway/attachment.js';
import { GATEWAY_ADDRESSES, ownAddress, placeOf } from '../../../api/gateway/addresses.js';
import {
  GATEWAYCLASSES,
  GATEWAYS,
  GRPCROUTES,
  HTTPROUTES,
  REFERENCEGRANTS,
  TLSROUTES,
} from '../../../api/gateway/resources.js';
import { isAlreadyExists, isConflict, isNotFound } from '../../../api/errors.js';
import type { KubeObject } from '../../../api/object.js';
import { CONFIGMAPS, NAMESPACES, NODES, SECRETS, SERVICES, type ResourceRef } from '../../../api/resource.js';
import type { ConfigMap } from '../../../api/types/core-v1.js';
import type { AnyRoute, Gateway, GatewayClass } from '../../../api/types/gateway-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { stateOf } from '../loadbalancer/nodes.js';
import { addressesOf, routeStatus, classStatus, gatewayStatus, type Place } from './statuses.js';

export interface GatewayOptions {
  /** TCP ports that no listener may take from the machines. */
  readonly reservedPorts: ReadonlySet<number>;
  /** Whether a controller allocates addresses from pools. */
  readonly pools?: boolean;
}

const KEY = 'gateways';
const GATHER_MS = 20;
const CLASS_NAME = 'skein';

export function gatewayStatusController(deps: SharedDeps, options: GatewayOptions): Controller {
  const { informers } = deps;
  const classes = informers.of(GATEWAYCLASSES);
  const gateways = informers.of(GATEWAYS);
  const httpRoutes = informers.of(HTTPROUTES);
  const grpcRoutes = informers.of(GRPCROUTES);
  const tlsRoutes = informers.of(TLSROUTES);
  const grants = informers.of(REFERENCEGRANTS);
  const services = informers.of(SERVICES);
  const secrets = informers.of(SECRETS);
  const namespaces = informers.of(NAMESPACES);
  const nodes = informers.of(NODES);
  const maps = informers.of(CONFIGMAPS);
  const own = [classes, gateways, httpRoutes, grpcRoutes, tlsRoutes, grants];
  const controller = new Controller(deps, {
    name: 'gateway-status',
    waitFor: [...own, services, secrets, namespaces, nodes, maps],
    reconcile,
  });
  const wake = () => controller.queue.addAfter(KEY, GATHER_MS);
  const wakeIfAny = () => (gateways.list().length > 0 ? wake() : undefined);
  const { putClasses, putGateways, putRoutes } = statusWriter(deps, options, wake);
  controller.queue.add(KEY);
  for (const informer of own) (informer as unknown as typeof classes).addHandler({ onUpsert: wake, onDelete: wake });
  for (const informer of [services, secrets, namespaces]) {
    (informer as unknown as typeof services).addHandler({
      onUpsert: (_, before) => (before ? undefined : wakeIfAny()),
      onDelete: wakeIfAny,
    });
  }
  nodes.addHandler({
    onUpsert: (node, before) => (before && isDeepStrictEqual(stateOf(before), stateOf(node)) ? undefined : wakeIfAny()),
    onDelete: wakeIfAny,
  });

  const place = ({ metadata }: ConfigMap) =>
    metadata.namespace === GATEWAY_ADDRESSES.namespace && metadata.name === GATEWAY_ADDRESSES.name
      ? wakeIfAny()
      : undefined;
  maps.addHandler({ onUpsert: place, onDelete: place });

  async function reconcile(): Promise<ReconcileResult | void> {
    if (!classes.get('', CLASS_NAME)) await createClass(deps);
    const attachments = attach({
      classes: classes.list(),
      gateways: gateways.list(),
      httpRoutes: httpRoutes.list(),
      grpcRoutes: grpcRoutes.list(),
      tlsRoutes: tlsRoutes.list(),
      grants: grants.list(),
      reservedPorts: options.reservedPorts,
      labelsOf: (namespace) => namespaces.get('', namespace)?.metadata.labels ?? {},
      hasService: (namespace, name) => services.get(namespace, name) !== undefined,
      secretOf: (namespace, name) => secrets.get(namespace, name),
    });
    await putClasses(classes.list());
    await putGateways(attachments);
    await putRoutes(HTTPROUTES, httpRoutes.list(), attachments);
    await putRoutes(GRPCROUTES, grpcRoutes.list(), attachments);
    await putRoutes(TLSROUTES, tlsRoutes.list(), attachments);
  }

  return controller;
}

async function createClass({ client }: SharedDeps): Promise<void> {
  try {
    await client.create(GATEWAYCLASSES, {
      apiVersion: 'gateway.networking.k8s.io/v1',
      kind: 'GatewayClass',
      metadata: { name: CLASS_NAME },
      spec: { controllerName: GATEWAY_CONTROLLER },
    });
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
  }
}

/** Writes the statuses that have changed. `retry` is called when the cache turns out to be behind. */
function statusWriter({ client, clock, informers }: SharedDeps, options: GatewayOptions, retry: () => void) {
  const nodes = informers.of(NODES);
  const maps = informers.of(CONFIGMAPS);

  async function putClasses(classes: readonly GatewayClass[]): Promise<void> {
    for (const one of classes) {
      if (one.spec.controllerName !== GATEWAY_CONTROLLER) continue;
      await put(GATEWAYCLASSES, one, classStatus(one, clock.nowMs()));
    }
  }

  async function putGateways({ listeners }: Attachments): Promise<void> {
    const ready = nodes
      .list()
      .map(stateOf)
      .filter(({ usable, withoutIngresses }) => usable && !withoutIngresses)
      .map(({ address }) => address);
    for (const gateway of new Set(listeners.map((one) => one.gateway))) {
      const served = listeners.filter((one) => one.gateway === gateway);
      const place = placeIn(gateway, [...new Set(ready)].toSorted());
      await put(GATEWAYS, gateway, gatewayStatus(gateway, served, place, clock.nowMs()));
    }
  }

  function placeIn(gateway: Gateway, ready: readonly string[]): Place {
    const map = maps.get(GATEWAY_ADDRESSES.namespace, GATEWAY_ADDRESSES.name);
    const own = ownAddress(map, gateway);
    if (own !== undefined) {
      const problem = ready.length === 0 ? 'no node is ready' : undefined;
      return { addresses: [own], problem, reason: 'AddressNotAssigned' };
    }
    const isNew = placeOf(map, gateway) === undefined && (gateway.status?.addresses ?? []).length === 0;
    if (options.pools === true && isNew && maps.get(POOLS_NAMESPACE, POOLS_NAME)) {
      return { addresses: [], problem: 'waiting for an address from a pool', reason: 'AddressNotAssigned' };
    }
    return addressesOf(gateway, ready);
  }

  async function putRoutes<T extends AnyRoute>(
    resource: ResourceRef<T>,
    routes: readonly T[],
    { parents }: Attachments,
  ) {
    for (const route of routes) {
      const status = routeStatus(route, parents.get(route) ?? [], clock.nowMs());
      if (status) await put(resource, route, status);
    }
  }

  async function put<T extends KubeObject & { status?: unknown }>(
    resource: ResourceRef<T>,
    object: T,
    status: T['status'],
  ) {
    if (isDeepStrictEqual(object.status, status)) return;
    try {
      await client.updateStatus<T>(resource, { ...object, status });
    } catch (error) {
      if (isConflict(error)) retry();
      else if (!isNotFound(error)) throw error;
    }
  }

  return { putClasses, putGateways, putRoutes };
}
