/**
 * Gateways with their routes to a {@link RoutingTable}. Pure. Which route is attached where is decided by
 * `api/gateway`.
 */
import { parseDuration } from '../../api/duration.js';
import { keyOf, type Stored } from '../../api/object.js';
import {
  byAge,
  resolveBackend,
  type AttachedRoute,
  type Attachments,
  type GatewayObjects,
  type ServedListener,
} from '../../api/gateway/attachment.js';
import { isUsable } from '../../api/gateway/listeners.js';
import type { Service } from '../../api/types/core-v1.js';
import type {
  AnyRoute,
  BackendReference,
  Gateway,
  GRPCRoute,
  HeaderModifier,
  HTTPRoute,
  HTTPRouteMatch,
  PathModifier,
  RouteFilter,
  ValueMatch,
} from '../../api/types/gateway-v1.js';
import { isHostname } from './emitter.js';
import { readKeyPair } from './key-pair.js';
import { originOf } from './origin.js';
import { decodedPath } from './request-path.js';
import { MAX_ROUTES_PER_OBJECT } from './routes.js';
import type {
  Certificate,
  Condition,
  HeaderChange,
  ListenPort,
  Origin,
  Passthrough,
  Problem,
  Route,
  RouteOptions,
  RoutingTable,
  Target,
} from './routes.js';

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

export interface GatewayServices extends Pick<GatewayObjects, 'grants'> {
  /** The address of a pool that a Gateway has for itself. */
  addressOf(gateway: Gateway): string | undefined;
  serviceOf(namespace: string, name: string): Service | undefined;
}

export function gatewayRoutes({ listeners }: Pick<Attachments, 'listeners'>, services: GatewayServices): RoutingTable {
  const usable = listeners.filter(isUsable);
  const attached = usable.flatMap(({ gateway, listener, routes }) =>
    routes.map((route) => ({
      port: listener.port,
      at: services.addressOf(gateway),
      origin: originOf(route.route, route.kind, gateway),
      ...route,
    })),
  );
  const oldest = attached.toSorted((a, b) => byAge(a.route, b.route));
  const ports = new Map<number, ListenPort>();
  for (const { listener } of usable) {
    ports.set(listener.port, { port: listener.port, tls: listener.protocol !== 'HTTP' });
  }
  const problems: Problem[] = [];
  return {
    routes: withinLimit(oldest, problems).flatMap((one) =>
      one.kind === 'TLSRoute' ? [] : new RuleReader(one, services).routes(),
    ),
    certificates: usable.flatMap((listener) => certificatesOf(listener, problems)),
    problems,
    ports: [...ports.values()],
    hosts: usable
      .filter(({ listener }) => listener.protocol !== 'TLS')
      .map(({ gateway, listener: { port, hostname = '*' } }) => ({
        port,
        host: hostname,
        origin: originOf(gateway, 'Gateway', gateway),
        at: services.addressOf(gateway),
      })),
    passthroughs: oldest.flatMap((one) => passthroughsOf(one, services)),
  };
}

/** Leaves out the route objects whose listeners, hosts and matches multiply to too many routes. */
function withinLimit(attached: readonly Placed[], problems: Problem[]): Placed[] {
  const sizes = new Map<string, number>();
  for (const { origin, route, hosts } of attached) {
    const rules: readonly { readonly name?: unknown; readonly matches?: readonly unknown[] }[] = route.spec.rules ?? [];
    const matches = rules.reduce((sum, rule) => sum + (rule.matches?.length || 1), 0);
    sizes.set(origin.owner, (sizes.get(origin.owner) ?? 0) + hosts.length * matches);
  }
  const message = `its listeners, hosts and matches combine to more than ${MAX_ROUTES_PER_OBJECT} routes`;
  for (const [owner, size] of sizes)
    if (size > MAX_ROUTES_PER_OBJECT) problems.push({ owner, reason: 'RouteNotUsed', message });
  return attached.filter(({ origin }) => (sizes.get(origin.owner) ?? 0) <= MAX_ROUTES_PER_OBJECT);
}

function certificatesOf({ gateway, listener, certificates }: ServedListener, problems: Problem[]): Certificate[] {
  const origin = originOf(gateway, 'Gateway', gateway);
  return certificates.flatMap((secret) => {
    const pair = readKeyPair(secret);
    if ('problem' in pair) {
      const message = `Secret ${keyOf(secret)} ${pair.problem}`;
      problems.push({ owner: origin.owner, reason: 'CertificateNotUsed', message });
      return [];
    }
    const { pem, keyType, names } = pair;
    const hosts =
      listener.hostname === undefined
        ? { hosts: names, implicit: true }
        : { hosts: [listener.hostname].filter(isHostname) };
    return [{ origin, secret: keyOf(secret), pem, keyType, port: listener.port, ...hosts }];
  });
}

type Placed = AttachedRoute & { readonly origin: Origin; readonly port: number; readonly at: string | undefined };

function passthroughsOf({ origin, kind, route, port, hosts }: Placed, services: GatewayServices): Passthrough[] {
  if (kind !== 'TLSRoute') return [];
  const targets = (route.spec.rules ?? []).flatMap(
    ({ backendRefs = [] }) => targetsOf(kind, route, backendRefs, services).targets,
  );
  return hosts.map((host) => ({ origin, port, host, targets }));
}

/** Returns the usable targets, and the share of requests that would go to the others. */
function targetsOf(
  kind: Placed['kind'],
  route: Stored<AnyRoute>,
  references: readonly BackendReference[],
  services: GatewayServices,
) {
  const hasService = (namespace: string, name: string) => services.serviceOf(namespace, name) !== undefined;
  const targets: Target[] = [];
  let [all, lost] = [0, 0];
  for (const reference of references) {
    const { name, namespace = route.metadata.namespace, port = 0, weight = 1 } = reference;
    all += weight;
    if (resolveBackend(kind, route, reference, { grants: services.grants, hasService }).ok) {
      targets.push({ service: `${namespace}/${name}`, port, weight });
    } else lost += weight;
  }
  return { targets, failing: all === 0 ? 1 : lost / all };
}

class RuleReader {
  constructor(
    private readonly placed: Placed & { readonly kind: 'HTTPRoute' | 'GRPCRoute' },
    private readonly services: GatewayServices,
  ) {}

  routes(): Route[] {
    const { origin, kind, route, port, at, hosts } = this.placed;
    const rules = kind === 'HTTPRoute' ? httpRules(route as HTTPRoute) : grpcRules(route as GRPCRoute);
    return rules.flatMap(({ matches, filters, backendRefs, timeoutMs }) =>
      matches.flatMap((match) => {
        const { targets, options } = this.serve(match, filters, backendRefs);
        const all = { ...options, ...(timeoutMs === undefined ? {} : { readTimeoutMs: timeoutMs }) };
        const common = { origin, ports: [port], at, strict: true, ...match };
        return hosts.map((host): Route => ({ ...common, host, targets, options: all }));
      }),
    );
  }

  private serve(match: Match, filters: readonly RouteFilter[], references: readonly BackendReference[]) {
    const { kind, route } = this.placed;
    const options: Mutable<RouteOptions> = {};
    for (const filter of filters) this.apply(options, match, filter);
    const { targets, failing } = targetsOf(kind, route, references, this.services);
    if (options.redirectTo) return { targets: [], options };
    if (failing > 0) options.failing = failing;
    const protocol = kind === 'GRPCRoute' ? 'h2c' : this.protocolOf(targets[0]);
    if (protocol) options.protocol = protocol;
    return { targets, options };
  }

  private protocolOf(target: Target | undefined): RouteOptions['protocol'] {
    const [namespace = '', name = ''] = (target?.service ?? '').split('/');
    const ports = this.services.serviceOf(namespace, name)?.spec?.ports;
    return ports?.find(({ port }) => port === target?.port)?.appProtocol === 'kubernetes.io/h2c' ? 'h2c' : undefined;
  }

  private apply(options: Mutable<RouteOptions>, match: Match, filter: RouteFilter): void {
    const { requestHeaderModifier, responseHeaderModifier, requestRedirect, urlRewrite, requestMirror, cors } = filter;
    if (requestHeaderModifier) options.requestChange = changeOf(requestHeaderModifier);
    if (responseHeaderModifier) options.responseChange = changeOf(responseHeaderModifier);
    if (requestRedirect) {
      const { scheme, hostname, port, path, statusCode = 302 } = requestRedirect;
      options.redirectTo = {
        code: statusCode,
        ...(scheme === undefined ? {} : { scheme }),
        ...(hostname === undefined ? {} : { host: hostname }),
        ...(port === undefined ? {} : { port }),
      };
      if (path) options.replacePath = replacementOf(path, match);
    }
    if (urlRewrite?.hostname !== undefined) options.host = urlRewrite.hostname;
    if (urlRewrite?.path) options.replacePath = replacementOf(urlRewrite.path, match);
    if (requestMirror) {
      const { backendRef, percent, fraction } = requestMirror;
      const { targets } = targetsOf(this.placed.kind, this.placed.route, [backendRef], this.services);
      const share = fraction ? (fraction.numerator * 100) / (fraction.denominator ?? 100) : (percent ?? 100);
      options.mirrors = [
        ...(options.mirrors ?? []),
        ...targets.map((target) => ({ target, percent: Math.min(share, 100) })),
      ];
    }
    if (cors) {
      options.cors = {
        dialect: 'gateway',
        origins: cors.allowOrigins ?? [],
        methods: (cors.allowMethods ?? ['GET', 'HEAD', 'POST']).join(', '),
        headers: (cors.allowHeaders ?? []).join(', '),
        credentials: cors.allowCredentials === true,
        maxAgeSeconds: cors.maxAge ?? 5,
        ...(cors.exposeHeaders ? { expose: cors.exposeHeaders.join(', ') } : {}),
      };
    }
  }
}

const changeOf = ({ set = [], add = [], remove = [] }: HeaderModifier): HeaderChange => ({
  set: set.map(({ name, value }) => [name, value]),
  add: add.map(({ name, value }) => [name, value]),
  remove,
});

function replacementOf({ type, replaceFullPath = '/', replacePrefixMatch = '/' }: PathModifier, match: Match) {
  return type === 'ReplaceFullPath' ? { by: replaceFullPath } : { prefix: match.path, by: replacePrefixMatch };
}

type Match = Pick<Route, 'path' | 'match' | 'conditions'> & { readonly path: string };

interface Rule {
  readonly matches: readonly Match[];
  readonly filters: readonly RouteFilter[];
  readonly backendRefs: readonly BackendReference[];
  readonly timeoutMs?: number | undefined;
}

const KINDS = { Exact: 'exact', PathPrefix: 'prefix', RegularExpression: 'regex' } as const;

const httpRules = ({ spec }: HTTPRoute): Rule[] =>
  (spec.rules ?? [{}]).map(({ matches, filters = [], backendRefs = [], timeouts }) => ({
    matches: (matches && matches.length > 0 ? matches : [{}]).map(httpMatch),
    filters,
    backendRefs,
    timeoutMs: shortest(timeouts?.request, timeouts?.backendRequest),
  }));

function httpMatch({ path = {}, headers = [], queryParams = [], method }: HTTPRouteMatch): Match {
  const { type = 'PathPrefix', value = '/' } = path;
  return {
    path: type === 'RegularExpression' ? value : decodedPath(value),
    match: KINDS[type],
    conditions: [
      ...(method === undefined ? [] : [{ of: 'method', name: '', value: method } as const]),
      ...headers.map((one) => conditionOf('header', one)),
      ...queryParams.map((one) => conditionOf('query', one)),
    ],
  };
}

const conditionOf = (of: 'header' | 'query', { type, name, value }: ValueMatch): Condition => ({
  of,
  name: of === 'header' ? name.toLowerCase() : name,
  value,
  ...(type === 'RegularExpression' ? { pattern: true } : {}),
});

/** A call of gRPC is a request for `/SERVICE/METHOD`. */
const grpcRules = ({ spec }: GRPCRoute): Rule[] =>
  (spec.rules ?? [{}]).map(({ matches, filters = [], backendRefs = [] }) => ({
    matches: (matches && matches.length > 0 ? matches : [{}]).map(({ method, headers = [] }) => ({
      ...grpcPath(method),
      conditions: headers.map((one) => conditionOf('header', one)),
    })),
    filters,
    backendRefs,
  }));

function grpcPath(method: { type?: string; service?: string; method?: string } = {}): Pick<Match, 'path' | 'match'> {
  const { type = 'Exact', service, method: name } = method;
  if (service === undefined && name === undefined) return { path: '/', match: 'prefix' };
  if (type === 'RegularExpression' || service === undefined) {
    return { path: `/(?:${service ?? '[^/]+'})/(?:${name ?? '[^/]+'})`, match: 'regex' };
  }
  return name === undefined
    ? { path: `/${service}`, match: 'prefix' }
    : { path: `/${service}/${name}`, match: 'exact' };
}

/** Returns the shortest of durations such as `1m30s`; one of zero is no limit. */
function shortest(...durations: readonly (string | undefined)[]): number | undefined {
  const all = durations.flatMap((text) => parseDuration(text ?? '') || []);
  return all.length === 0 ? undefined : Math.min(...all);
}
