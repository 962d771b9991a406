/**
 * Translates Ingresses to a {@link RoutingTable}. An invalid part of an Ingress is left out and reported. Conflicts
 * between namespaces are settled afterwards, in host-ownership.ts. Pure.
 */
import { atOnce } from '../../base/steps.js';
import { expectsCertificates } from '../../api/gateway/certificate-requests.js';
import { regexProblem } from '../../api/gateway/regex.js';
import { INGRESSES } from '../../api/resource.js';
import { ingressAnnotations, isFalse, isTrue } from '../../api/skein/ingress-annotations.js';
import { restrictionOf } from '../../api/skein/ingress-class.js';
import type { Secret } from '../../api/types/core-v1.js';
import type { HTTPIngressPath, Ingress, IngressBackend } from '../../api/types/networking-v1.js';
import type { ObjectSteps } from '../../client/shared-work.js';
import type { Subject } from '../../client/supervisor.js';
import { readOptions } from './annotations.js';
import { isUsableUser, usersIn, type User } from '../../api/gateway/basic-auth.js';
import { escapeRegex, isHostname } from './emitter.js';
import type { ForwardAuthPolicy } from './forward-auth-annotations.js';
import { readKeyPair, secretText } from './key-pair.js';
import { originOf } from './origin.js';
import { decodedPath } from './request-path.js';
import { MAX_ROUTES_PER_OBJECT, oldestFirst } from './routes.js';
import type {
  Canary,
  Certificate,
  Origin,
  Passthrough,
  Problem,
  Route,
  RouteOptions,
  RoutingTable,
  Target,
} from './routes.js';

type SecretOf = (namespace: string, name: string) => Secret | undefined;

/** `ingresses` are those of skein's class. */
export const routesOf = (
  ingresses: readonly Ingress[],
  secretOf: SecretOf,
  settings: ForwardAuthPolicy,
): RoutingTable => atOnce(ingressSteps(ingresses, secretOf, settings));

/** For the Ingresses in `closed`, only the paths are read, and they respond with 503. */
export function* ingressSteps(
  ingresses: readonly Ingress[],
  secretOf: SecretOf,
  settings: ForwardAuthPolicy,
  closed: ReadonlySet<Ingress> = new Set(),
): ObjectSteps<RoutingTable> {
  const problems: Problem[] = [];
  const readers = oldestFirst(
    ingresses.map((ingress) => new IngressReader(ingress, secretOf, settings, problems, closed.has(ingress))),
  );
  const primaries = readers.filter((reader) => !reader.isCanary);
  const routes = new Map<string, Route>();
  for (const reader of primaries) {
    yield reader.subject;
    for (const route of reader.routes()) {
      if (!routes.has(placeOf(route))) routes.set(placeOf(route), reader.isClosed ? { ...route, targets: [] } : route);
    }
  }
  yield;
  const hosts = new Set([...routes.values()].map(({ host }) => host));
  for (const route of primaries.flatMap((reader) => reader.wwwRedirects())) {
    if (!hosts.has(route.host)) routes.set(placeOf(route), route);
  }
  for (const reader of readers.filter(({ isCanary }) => isCanary)) {
    yield reader.subject;
    reader.addCanaries(routes);
  }
  const certificates: Certificate[][] = [];
  for (const reader of readers.filter(({ hasCertificates }) => hasCertificates)) {
    yield reader.subject;
    certificates.push(reader.certificates());
  }
  yield;
  const ports = [
    { port: settings.httpPort, tls: false },
    { port: settings.httpsPort, tls: true },
  ];
  return {
    routes: [...routes.values()],
    certificates: certificates.flat(),
    passthroughs: primaries.flatMap((reader) => reader.passthroughs()),
    hosts: [],
    ports: ingresses.length > 0 ? ports : [],
    problems,
  };
}

/** Includes the namespace, so that a canary finds only routes of its own. */
const placeOf = ({ origin, host, path, match }: Route) => `${origin.namespace} ${match} ${host} ${path}`;

const REGEX_MARKS = /[\\^$|?*+()[\]{}]/;

const CLOSED = 'all requests get 503, because the Ingress would be unprotected';

class IngressReader {
  readonly origin: Origin;
  private readonly annotations: ReadonlyMap<string, string>;
  private readonly ports: readonly number[];
  private readonly tlsHosts: ReadonlySet<string>;

  constructor(
    private readonly ingress: Ingress,
    private readonly secretOf: SecretOf,
    private readonly settings: ForwardAuthPolicy,
    private readonly problems: Problem[],
    readonly isClosed: boolean,
  ) {
    this.origin = originOf(ingress);
    this.annotations = ingressAnnotations(ingress.metadata.annotations);
    this.ports = [settings.httpPort, settings.httpsPort];
    this.tlsHosts = new Set((ingress.spec?.tls ?? []).flatMap(({ hosts = [] }) => hosts));
  }

  get subject(): Subject {
    return { resource: INGRESSES, object: this.ingress };
  }

  get hasCertificates(): boolean {
    return !this.isClosed && (this.ingress.spec?.tls?.length ?? 0) > 0;
  }

  get isCanary(): boolean {
    return this.has('canary');
  }

  certificates(): Certificate[] {
    const { origin } = this;
    return (this.ingress.spec?.tls ?? []).flatMap(({ hosts = [], secretName }) => {
      if (!secretName) return [];
      const secret = this.secretOf(origin.namespace, secretName);
      if (!secret && expectsCertificates(this.ingress)) return [];
      const pair = secret ? readKeyPair(secret) : { problem: 'does not exist' };
      if ('problem' in pair) {
        this.problem('CertificateNotUsed', `Secret ${secretName} ${pair.problem}`);
        return [];
      }
      const { pem, keyType, names } = pair;
      const served = hosts.length === 0 ? { hosts: names, implicit: true } : { hosts: hosts.filter(isHostname) };
      return [
        { origin, secret: `${origin.namespace}/${secretName}`, pem, keyType, port: this.settings.httpsPort, ...served },
      ];
    });
  }

  routes(): Route[] {
    const { rules = [], defaultBackend } = this.ingress.spec ?? {};
    const aliases = this.validHosts((this.annotations.get('server-alias') ?? '').split(/[\s,]+/).filter(Boolean));
    const paths = rules.reduce((sum, { http }) => sum + (http?.paths?.length ?? 0), 0);
    if (paths * (aliases.length + 1) + rules.length > MAX_ROUTES_PER_OBJECT) {
      this.problem('RouteNotUsed', `its hosts, aliases and paths combine to more than ${MAX_ROUTES_PER_OBJECT} routes`);
      return [];
    }
    const options = this.options();
    const routes = rules.flatMap(({ host, http }) => {
      const own = this.validHosts([host || '*']);
      return (http?.paths ?? [])
        .flatMap((path) => this.pathRoute(path, options) ?? [])
        .flatMap((route) => [
          ...own.map((one) => ({ ...route, ...this.site(one) })),
          ...aliases.map((alias) => ({ ...route, ...this.site(alias), implicit: true })),
        ]);
    });
    const fallback = defaultBackend && this.targetOf(defaultBackend);
    if (!fallback) return routes;
    const { rewrite: _, ...unchanged } = options;
    const route = { path: '/', match: 'prefix', targets: [fallback], options: unchanged, implicit: true } as const;
    const hosts = this.validHosts([...new Set(['*', ...rules.map(({ host }) => host || '*')])]);
    return [...routes, ...hosts.map((host) => ({ ...route, ...this.site(host) }))];
  }

  /** As in ingress-nginx, the backend of the path `/` gets the connections, or else that of the first path. */
  passthroughs(): Passthrough[] {
    if (this.isClosed || !this.has('ssl-passthrough')) return [];
    return (this.ingress.spec?.rules ?? []).flatMap(({ host = '', http }) => {
      const paths = http?.paths ?? [];
      const backend = (paths.find(({ path }) => path === '/') ?? paths[0])?.backend;
      const target = backend && this.targetOf(backend);
      const port = this.settings.httpsPort;
      return target && isHostname(host) ? [{ origin: this.origin, port, host, targets: [target] }] : [];
    });
  }

  /** Redirects `www.example.com` to `example.com`, or the reverse, whichever the Ingress has. */
  wwwRedirects(): Route[] {
    if (!this.has('from-to-www-redirect')) return [];
    return (this.ingress.spec?.rules ?? []).flatMap(({ host = '' }): Route[] => {
      const other = host.startsWith('www.') ? host.slice('www.'.length) : `www.${host}`;
      if (!isHostname(host) || !isHostname(other) || host.startsWith('*')) return [];
      const { origin, ports } = this;
      const options = { redirectTo: { code: 308, host } };
      return [{ origin, ports, host: other, path: '/', match: 'prefix', targets: [], options, implicit: true }];
    });
  }

  /** Attaches this Ingress to the routes of its namespace that have the same host and path. */
  addCanaries(routes: Map<string, Route>): void {
    const rules = this.canaryRules();
    if (!rules) return;
    for (const route of this.routes()) {
      if (route.options.closed) continue;
      // A canary inherits `use-regex` and `rewrite-target`, so its path may be a pattern only in the main Ingress.
      const primary = routes.get(placeOf(route)) ?? routes.get(placeOf({ ...route, match: 'regex' }));
      const place = `${route.host}${route.path}`;
      if (!primary) this.problem('CanaryWithoutMain', `no other Ingress in this namespace has ${place}`);
      else if (!primary.canary)
        routes.set(placeOf(primary), { ...primary, canary: { ...rules, targets: route.targets } });
      else if (primary.canary.origin !== this.origin) this.problem('RouteNotUsed', `${place} already has a canary`);
    }
  }

  private canaryRules(): Omit<Canary, 'targets'> | undefined {
    const get = (name: string) => this.annotations.get(name) || undefined;
    const [name, value, pattern] = ['', '-value', '-pattern'].map((end) => get(`canary-by-header${end}`));
    const cookie = get('canary-by-cookie');
    const weight = Number(get('canary-weight') ?? 0);
    const total = Number(get('canary-weight-total') ?? 100);
    if (!(weight >= 0 && total > 0 && weight <= total && Number.isFinite(total))) {
      this.problem('AnnotationNotUsed', `canary-weight must be between 0 and ${total}`);
      return undefined;
    }
    const match = value === undefined ? (pattern === undefined ? {} : { pattern }) : { value };
    return {
      origin: this.origin,
      weight,
      total,
      ...(name === undefined ? {} : { header: { name, ...match } }),
      ...(cookie === undefined ? {} : { cookie }),
    };
  }

  private options(): RouteOptions {
    if (this.isClosed) return { closed: true };
    const restriction = restrictionOf(this.ingress);
    if (restriction !== undefined) {
      this.problem('AnnotationNotUsed', `${restriction} cannot be applied; ${CLOSED}`);
      return { closed: true };
    }
    const context = { ...this.settings, owner: this.origin.owner };
    const { options, problems, unprotected } = readOptions(this.annotations, context);
    if (problems.length > 0) {
      const closed = unprotected ? `; ${CLOSED}` : '';
      this.problem('AnnotationNotUsed', `${problems.join('; ')}${closed}`);
    }
    const auth = this.basicAuth();
    // If it were left out instead, a shorter path of another Ingress could serve its requests unprotected.
    return unprotected || auth === 'unusable' ? { closed: true } : { ...options, ...(auth ? { auth } : {}) };
  }

  private validHosts(hosts: readonly string[]): string[] {
    return hosts.filter((host) => {
      const valid = host === '*' || isHostname(host);
      if (!valid) this.problem('RouteNotUsed', `"${host}" is not a host name`);
      return valid;
    });
  }

  private pathRoute({ path: given = '', pathType, backend }: HTTPIngressPath, common: RouteOptions) {
    const target = this.targetOf(backend);
    if (!target) return undefined;
    const { rewrite, ...unchanged } = common;
    const rewrites = rewrite !== undefined || (this.isClosed && this.annotations.has('rewrite-target'));
    const regex = REGEX_MARKS.test(given) && (this.has('use-regex') || rewrites);
    const path = regex ? given : decodedPath(given || '/');
    const problem = pathProblem(path, regex);
    if (problem !== undefined) {
      this.problem('RouteNotUsed', `the path "${path}" ${problem}`);
      return undefined;
    }
    const match: Route['match'] = regex ? 'regex' : pathType === 'Exact' ? 'exact' : 'prefix';
    // This follows ingress-nginx: the path `/` with the target `/` would otherwise turn every request into one for `/`.
    if (rewrite?.target === path) return { path, match, targets: [target], options: unchanged };
    const options = rewrite
      ? { ...common, rewrite: { ...rewrite, pattern: regex ? path : escapeRegex(path) } }
      : common;
    return { path, match, targets: [target], options };
  }

  private site(host: string): Pick<Route, 'origin' | 'ports' | 'host' | 'httpsRedirect'> {
    const secured = this.tlsHosts.has(host) || this.tlsHosts.has(host.replace(/^[^.]+/, '*'));
    const httpsRedirect = this.has('force-ssl-redirect') || (secured && !isFalse(this.annotations.get('ssl-redirect')));
    return { origin: this.origin, ports: this.ports, host, httpsRedirect };
  }

  private targetOf(backend: IngressBackend | undefined): Target | undefined {
    const service = backend?.service;
    if (!service) {
      this.problem('RouteNotUsed', 'only Services can be backends, not other resources');
      return undefined;
    }
    const port = service.port?.number ?? service.port?.name;
    if (port === undefined) return undefined;
    return { service: `${this.origin.namespace}/${service.name}`, port, weight: 1 };
  }

  private basicAuth(): RouteOptions['auth'] | 'unusable' {
    const reference = this.annotations.get('auth-secret');
    if (this.annotations.get('auth-type') !== 'basic' || reference === undefined) return undefined;
    const own = this.origin.namespace;
    const [namespace = own, name = ''] = reference.includes('/') ? reference.split('/') : [own, reference];
    // An Ingress may not use another namespace's Secret.
    const secret = namespace === own ? this.secretOf(namespace, name) : undefined;
    const users = secret ? usersOf(secret, this.annotations.get('auth-secret-type') === 'auth-map') : [];
    if (users.length > 0) return { realm: this.annotations.get('auth-realm') || 'Authentication Required', users };
    const why = secret
      ? 'has no usable password (use htpasswd -B with a cost of at most 12; MD5 is not supported)'
      : `does not exist in namespace ${own}`;
    this.problem('RouteNotUsed', `auth-secret: Secret ${reference} ${why}`);
    return 'unusable';
  }

  private has(flag: string): boolean {
    return isTrue(this.annotations.get(flag));
  }

  private problem(reason: string, message: string): void {
    this.problems.push({ owner: this.origin.owner, reason, message });
  }
}

/** Reads users from `name:hash` lines in the key `auth`, or with `isMap` from one key for each user. */
function usersOf(secret: Secret, isMap: boolean): User[] {
  const users = isMap
    ? Object.keys(secret.data ?? {}).map((name): User => [name, secretText(secret, name).trim()])
    : usersIn(secretText(secret, 'auth'));
  return users.filter(isUsableUser);
}

function pathProblem(path: string, regex: boolean): string | undefined {
  if (/\s/.test(path)) return 'contains white space';
  if (regex) return regexProblem(path);
  return path.startsWith('/') ? undefined : 'does not start with a slash';
}
