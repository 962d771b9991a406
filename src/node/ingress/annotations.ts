/**
 * Translates the annotations of ingress-nginx (`nginx.ingress.kubernetes.io/…`, or the same names under
 * `ingress.skein.dev/…`) to {@link RouteOptions}. Annotations that only tune nginx are ignored; unsupported ones are
 * reported.
 */
import { isFalse, isTrue, listOf } from '../../api/skein/ingress-annotations.js';
import { canonicalNetwork, isHostname } from './emitter.js';
import { readForwardAuth, type ForwardAuthPolicy } from './forward-auth-annotations.js';
import type { RouteOptions } from './routes.js';

/** Tuning of nginx itself: HAProxy does it, or needs none. */
const WITHOUT_EFFECT = new Set([
  'proxy-buffering',
  'proxy-buffers-number',
  'proxy-buffer-size',
  'proxy-busy-buffers-size',
  'proxy-max-temp-file-size',
  'proxy-request-buffering',
  'proxy-http-version',
  'proxy-next-upstream',
  'proxy-next-upstream-tries',
  'proxy-next-upstream-timeout',
  'client-body-buffer-size',
  'service-upstream',
  'enable-access-log',
  'enable-opentelemetry',
  'http2-push-preload',
  'session-cookie-hash',
  'session-cookie-change-on-failure',
  'proxy-ssl-server-name',
  'backend-protocol',
  'websocket-services',
  'affinity-mode',
  'auth-cache-key',
  'auth-cache-duration',
  'auth-keepalive',
  'auth-keepalive-requests',
  'auth-keepalive-timeout',
  'auth-keepalive-share-vars',
  'auth-always-set-cookie',
]);

/** Read elsewhere: they are about the whole Ingress. */
const STRUCTURAL = new Set([
  'use-regex',
  'server-alias',
  'auth-secret',
  'auth-secret-type',
  'canary',
  'canary-weight',
  'canary-weight-total',
  'canary-by-header',
  'canary-by-header-value',
  'canary-by-header-pattern',
  'canary-by-cookie',
  'ssl-redirect',
  'force-ssl-redirect',
  'from-to-www-redirect',
  'ssl-passthrough',
  'shared-with',
]);

/** Access controls. If one of them cannot be applied, the Ingress fails closed. */
const PROTECTING = new Set([
  'auth-type',
  'auth-url',
  // These may tell the authenticator what to require.
  'auth-snippet',
  'auth-proxy-set-headers',
  'auth-tls-secret',
  'whitelist-source-range',
  'allowlist-source-range',
  'denylist-source-range',
]);

export interface AnnotationContext extends ForwardAuthPolicy {
  /** The Ingress, whose paths share their rate limits. */
  readonly owner: string;
}

export interface ReadOptions {
  readonly options: RouteOptions;
  /** Names of annotations that do nothing here, with the reason. */
  readonly problems: readonly string[];
  /** Whether one of those annotations is an access control. */
  readonly unprotected: boolean;
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] };
type Annotations = ReadonlyMap<string, string>;
/** Returns why the annotation cannot be used, if it cannot. */
type Apply = (
  options: Mutable<RouteOptions>,
  value: string,
  all: Annotations,
  context: AnnotationContext,
) => string | void;

/** Lists, which YAML often folds over several lines. Their items are checked one by one. */
const LISTS = /-source-range$|^limit-(?:white|allow)list$|^cors-(?:allow|expose)-|^auth-response-headers$/;
const DEFAULT_BURST_MULTIPLIER = 5;
const MAX_BURST_MULTIPLIER = 1000;
const MAX_COUNT = 1_000_000;

const CORS_METHODS = 'GET, PUT, POST, DELETE, PATCH, OPTIONS';
const CORS_HEADERS =
  'DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization';

const APPLY: Readonly<Record<string, Apply>> = {
  'rewrite-target': (options, target) => (target === '' ? undefined : void (options.rewrite = { pattern: '', target })),
  'app-root': (options, value) => (value === '' ? 'must be a path' : void (options.appRoot = value)),
  'permanent-redirect': (options, location, all) =>
    all.get('temporal-redirect') ? undefined : redirect(options, location, all.get('permanent-redirect-code'), 301),
  'permanent-redirect-code': () => undefined,
  'temporal-redirect': (options, location, all) => redirect(options, location, all.get('temporal-redirect-code'), 302),
  'temporal-redirect-code': () => undefined,
  'whitelist-source-range': (options, value) => ranges(value, (found) => (options.allow = found)),
  'allowlist-source-range': (options, value) => ranges(value, (found) => (options.allow = found)),
  'denylist-source-range': (options, value) => ranges(value, (found) => (options.deny = found)),
  'proxy-body-size': (options, value) => {
    const bytes = sizeOf(value);
    if (bytes === undefined) return 'must be a size such as 8m';
    // In nginx, 0 means no limit.
    if (bytes > 0) options.maxBodyBytes = bytes;
    return undefined;
  },
  'proxy-connect-timeout': (options, value) => seconds(value, (ms) => (options.connectTimeoutMs = ms)),
  // HAProxy has one timeout for both directions, so the longer of the two applies.
  'proxy-read-timeout': (options, value) =>
    seconds(value, (ms) => (options.readTimeoutMs = Math.max(ms, options.readTimeoutMs ?? 0))),
  'proxy-send-timeout': (options, value, all) =>
    seconds(value, (ms) => {
      const fallbackMs = all.has('proxy-read-timeout') ? 0 : 60_000;
      options.readTimeoutMs = Math.max(ms, options.readTimeoutMs ?? fallbackMs);
    }),
  affinity: (options, value, all) => {
    if (value !== 'cookie') return 'must be "cookie"';
    const cookie = all.get('session-cookie-name') ?? 'INGRESSCOOKIE';
    if (!/^[\w.-]+$/.test(cookie)) return 'has an invalid session-cookie-name';
    const [path, domain] = [all.get('session-cookie-path'), all.get('session-cookie-domain')?.replace(/^\./, '')];
    if (path && !/^\/[!-:<-~]*$/.test(path)) return 'has an invalid session-cookie-path';
    if (domain && !isHostname(domain)) return 'has an invalid session-cookie-domain';
    const age = Number(all.get('session-cookie-max-age') ?? all.get('session-cookie-expires'));
    const sameSite = all.get('session-cookie-samesite');
    options.affinity = {
      cookie,
      ...(path ? { path } : {}),
      ...(domain ? { domain } : {}),
      ...(age > 0 && age < 2 ** 31 ? { maxAgeSeconds: Math.round(age) } : {}),
      ...(sameSite !== undefined && /^(None|Lax|Strict)$/i.test(sameSite) ? { sameSite } : {}),
      ...(isTrue(all.get('session-cookie-secure')) ? { secure: true } : {}),
    };
    return undefined;
  },
  'session-cookie-name': () => undefined,
  'session-cookie-path': () => undefined,
  'session-cookie-domain': () => undefined,
  'session-cookie-max-age': () => undefined,
  'session-cookie-expires': () => undefined,
  'session-cookie-samesite': () => undefined,
  'session-cookie-secure': () => undefined,
  'enable-cors': (options, value, all) => (isTrue(value) ? cors(options, all) : undefined),
  'cors-allow-origin': () => undefined,
  'cors-allow-methods': () => undefined,
  'cors-allow-headers': () => undefined,
  'cors-allow-credentials': () => undefined,
  'cors-expose-headers': () => undefined,
  'cors-max-age': () => undefined,
  'upstream-vhost': (options, value) => void (options.host = value),
  'x-forwarded-prefix': (options, value) => void (options.requestHeaders = [['X-Forwarded-Prefix', value]]),
  // `upstream-hash-by` takes precedence, whichever is read first.
  'load-balance': (options, value) => {
    if (value === 'round_robin' || value === 'ewma') options.balance ??= value === 'ewma' ? 'leastconn' : 'roundrobin';
    else return 'must be "round_robin" or "ewma"';
    return undefined;
  },
  'upstream-hash-by': (options, value) => {
    if (value === '$remote_addr' || value === '$binary_remote_addr') options.balance = 'source';
    else if (value === '$request_uri' || value === '$uri') options.balance = 'uri';
    else return 'can only be $remote_addr or $request_uri';
    return undefined;
  },
  'limit-rps': limit('perSecond'),
  'limit-rpm': limit('perMinute'),
  'limit-connections': limit('connections'),
  'limit-burst-multiplier': (_, value) =>
    countOf(value, MAX_BURST_MULTIPLIER) ? undefined : `must be an integer from 1 to ${MAX_BURST_MULTIPLIER}`,
  'limit-whitelist': (_, value) => ranges(value, () => undefined),
  'limit-allowlist': (_, value) => ranges(value, () => undefined),
  'auth-type': (_, value, all) => {
    if (value !== 'basic') return 'can only be "basic"';
    return all.has('auth-secret') ? undefined : 'needs auth-secret';
  },
  'auth-realm': () => undefined,
  'auth-url': (options, value, all, context) => {
    const auth = readForwardAuth(value, all, context);
    if (typeof auth === 'string') return auth;
    options.forwardAuth = auth;
    return undefined;
  },
  ...Object.fromEntries(
    ['auth-method', 'auth-signin', 'auth-signin-redirect-param', 'auth-response-headers', 'auth-request-redirect'].map(
      (name): [string, Apply] => [name, (_, __, all) => (all.has('auth-url') ? undefined : 'needs auth-url')],
    ),
  ),
  'proxy-ssl-verify': (_, value) =>
    value === 'on' ? 'cannot be "on": certificates of pods are not verified' : undefined,
  'proxy-redirect-from': (_, value) => (value === 'off' ? undefined : 'can only be "off"'),
};

export const asksForAccessControl = (annotations: Annotations): boolean =>
  [...annotations.keys()].some((name) => PROTECTING.has(name));

export function readOptions(annotations: Annotations, context: AnnotationContext): ReadOptions {
  const options: Mutable<RouteOptions> = {};
  const problems: string[] = [];
  let unprotected = false;
  for (const [name, value] of annotations) {
    const problem = applyOne(options, name, value, annotations, context);
    if (problem === undefined) continue;
    problems.push(`${name} ${problem}`);
    unprotected ||= PROTECTING.has(name);
  }
  const protocol = annotations.get('backend-protocol')?.toUpperCase() ?? 'HTTP';
  const known = { HTTP: 'http', HTTPS: 'https', GRPC: 'h2c', GRPCS: 'h2', AUTO_HTTP: 'http' } as const;
  if (Object.hasOwn(known, protocol)) options.protocol = known[protocol as keyof typeof known];
  else problems.push(`backend-protocol ${protocol} is not supported`);
  return { options, problems, unprotected };
}

function applyOne(
  options: Mutable<RouteOptions>,
  name: string,
  value: string,
  all: Annotations,
  context: AnnotationContext,
) {
  const apply = Object.hasOwn(APPLY, name) ? APPLY[name] : undefined;
  if (!apply) return WITHOUT_EFFECT.has(name) || STRUCTURAL.has(name) ? undefined : 'is not supported';
  return !LISTS.test(name) && /[\0\r\n]/.test(value) ? 'must be one line' : apply(options, value, all, context);
}

const REDIRECT_CODES = [301, 302, 303, 307, 308] as const;

/** Like ingress-nginx, falls back to the default for a code that is not a redirect. */
function redirect(
  options: Mutable<RouteOptions>,
  location: string,
  code: string | undefined,
  fallback: 301 | 302,
): void {
  if (location !== '')
    options.redirect = { code: REDIRECT_CODES.find((one) => String(one) === code) ?? fallback, location };
}

function cors(options: Mutable<RouteOptions>, all: Annotations): string | void {
  const lists = {
    'cors-allow-methods': listOf(all.get('cors-allow-methods') ?? CORS_METHODS),
    'cors-allow-headers': listOf(all.get('cors-allow-headers') ?? CORS_HEADERS),
    'cors-expose-headers': listOf(all.get('cors-expose-headers') ?? ''),
  };
  const invalid = Object.entries(lists).find(([, items]) => !items.every((item) => /^[\w.*-]+$/.test(item)));
  if (invalid) return `needs ${invalid[0]} to be a comma-separated list of names`;
  const origins = listOf(all.get('cors-allow-origin') || '*');
  if (!origins.every((origin) => /^[!-~]+$/.test(origin)))
    return 'needs cors-allow-origin to be a comma-separated list of origins';
  const expose = lists['cors-expose-headers'].join(', ');
  options.cors = {
    dialect: 'nginx',
    origins,
    methods: lists['cors-allow-methods'].join(', '),
    headers: lists['cors-allow-headers'].join(','),
    credentials: !isFalse(all.get('cors-allow-credentials')),
    maxAgeSeconds: Number(/^\d{1,9}$/.exec(all.get('cors-max-age') ?? '')?.[0] ?? 1_728_000),
    ...(expose === '' ? {} : { expose }),
  };
  return undefined;
}

function limit(kind: 'perSecond' | 'perMinute' | 'connections'): Apply {
  return (options, value, all, { owner }) => {
    if (value === '0') return undefined;
    const count = countOf(value, MAX_COUNT);
    if (count === undefined) return `must be an integer from 0 to ${MAX_COUNT}`;
    const exempt = listOf(all.get('limit-allowlist') ?? all.get('limit-whitelist') ?? '');
    options.limits = {
      ...options.limits,
      zone: owner,
      burstMultiplier:
        countOf(all.get('limit-burst-multiplier') ?? '', MAX_BURST_MULTIPLIER) ?? DEFAULT_BURST_MULTIPLIER,
      exempt: exempt.flatMap((range) => canonicalNetwork(range) ?? []),
      [kind]: count,
    };
    return undefined;
  };
}

function ranges(text: string, set: (found: string[]) => void): string | void {
  const found = listOf(text);
  if (found.length === 0) return 'is empty';
  const wrong = found.find((range) => canonicalNetwork(range) === undefined);
  if (wrong !== undefined) return `has ${JSON.stringify(wrong.slice(0, 60))}, which is not an IP address or range`;
  set(found);
  return undefined;
}

function seconds(text: string, set: (ms: number) => void): string | void {
  const value = Number(/^(\d{1,12})s?$/.exec(text)?.[1] ?? NaN);
  if (!Number.isFinite(value)) return 'must be a number of seconds';
  // In HAProxy, a timeout of 0 means no timeout.
  if (value > 0) set(value * 1000);
  return undefined;
}

const countOf = (text: string, max: number): number | undefined =>
  /^[1-9]\d*$/.test(text) && Number(text) <= max ? Number(text) : undefined;

function sizeOf(text: string): number | undefined {
  const [, number, unit = ''] = /^(\d+)([kmg]?)$/i.exec(text) ?? [];
  if (number === undefined) return undefined;
  return Math.min(Number(number) * 1024 ** ['', 'k', 'm', 'g'].indexOf(unit.toLowerCase()), Number.MAX_SAFE_INTEGER);
}
