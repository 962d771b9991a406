/**
 * Which routes are attached to which listeners, under which host names: once for those who write statuses and those who
 * serve. Pure.
 */
import { compareAge, Ledger, namespaceOf, OVER_BUDGET, overBudgetText } from '../skein/namespace-budget.js';
import { keyOf, type Stored } from '../object.js';
import { labelMatcher } from '../selectors/label.js';
import type {
  AnyRoute,
  BackendReference,
  Gateway,
  GatewayClass,
  GRPCRoute,
  HTTPRoute,
  ParentReference,
  ReferenceGrant,
  RouteFilter,
  TLSRoute,
} from '../types/gateway-v1.js';
import { hasParent, parentsAmong, routeCost, ROUTING_BUDGET } from './cost.js';
import { closest, commonHosts } from './hostnames.js';
import { isUsable, viewListeners, type ListenerRules, type ListenerView, type RouteKindName } from './listeners.js';
import { resolve, type Resolution } from './references.js';
import { unsupported } from './unsupported.js';
import type { KindedRoute } from './kinded-route.js';

export const GATEWAY_CONTROLLER = 'skein.dev/gateway';

export interface GatewayObjects extends ListenerRules {
  readonly classes: readonly GatewayClass[];
  readonly gateways: readonly Gateway[];
  readonly httpRoutes: readonly Stored<HTTPRoute>[];
  readonly grpcRoutes: readonly Stored<GRPCRoute>[];
  readonly tlsRoutes: readonly Stored<TLSRoute>[];
  readonly grants: readonly ReferenceGrant[];
  readonly labelsOf: (namespace: string) => Readonly<Record<string, string>>;
  hasService(namespace: string, name: string): boolean;
}

export type AttachedRoute = KindedRoute & { readonly hosts: readonly string[] };

export interface ServedListener extends ListenerView {
  readonly routes: readonly AttachedRoute[];
}

/** What one parent makes of a route. */
export interface ParentView {
  readonly parentRef: ParentReference;
  readonly accepted: Resolution;
  readonly resolved: Resolution;
}

export interface Attachments {
  readonly listeners: readonly ServedListener[];
  /** The parents of routes with a parent of ours. */
  readonly parents: ReadonlyMap<AnyRoute, readonly ParentView[]>;
}

const OK: Resolution = { ok: true };
const LEFT_OUT: Resolution = { ok: false, reason: OVER_BUDGET, message: overBudgetText(ROUTING_BUDGET) };

/** The Gateways of our classes that are not being deleted. */
export function ourGateways({ classes, gateways }: Pick<GatewayObjects, 'classes' | 'gateways'>): Gateway[] {
  const ours = new Set(
    classes.filter(({ spec }) => spec.controllerName === GATEWAY_CONTROLLER).map(({ metadata }) => metadata.name ?? ''),
  );
  return gateways.filter(
    ({ metadata, spec }) => ours.has(spec.gatewayClassName) && metadata.deletionTimestamp === undefined,
  );
}

export function attach(objects: GatewayObjects): Attachments {
  const gateways = ourGateways(objects);
  const listeners = viewListeners(gateways, objects);
  const attached = new Map(listeners.map((one) => [one, [] as AttachedRoute[]]));
  const parents = new Map<AnyRoute, ParentView[]>();
  const parentOf = parentsAmong(gateways);
  const listenersOf = Map.groupBy(listeners, ({ gateway }) => gateway);
  const ledger = new Ledger(ROUTING_BUDGET);
  for (const kinded of routesOf(objects).sort((a, b) => compareAge(a.route, b.route))) {
    const { kind, route } = kinded;
    if (!hasParent(route, parentOf)) continue;
    const fits = ledger.charge(namespaceOf(route), routeCost(route, parentOf));
    const resolved = backendsOf(kinded, objects);
    const problem = unsupported(kinded);
    const views = (route.spec.parentRefs ?? []).flatMap((parentRef): ParentView[] => {
      const gateway = parentOf(parentRef, route);
      if (!gateway) return [];
      if (!fits) return [{ parentRef, accepted: LEFT_OUT, resolved }];
      const own = listenersOf.get(gateway) ?? [];
      const found = placesOf(kind, route, parentRef, own, objects);
      if (!Array.isArray(found)) return [{ parentRef, accepted: found, resolved }];
      if (problem !== undefined) {
        return [{ parentRef, accepted: { ok: false, reason: 'UnsupportedValue', message: problem }, resolved }];
      }
      for (const { listener, hosts } of found) attached.get(listener)?.push({ ...kinded, hosts });
      return [{ parentRef, accepted: OK, resolved }];
    });
    if (views.length > 0) parents.set(route, views);
  }
  return { listeners: listeners.map((one) => ({ ...one, routes: attached.get(one) ?? [] })), parents };
}

function routesOf({ httpRoutes, grpcRoutes, tlsRoutes }: GatewayObjects): KindedRoute[] {
  const all: KindedRoute[] = [
    ...httpRoutes.map((route) => ({ kind: 'HTTPRoute' as const, route })),
    ...grpcRoutes.map((route) => ({ kind: 'GRPCRoute' as const, route })),
    ...tlsRoutes.map((route) => ({ kind: 'TLSRoute' as const, route })),
  ];
  return all.filter(({ route }) => route.metadata.deletionTimestamp === undefined);
}

interface Place {
  readonly listener: ListenerView;
  readonly hosts: readonly string[];
}

function placesOf(
  kind: RouteKindName,
  route: Stored<AnyRoute>,
  { sectionName, port }: ParentReference,
  own: readonly ListenerView[],
  objects: GatewayObjects,
): Place[] | (Resolution & { readonly ok: false }) {
  const no = (reason: string, message: string) => ({ ok: false, reason, message }) as const;
  const named = own.filter(
    ({ listener }) => (sectionName ?? listener.name) === listener.name && (port ?? listener.port) === listener.port,
  );
  if (named.length === 0) return no('NoMatchingParent', 'the Gateway has no listener with this name and port');
  const open = named.filter((one) => one.kinds.includes(kind) && isOpenTo(one, route, objects));
  if (open.length === 0) {
    return no('NotAllowedByListeners', `no listener allows ${kind}s from namespace ${route.metadata.namespace}`);
  }
  const places = open.filter(isUsable).map((one): Place => {
    const siblings = own.filter((other) => isUsable(other) && other.listener.port === one.listener.port);
    const hosts = commonHosts(one.listener.hostname, route.spec.hostnames ?? []).filter(
      // What another listener is closer to is not this one's.
      (host) =>
        closest(
          siblings.map(({ listener }) => listener),
          host,
        )?.name === one.listener.name,
    );
    return { listener: one, hosts };
  });
  const found = places.filter(({ hosts }) => hosts.length > 0);
  if (found.length > 0) return found;
  const hosts = (route.spec.hostnames ?? []).join(', ');
  return no('NoMatchingListenerHostname', `no listener matches ${hosts === '' ? 'this route' : hosts}`);
}

function isOpenTo(
  { gateway, listener }: ListenerView,
  { metadata }: Stored<AnyRoute>,
  { labelsOf }: GatewayObjects,
): boolean {
  const { from = 'Same', selector } = listener.allowedRoutes?.namespaces ?? {};
  if (from === 'All') return true;
  if (from === 'Same') return metadata.namespace === gateway.metadata.namespace;
  return selector !== undefined && labelMatcher(selector).matches(labelsOf(metadata.namespace));
}

const BACKEND = { kind: 'Service', missing: 'BackendNotFound', wrongKind: 'InvalidKind' } as const;

/** Whether one backend of a route can be used. */
export function resolveBackend(
  kind: RouteKindName,
  route: Stored<AnyRoute>,
  reference: BackendReference,
  { grants, hasService }: Pick<GatewayObjects, 'grants' | 'hasService'>,
): Resolution {
  return resolve(reference, { kind, namespace: route.metadata.namespace }, BACKEND, grants, hasService);
}

function backendsOf({ kind, route }: KindedRoute, objects: GatewayObjects): Resolution {
  const rules: readonly { backendRefs?: BackendReference[]; filters?: RouteFilter[] }[] = route.spec.rules ?? [];
  const references = rules.flatMap(({ backendRefs = [], filters = [] }) => [
    ...backendRefs,
    ...filters.flatMap(({ requestMirror }) => (requestMirror ? [requestMirror.backendRef] : [])),
  ]);
  const all = references.map((reference) => resolveBackend(kind, route, reference, objects));
  return all.find(({ ok }) => !ok) ?? OK;
}

/** Older routes first, then by name: whose match counts where two are alike. */
export const byAge = (a: AnyRoute, b: AnyRoute): number => (ageOf(a) < ageOf(b) ? -1 : 1);
const ageOf = ({ metadata }: AnyRoute) => `${metadata.creationTimestamp ?? ''} ${keyOf({ metadata })}`;
