/**
 * Keeps namespaces from taking each other's hosts. A host is served only for its owner (api/gateway/host-record.ts) and
 * for those that it is shared with. What has no owner, such as the catch-all, goes to the oldest object on each port.
 *
 * The others may add paths of their own, as in ingress-nginx. They cannot replace or shadow the owner's or an older
 * path, answer ACME challenges, add an alias or default backend, pass TLS through, or replace the certificate. Routes
 * of one Gateway count as one party, because the Gateway's `allowedRoutes` admitted them. Pure.
 */
import type { Steps } from '../../base/steps.js';
import { admits, namesCovering, ownerOf, siteOf as recordedSite } from '../../api/gateway/host-record.js';
import type { HostOwner, HostOwners } from '../../api/gateway/host-record.js';
import { literalPrefix } from '../../api/gateway/regex.js';
import { hasAccessControl, oldestFirst } from './routes.js';
import type { Certificate, Origin, Problem, Route, RoutingTable } from './routes.js';

const ACME_PATH = '/.well-known/acme-challenge/';

const isRelated = (a: Origin, b: Origin) =>
  a.namespace === b.namespace || (a.gateway !== undefined && a.gateway === b.gateway);

interface Claim {
  readonly origin: Origin;
  readonly port: number;
  readonly host: string;
  /**
   * A Gateway's own address. TLS is handled before addresses are told apart, so it is ignored for certificates and
   * passthrough.
   */
  readonly at?: string | undefined;
}

const siteOf = ({ at = '', port, host }: Claim) => `${at} ${port} ${host}`;

export interface Ownership {
  readonly owners: HostOwners;
  /** The ports of Ingresses on this node. */
  readonly webPorts: readonly number[];
}

const NOT_SHARED = 'the host belongs to another namespace, which does not share it';

function recordedOwner({ owners, webPorts }: Ownership, { host, port }: Claim): HostOwner | undefined {
  return (webPorts.includes(port) ? ownerOf(owners, host) : undefined) ?? ownerOf(owners, recordedSite(host, port));
}

const isExcluded = (ownership: Ownership, claim: Claim) =>
  !admits(recordedOwner(ownership, claim), {
    namespace: claim.origin.namespace,
    through: claim.origin.gateway?.split('/')[0],
  });

/** Among the owner's entries, and among the others, the oldest comes first. */
function ownersFirst<T extends { readonly origin: Origin }>(
  entries: readonly T[],
  ownerFor: (entry: T) => HostOwner | undefined,
): T[] {
  const byRole = Map.groupBy(
    oldestFirst(entries),
    (one) => (ownerFor(one) ?? one.origin).namespace === one.origin.namespace,
  );
  return [...(byRole.get(true) ?? []), ...(byRole.get(false) ?? [])];
}

/** While the owner does not serve a name, as after `skein down`, its visitors must not reach another's catch-all. */
function vacantHosts({ owners, webPorts }: Ownership, claims: readonly Claim[]): Claim[] {
  const byHost = Map.groupBy(claims, ({ host }) => host);
  return [...owners].flatMap(([site, { namespace }]) => {
    const [host = '', own] = site.split(':');
    const ports = own === undefined ? [...webPorts, 80, 443] : [Number(own)];
    const near = [...namesCovering(host), '*']
      .flatMap((name) => byHost.get(name) ?? [])
      .filter(({ port }) => ports.includes(port));
    if (near.some(({ origin }) => origin.namespace === namespace)) return [];
    const origin = { owner: `Namespace//${namespace}`, namespace, age: '' };
    return Array.from(new Set(near.map(({ port }) => port)), (port) => ({ origin, port, host }));
  });
}

class Owners {
  private readonly oldest = new Map<string, Origin>();

  static *of(claims: readonly Claim[]): Steps<Owners> {
    const owners = new Owners();
    for (const claim of claims) {
      if (!owners.oldest.has(siteOf(claim))) owners.oldest.set(siteOf(claim), claim.origin);
      yield;
    }
    return owners;
  }

  /** Whether the host, or else the closest wildcard above it, belongs to another namespace. */
  isForeign(claim: Claim): boolean {
    const owner = namesCovering(claim.host)
      .map((host) => this.oldest.get(siteOf({ ...claim, host })))
      .find((one) => one !== undefined);
    return owner !== undefined && !isRelated(owner, claim.origin);
  }
}

export function* isolateNamespaces(table: RoutingTable, ownership: Ownership): Steps<RoutingTable> {
  const problems: Problem[] = [...table.problems];
  const asked: Claim[] = [
    ...table.routes.flatMap(({ origin, host, at, ports }) => ports.map((port) => ({ origin, host, at, port }))),
    ...table.hosts,
    ...table.passthroughs,
  ];
  const admitted = asked.filter((claim) => !isExcluded(ownership, claim));
  const vacant = vacantHosts(ownership, admitted);
  const claims = ownersFirst([...vacant, ...admitted], (claim) => recordedOwner(ownership, claim));
  const owners = yield* Owners.of(claims);
  const hasAddresses = claims.some(({ at }) => at !== undefined);
  const tlsOwners = hasAddresses ? yield* Owners.of(claims.map((claim) => ({ ...claim, at: undefined }))) : owners;
  const routes = yield* allowedRoutes(table.routes, ownership, owners, problems);
  const passthroughs = oldestFirst(table.passthroughs).filter((one) => {
    if (!isExcluded(ownership, one) && !tlsOwners.isForeign(one)) return true;
    const message = `TLS is not passed through for ${one.host}: the host belongs to another namespace`;
    problems.push({ owner: one.origin.owner, reason: 'RouteNotUsed', message });
    return false;
  });
  return {
    ...table,
    routes,
    passthroughs,
    hosts: [...table.hosts.filter((one) => !isExcluded(ownership, one)), ...vacant],
    certificates: allowedCertificates(table.certificates, routes, tlsOwners, problems),
    problems,
  };
}

/** Keeps the order of `routes`, which decides between equal routes of one party. */
function* allowedRoutes(
  routes: readonly Route[],
  ownership: Ownership,
  owners: Owners,
  problems: Problem[],
): Steps<Route[]> {
  const sites = new Map<string, SitePaths>();
  const allowed = new Map<Route, Route>();
  const ownerFor = ({ origin, host, ports: [port = 0] }: Route) => recordedOwner(ownership, { origin, host, port });
  for (const route of ownersFirst(routes, ownerFor)) {
    yield;
    const { origin, host, at } = route;
    const ports = route.ports.filter((port) => {
      const claim = { origin, host, at, port };
      const paths = sites.get(siteOf(claim)) ?? new SitePaths();
      sites.set(siteOf(claim), paths);
      const conflict = isExcluded(ownership, claim) ? NOT_SHARED : conflictOf(route, claim, owners, paths);
      if (conflict === undefined) paths.add(route);
      // Every Ingress with a default backend offers to be the catch-all, and only one can be.
      else if (!(route.implicit && host === '*')) {
        problems.push({ owner: origin.owner, reason: 'RouteNotUsed', message: `${host}${route.path}: ${conflict}` });
      }
      return conflict === undefined;
    });
    if (ports.length === 0) continue;
    allowed.set(route, withoutForeignAcme(ports.length === route.ports.length ? route : { ...route, ports }, owners));
  }
  return routes.flatMap((route) => allowed.get(route) ?? []);
}

/**
 * A path such as `/.well-known` or `/(.*)` covers ACME challenges, and whoever answers them can get a certificate for
 * the host.
 */
function withoutForeignAcme(route: Route, owners: Owners): Route {
  const { origin, host, at, ports, options } = route;
  const covers = host !== '*' && ACME_PATH.startsWith(scopeOf(route));
  const refusesAcme = covers && ports.some((port) => owners.isForeign({ origin, host, at, port }));
  return refusesAcme ? { ...route, options: { ...options, refusesAcme } } : route;
}

function conflictOf(route: Route, claim: Claim, owners: Owners, paths: SitePaths): string | undefined {
  if (paths.isTaken(route)) return 'an older object in another namespace serves this path';
  const forOwnerOnly = (route.implicit && route.host !== '*') || scopeOf(route).startsWith(ACME_PATH);
  return forOwnerOnly && owners.isForeign(claim) ? 'the host belongs to another namespace' : undefined;
}

/** What all paths of a route start with, if a slash is appended to them. */
function scopeOf({ match, path }: Route): string {
  if (match === 'regex') return literalPrefix(path);
  let end = path.length;
  while (path[end - 1] === '/') end--;
  return `${path.slice(0, end)}/`;
}

/**
 * The routes that one site already has. Exact paths are tried first, then the longest pattern, then the longest prefix.
 */
class SitePaths {
  private readonly exact = new Map<string, Origin>();
  private readonly others = new Map<string, Origin>();
  /** The length of each scope's shortest pattern; 0 if it has a prefix path, which is tried after every pattern. */
  private readonly shortest = new Map<string, number>();

  add(route: Route): void {
    const [paths, key] = route.match === 'exact' ? [this.exact, route.path] : [this.others, scopeOf(route)];
    if (!paths.has(key)) paths.set(key, route.origin);
    if (route.match === 'exact') return;
    const length = route.match === 'regex' ? route.path.length : 0;
    this.shortest.set(key, Math.min(length, this.shortest.get(key) ?? Infinity));
  }

  isTaken(route: Route): boolean {
    const isForeign = (origin: Origin | undefined) => origin !== undefined && !isRelated(origin, route.origin);
    const scope = scopeOf(route);
    if (route.match === 'regex') {
      // `/(.*)` only gets what `/api/(.*)` leaves. But with an access control, a pattern can refuse any request in its
      // scope.
      const mayFollow = !hasAccessControl(route.options);
      const follows = (older: string) =>
        mayFollow && older.length > scope.length && (this.shortest.get(older) ?? 0) > route.path.length;
      return [...this.others].some(
        ([older, origin]) => isForeign(origin) && older.toLowerCase().startsWith(scope) && !follows(older),
      );
    }
    return isForeign(this.others.get(scope)) || (route.match === 'exact' && isForeign(this.exact.get(route.path)));
  }
}

/**
 * A host gets the certificates of one party: its owner's, or if that has none, those of the oldest other party that
 * serves it.
 */
function allowedCertificates(
  certificates: readonly Certificate[],
  routes: readonly Route[],
  owners: Owners,
  problems: Problem[],
): Certificate[] {
  const ordered = oldestFirst(certificates);
  const claimOf = ({ origin, port }: Certificate, host: string): Claim => ({ origin, port, host });
  const served = new Set(routes.map(({ origin, host }) => `${origin.gateway ?? origin.namespace} ${host}`));
  const holders = new Map<string, Origin>();
  const hold = (claim: Claim) => holders.has(siteOf(claim)) || holders.set(siteOf(claim), claim.origin);
  const claims = ordered.flatMap((certificate) => certificate.hosts.map((host) => claimOf(certificate, host)));
  for (const claim of claims) if (!owners.isForeign(claim)) hold(claim);
  for (const claim of claims) {
    const { origin, host } = claim;
    const wildcard = holders.get(siteOf({ ...claim, host: host.replace(/^[^.]+/, '*') }));
    const coveredByOwner = wildcard !== undefined && !owners.isForeign({ ...claim, origin: wildcard });
    if (!coveredByOwner && served.has(`${origin.gateway ?? origin.namespace} ${host}`)) hold(claim);
  }
  return ordered.map((certificate) => {
    const hosts = certificate.hosts.filter((host) => {
      const holder = holders.get(siteOf(claimOf(certificate, host)));
      if (holder && isRelated(holder, certificate.origin)) return true;
      const message = `Secret ${certificate.secret} is not used for ${host}: the host belongs to another namespace`;
      if (!certificate.implicit)
        problems.push({ owner: certificate.origin.owner, reason: 'CertificateNotUsed', message });
      return false;
    });
    return { ...certificate, hosts };
  });
}
