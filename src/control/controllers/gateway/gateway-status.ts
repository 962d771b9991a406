/**
 * Writes to GatewayClasses, Gateways and their routes what becomes of them. The same functions decide it that the nodes serve by. A Gateway
 * is reached at the address of a pool that it has for itself, or at those of all ready nodes.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  attach,
  GATEWAY_CONTROLLER,
  type Attachments,
  type ParentView,
  type ServedListener,
} from '../../../api/gateway/attachment.js';
import { GATEWAY_ADDRESSES, ownAddress, placeOf } from '../../../api/gateway/addresses.js';
import { isUsable, unknownParameters } from '../../../api/gateway/listeners.js';
import type { Resolution } from '../../../api/gateway/references.js';
import {
  GATEWAYCLASSES,
  GATEWAYS,
  GRPCROUTES,
  HTTPROUTES,
  REFERENCEGRANTS,
  TLSROUTES,
} from '../../../api/gateway/resources.js';
import { withCondition } from '../../../api/conditions.js';
import { isAlreadyExists, isConflict, isNotFound } from '../../../api/errors.js';
import type { KubeObject } from '../../../api/object.js';
import { CONFIGMAPS, NAMESPACES, NODES, SECRETS, SERVICES, type ResourceRef } from '../../../api/resource.js';
import type { ConfigMap, Namespace, Node, Secret, Service } from '../../../api/types/core-v1.js';
import type {
  AnyRoute,
  Gateway,
  GatewayClass,
  GRPCRoute,
  HTTPRoute,
  ReferenceGrant,
  TLSRoute,
} from '../../../api/types/gateway-v1.js';
import type { Condition } from '../../../api/types/meta-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { stateOf } from '../loadbalancer/nodes.js';
import { POOLS_NAME, POOLS_NAMESPACE } from '../loadbalancer/pools.js';

export interface GatewayOptions {
  /** TCP ports that no listener may take from the machines. */
  readonly reservedPorts: ReadonlySet<number>;
  /** Whether somebody gives out addresses of pools. */
  readonly pools?: boolean;
}

const KEY = 'gateways';
const GATHER_MS = 20;
const CLASS_NAME = 'skein';

/** What of the API is served, by upstream's names; sorted, as upstream wants it. */
const FEATURES = [
  'GRPCRoute',
  'Gateway',
  'GatewayHTTPListenerIsolation',
  'GatewayPort8080',
  'HTTPRoute',
  'HTTPRouteBackendProtocolH2C',
  'HTTPRouteBackendProtocolWebSocket',
  'HTTPRouteBackendTimeout',
  'HTTPRouteCORS',
  'HTTPRouteDestinationPortMatching',
  'HTTPRouteHostRewrite',
  'HTTPRouteMethodMatching',
  'HTTPRouteNamedRouteRule',
  'HTTPRouteParentRefPort',
  'HTTPRoutePathRedirect',
  'HTTPRoutePathRewrite',
  'HTTPRoutePortRedirect',
  'HTTPRouteQueryParamMatching',
  'HTTPRouteRequestMirror',
  'HTTPRouteRequestMultipleMirrors',
  'HTTPRouteRequestPercentageMirror',
  'HTTPRouteRequestTimeout',
  'HTTPRouteResponseHeaderModification',
  'HTTPRouteSchemeRedirect',
  'ReferenceGrant',
  'TLSRoute',
].map((name) => ({ name }));

type Wanted = Omit<Condition, 'lastTransitionTime' | 'observedGeneration'>;

export function gatewayStatusController(deps: SharedDeps, options: GatewayOptions): Controller {
  const { client, clock, informers } = deps;
  const classes = informers.of<GatewayClass>(GATEWAYCLASSES);
  const gateways = informers.of<Gateway>(GATEWAYS);
  const httpRoutes = informers.of<HTTPRoute>(HTTPROUTES);
  const grpcRoutes = informers.of<GRPCRoute>(GRPCROUTES);
  const tlsRoutes = informers.of<TLSRoute>(TLSROUTES);
  const grants = informers.of<ReferenceGrant>(REFERENCEGRANTS);
  const services = informers.of<Service>(SERVICES);
  const secrets = informers.of<Secret>(SECRETS);
  const namespaces = informers.of<Namespace>(NAMESPACES);
  const nodes = informers.of<Node>(NODES);
  const maps = informers.of<ConfigMap>(CONFIGMAPS);
  const own = [classes, gateways, httpRoutes, grpcRoutes, tlsRoutes, grants];
  const controller = new Controller(deps, {
    name: 'gateway-status',
    waitFor: [...own, services, secrets, namespaces, nodes, maps],
    reconcile,
  });
  const wake = () => controller.queue.addAfter(KEY, GATHER_MS);
  const wakeIfAny = () => (gateways.list().length > 0 ? wake() : undefined);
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
    await ensureClass();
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
    for (const one of classes.list()) {
      if (one.spec.controllerName !== GATEWAY_CONTROLLER) continue;
      const accepted = { type: 'Accepted', ...truth({ ok: true }, 'Accepted') };
      const conditions = conditionsOf(one, one.status?.conditions, [accepted]);
      await put(GATEWAYCLASSES, one, { ...one.status, conditions, supportedFeatures: FEATURES });
    }
    await putGateways(attachments);
    await putRoutes(HTTPROUTES, httpRoutes.list(), attachments);
    await putRoutes(GRPCROUTES, grpcRoutes.list(), attachments);
    await putRoutes(TLSROUTES, tlsRoutes.list(), attachments);
  }

  async function ensureClass(): Promise<void> {
    if (classes.get('', CLASS_NAME)) return;
    try {
      await client.create<GatewayClass>(GATEWAYCLASSES, {
        apiVersion: 'gateway.networking.k8s.io/v1',
        kind: 'GatewayClass',
        metadata: { name: CLASS_NAME },
        spec: { controllerName: GATEWAY_CONTROLLER },
      });
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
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
      const bad = served.find((one) => !isUsable(one) || !one.resolved.ok);
      const parameters = gateway.spec.infrastructure?.parametersRef;
      const refused = parameters
        ? { reason: 'InvalidParameters', message: unknownParameters(parameters) }
        : place.refused !== undefined && { reason: 'UnsupportedAddress', message: place.refused };
      const accepted: Wanted = refused
        ? { type: 'Accepted', status: 'False', ...refused }
        : {
            type: 'Accepted',
            status: served.some(isUsable) ? 'True' : 'False',
            reason: bad ? 'ListenersNotValid' : 'Accepted',
            message: bad ? `listener ${bad.listener.name} is not valid` : '',
          };
      const programmed: Wanted =
        place.problem === undefined && accepted.status === 'True'
          ? { type: 'Programmed', status: 'True', reason: 'Programmed', message: '' }
          : {
              type: 'Programmed',
              status: 'False',
              reason: place.problem === undefined ? 'Invalid' : place.reason,
              message: place.problem ?? accepted.message,
            };
      await put(GATEWAYS, gateway, {
        ...gateway.status,
        addresses: place.addresses.map((value) => ({ type: 'IPAddress', value })),
        conditions: conditionsOf(gateway, gateway.status?.conditions, [accepted, programmed]),
        listeners: served.map((one) => listenerStatus(one)),
      });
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

  function listenerStatus(served: ServedListener) {
    const { gateway, listener, kinds, accepted, resolved, conflict, routes } = served;
    const before = gateway.status?.listeners?.find(({ name }) => name === listener.name);
    const good = isUsable(served) && (resolved.ok || served.certificates.length > 0 || listener.protocol === 'HTTP');
    return {
      name: listener.name,
      attachedRoutes: new Set(routes.map(({ route }) => route)).size,
      supportedKinds: kinds.map((kind) => ({ group: 'gateway.networking.k8s.io', kind })),
      conditions: conditionsOf(gateway, before?.conditions, [
        { type: 'Accepted', ...truth(accepted, 'Accepted') },
        {
          type: 'Conflicted',
          ...(conflict.ok
            ? { status: 'False', reason: 'NoConflicts', message: '' }
            : { ...truth(conflict, ''), status: 'True' }),
        },
        { type: 'ResolvedRefs', ...truth(resolved, 'ResolvedRefs') },
        {
          type: 'Programmed',
          ...truth(
            good ? { ok: true } : { ok: false, reason: 'Invalid', message: 'see the other conditions' },
            'Programmed',
          ),
        },
      ]),
    };
  }

  async function putRoutes<T extends AnyRoute>(resource: ResourceRef, routes: readonly T[], { parents }: Attachments) {
    for (const route of routes) {
      const present = route.status?.parents ?? [];
      const others = present.filter(({ controllerName }) => controllerName !== GATEWAY_CONTROLLER);
      const ours = (parents.get(route) ?? []).map(({ parentRef, accepted, resolved }: ParentView) => {
        const before = present.find(
          (one) => one.controllerName === GATEWAY_CONTROLLER && isDeepStrictEqual(one.parentRef, parentRef),
        );
        const conditions = conditionsOf(route, before?.conditions, [
          { type: 'Accepted', ...truth(accepted, 'Accepted') },
          { type: 'ResolvedRefs', ...truth(resolved, 'ResolvedRefs') },
        ]);
        return { parentRef, controllerName: GATEWAY_CONTROLLER, conditions };
      });
      if (ours.length === 0 && others.length === present.length) continue;
      await put(resource, route, { parents: [...others, ...ours] });
    }
  }

  function conditionsOf({ metadata }: KubeObject, before: readonly Condition[] | undefined, wanted: readonly Wanted[]) {
    return wanted.reduce<Condition[]>(
      (all, one) =>
        withCondition(
          all,
          { ...one, observedGeneration: Number(metadata.generation ?? 0) } as Condition,
          clock.nowMs(),
        ),
      [...(before ?? [])],
    );
  }

  async function put<T extends KubeObject & { status?: unknown }>(
    resource: ResourceRef,
    object: T,
    status: T['status'],
  ) {
    if (isDeepStrictEqual(object.status, status)) return;
    try {
      await client.updateStatus<T>(resource, { ...object, status });
    } catch (error) {
      if (isConflict(error)) wake();
      else if (!isNotFound(error)) throw error;
    }
  }

  return controller;
}

const truth = (resolution: Resolution, reason: string): Omit<Wanted, 'type'> =>
  resolution.ok
    ? { status: 'True', reason, message: '' }
    : { status: 'False', reason: resolution.reason, message: resolution.message };

interface Place {
  readonly addresses: readonly string[];
  /** Why the Gateway cannot be as it is, and why it is not reached. */
  readonly refused?: string;
  readonly problem: string | undefined;
  readonly reason: string;
}

/** Those that a Gateway asks for must be nodes' own, or of a pool. */
function addressesOf({ spec }: Gateway, ready: readonly string[]): Place {
  const asked = (spec.addresses ?? []).filter(({ value }) => value !== undefined && value !== '');
  const other = (spec.addresses ?? []).find(({ type = 'IPAddress' }) => type !== 'IPAddress');
  if (other) {
    const refused = `addresses of type ${other.type} are not supported`;
    return { addresses: [], refused, problem: refused, reason: 'AddressNotUsable' };
  }
  const missing = asked.find(({ value }) => !ready.includes(value ?? ''));
  const addresses =
    asked.length > 0 ? asked.flatMap(({ value = '' }) => (ready.includes(value) ? [value] : [])) : ready;
  if (missing) {
    return { addresses, problem: `${missing.value} is not the address of a ready node`, reason: 'AddressNotUsable' };
  }
  const problem = ready.length === 0 ? 'no node is ready' : undefined;
  return { addresses, problem, reason: 'AddressNotAssigned' };
}
