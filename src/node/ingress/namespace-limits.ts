/** Bounds what one namespace can cost the HAProxy that all namespaces share. Older routes come first. Pure. */
import { hashCostMs } from '../../api/gateway/basic-auth.js';
import { failClosed } from './rejections.js';
import { oldestFirst, type Problem, type Route, type RoutingTable } from './routes.js';

/** Regular expressions that one request can be tested against, for each namespace on its host. */
const MAX_PATTERNS_PER_HOST = 200;
/** Patterns, header matches and canaries are scanned in order, while plain paths are looked up in a tree. */
const MAX_SCANNED_ROUTES = 2000;
/** HAProxy computes every password hash once when it loads a configuration. */
const MAX_HASHING_MS = 4000;

export const patternsOf = ({ match, conditions = [], canary }: Route): number =>
  Number(match === 'regex') +
  conditions.filter(({ pattern }) => pattern).length +
  Number(canary?.header?.pattern !== undefined);

export function applyNamespaceLimits(table: RoutingTable): RoutingTable {
  const used = new Map<string, number>();
  const exceeds = (key: string, amount: number, limit: number) => {
    if (amount === 0) return false;
    const total = (used.get(key) ?? 0) + amount;
    if (total <= limit) used.set(key, total);
    return total > limit;
  };
  const overHashing = new Map<object, boolean>();
  const loaded = new Set<string>();
  const hashesTooLong = ({ origin, options: { auth } }: Route) => {
    if (!auth) return false;
    if (!overHashing.has(auth)) {
      const key = JSON.stringify([origin.namespace, auth.users]);
      const ms = loaded.has(key) ? 0 : auth.users.reduce((sum, [, hash]) => sum + hashCostMs(hash), 0);
      overHashing.set(auth, exceeds(`hashing ${origin.namespace}`, ms, MAX_HASHING_MS));
      if (!overHashing.get(auth)) loaded.add(key);
    }
    return overHashing.get(auth) === true;
  };

  const problems: Problem[] = [...table.problems];
  const replaced = new Map<Route, Route[]>();
  const refuse = (route: Route, message: string, rest: Route[]) => {
    problems.push({ owner: route.origin.owner, reason: 'RouteNotUsed', message });
    replaced.set(route, rest);
  };
  for (const route of oldestFirst(table.routes)) {
    const { origin, host, ports, match, conditions = [], canary } = route;
    const scanned = match === 'regex' || conditions.length > 0 || canary !== undefined;
    if (exceeds(`patterns ${origin.namespace} ${host} ${ports[0]}`, patternsOf(route), MAX_PATTERNS_PER_HOST)) {
      refuse(
        route,
        `the namespace has more than ${MAX_PATTERNS_PER_HOST} regular expressions for ${host}`,
        match === 'regex' ? [] : failClosed(route),
      );
    } else if (exceeds(`scanned ${origin.namespace}`, Number(scanned), MAX_SCANNED_ROUTES)) {
      const message = `the namespace has more than ${MAX_SCANNED_ROUTES} routes with regular expressions, conditions or canaries`;
      refuse(route, message, match === 'regex' ? [] : failClosed(route));
    } else if (hashesTooLong(route)) {
      refuse(
        route,
        'auth-secret: the namespace has too many password hashes; use fewer users or a lower cost',
        failClosed(route),
      );
    }
  }
  return { ...table, routes: table.routes.flatMap((route) => replaced.get(route) ?? route), problems };
}
