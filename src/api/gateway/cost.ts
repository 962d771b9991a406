/** What the routes of Gateway API cost, estimated without attaching them. Pure. */
import type { Budget } from '../skein/namespace-budget.js';
import { keyOf } from '../object.js';
import type { AnyRoute, BackendReference, Gateway, ParentReference } from '../types/gateway-v1.js';
import { commonHosts } from './hostnames.js';
import { GATEWAY_GROUP } from './references.js';

/** One budget for Ingresses and Gateway API objects together. */
export const ROUTING_BUDGET: Budget = { name: 'Ingresses and Gateway routes', limit: 50_000 };

/** The cost of one routing table entry. */
export const ROUTE_COST = 2;
/** This many comparisons of host names, or bytes of an object's rules, count as one unit. */
const COMPARISONS_PER_UNIT = 64;
export const BYTES_PER_UNIT = 512;

export type ParentOf = (reference: ParentReference, route: AnyRoute) => Gateway | undefined;

export function parentsAmong(gateways: readonly Gateway[]): ParentOf {
  const byKey = new Map(gateways.map((gateway) => [keyOf(gateway), gateway]));
  return ({ group = GATEWAY_GROUP, kind = 'Gateway', name, namespace }, { metadata }) =>
    group === GATEWAY_GROUP && kind === 'Gateway' ? byKey.get(`${namespace ?? metadata.namespace}/${name}`) : undefined;
}

/** A route without a parent of ours is another controller's, and costs nothing here. */
export const hasParent = (route: AnyRoute, parentOf: ParentOf): boolean =>
  (route.spec.parentRefs ?? []).some((reference) => parentOf(reference, route) !== undefined);

/** What the rules of all kinds of route may have. */
export interface RouteRule {
  readonly matches?: readonly { readonly headers?: readonly unknown[]; readonly queryParams?: readonly unknown[] }[];
  readonly filters?: readonly unknown[];
  readonly backendRefs?: readonly BackendReference[];
}

export const rulesOf = ({ spec }: AnyRoute) => (spec.rules ?? [{}]) as readonly RouteRule[];

const known = new WeakMap<AnyRoute, { readonly parents: readonly (Gateway | undefined)[]; readonly cost: number }>();

/**
 * The route's listeners times its hosts times its matches. API objects are frozen and shared, so the cost is computed
 * once for the same parents.
 */
export function routeCost(route: AnyRoute, parentOf: ParentOf): number {
  const { parentRefs = [], hostnames = [] } = route.spec;
  const parents = parentRefs.map((reference) => parentOf(reference, route));
  const last = known.get(route);
  if (last?.parents.every((one, index) => one === parents[index])) return last.cost;
  let perHost = 0;
  for (const { matches = [], ...rest } of rulesOf(route)) {
    const size = Math.floor(JSON.stringify(rest).length / BYTES_PER_UNIT);
    for (const { headers = [], queryParams = [] } of matches.length > 0 ? matches : [{}]) {
      perHost += ROUTE_COST + size + headers.length + queryParams.length;
    }
  }
  let [hosts, comparisons] = [0, 0];
  for (const [index, { sectionName, port }] of parentRefs.entries()) {
    const listeners = parents[index]?.spec.listeners ?? [];
    for (const listener of listeners) {
      if ((sectionName ?? listener.name) !== listener.name || (port ?? listener.port) !== listener.port) continue;
      const common = commonHosts(listener.hostname, hostnames).length;
      hosts += common;
      comparisons += hostnames.length + common * listeners.length;
    }
  }
  const cost = 1 + Math.max(hosts, 1) * perHost + Math.floor(comparisons / COMPARISONS_PER_UNIT);
  known.set(route, { parents, cost });
  return cost;
}
