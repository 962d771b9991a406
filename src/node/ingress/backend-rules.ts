/** The rules of a route's backend: what it does to requests and responses. Pure. */
import {
  acl,
  conf,
  confinedRegex,
  duration,
  EMPTY,
  escapeRegex,
  fieldName,
  format,
  headerName,
  hostname,
  identifier,
  InvalidValueError,
  joined,
  literal,
  network,
  percentage,
  port,
  prefixReplacement,
  quoted,
  rewriteTarget,
  socketAddress,
  type Fragment,
} from './emitter.js';
import { forwardAuthRules } from './forward-auth.js';
import type { ForwardAuth, HeaderChange, RateLimits, RouteOptions, Target } from './routes.js';
import type { Endpoint } from './slots.js';

export type LuaScript = 'mirror' | 'forward-auth' | 'body-limit';

/** The parts of the configuration that rules refer to. Asking for one adds it. */
export interface BackendContext {
  readonly hasLua: boolean;
  loadScript(name: LuaScript): void;
  userlist(users: NonNullable<RouteOptions['auth']>['users']): Fragment;
  authBackend(auth: ForwardAuth): Fragment;
  /** A stick table that stores `data` for each client address. */
  stickTable(zone: string, data: Fragment, expireSeconds: number): Fragment;
  /** Undefined while the Service has no address. */
  addressOf(target: Target): Endpoint | undefined;
}

type Option<K extends keyof RouteOptions> = NonNullable<RouteOptions[K]>;

const FAIL_STEPS = 10_000;
const TUNNEL_TIMEOUT_MS = 3_600_000;

export function backendRules(options: RouteOptions, context: BackendContext): Fragment[] {
  if (options.closed) return [conf`http-request deny status 503`];
  return [
    ...(options.refusesAcme
      ? [conf`http-request deny status 404 if { var(txn.path) -m beg /.well-known/acme-challenge/ }`]
      : []),
    ...accessRules(options, context),
    ...(options.maxBodyBytes === undefined ? [] : bodyLimitRules(options.maxBodyBytes, context)),
    ...(options.failing === undefined ? [] : [failureRule(options.failing)]),
    ...mirrorRules(options.mirrors ?? [], context),
    ...pathRules(options),
    ...headerRules(options),
    ...balancingRules(options),
  ];
}

/** The rules are in nginx's order: rate limits come before authentication, so they also slow down password guessing. */
function accessRules(
  { allow, deny, limits, cors, auth, forwardAuth }: RouteOptions,
  context: BackendContext,
): Fragment[] {
  const ranges = (name: Fragment, all: readonly string[]) => acl(name, conf`src`, all.map(network));
  if (forwardAuth) context.loadScript('forward-auth');
  return [
    ...(deny ? [...ranges(conf`denied`, deny), conf`http-request deny status 403 if denied`] : []),
    ...(allow ? [...ranges(conf`allowed`, allow), conf`http-request deny status 403 unless allowed`] : []),
    ...(cors ? corsRules(cors) : []),
    ...(limits ? [...ranges(conf`exempt`, limits.exempt), ...limitRules(limits, context)] : []),
    ...(auth
      ? [conf`http-request auth realm ${quoted(auth.realm)} unless { http_auth(${context.userlist(auth.users)}) }`]
      : []),
    ...(forwardAuth ? forwardAuthRules(forwardAuth, context.authBackend(forwardAuth)) : []),
  ];
}

function corsRules({
  dialect,
  origins,
  methods,
  headers,
  expose,
  credentials,
  maxAgeSeconds,
}: Option<'cors'>): Fragment[] {
  if (origins.length === 0) return [];
  const any = origins.includes('*');
  // Echoing any origin together with credentials would let every site read a user's responses.
  const origin = any && dialect === 'nginx' ? conf`*` : conf`%[var(txn.origin)]`;
  const fields = [
    conf`Access-Control-Allow-Origin ${origin}`,
    ...(credentials ? [conf`Access-Control-Allow-Credentials true`] : []),
    ...(expose ? [conf`Access-Control-Expose-Headers ${literal(expose)}`] : []),
  ];
  // `*` is not a wildcard in requests with credentials, so the response echoes what the client requested.
  const allowed = (list: string, requested: Fragment) =>
    list === '*' ? conf`%[req.fhdr(${requested})]` : literal(list);
  const preflight = [
    ...(methods ? [conf`Access-Control-Allow-Methods ${allowed(methods, conf`access-control-request-method`)}`] : []),
    ...(headers ? [conf`Access-Control-Allow-Headers ${allowed(headers, conf`access-control-request-headers`)}`] : []),
    conf`Access-Control-Max-Age ${maxAgeSeconds}`,
  ];
  const patterns = origins.map((one) => originPattern(one, dialect));
  return [
    ...(any ? [conf`acl cors req.hdr(origin) -m found`] : acl(conf`cors`, conf`req.hdr(origin) -m reg`, patterns)),
    conf`http-request set-var(txn.origin) req.hdr(origin) if cors`,
    conf`http-request return status 204 ${joined(preflight.map((field) => conf`hdr ${field}`))} if cors { method OPTIONS }`,
    ...fields.map((field) => conf`http-after-response set-header ${field} if { var(txn.origin) -m found }`),
  ];
}

function originPattern(origin: string, dialect: Option<'cors'>['dialect']): Fragment {
  const parts = origin.split('*');
  if (parts.length > 2) throw new InvalidValueError(origin, 'has more than one wildcard');
  const pattern = parts.map(escapeRegex).join(dialect === 'nginx' ? '[A-Za-z0-9-]+' : '[^/]*');
  return quoted(confinedRegex(pattern, { after: '$', ignoreCase: true }));
}

/**
 * A sliding window as long as the burst: the average is the rate, and a whole burst may come at once. Denied requests
 * do not count.
 */
function limitRules(
  { zone, perSecond, perMinute, connections, burstMultiplier, exempt }: RateLimits,
  context: BackendContext,
): Fragment[] {
  const track = (counter: number, data: Fragment, seconds: number) =>
    conf`http-request track-sc${counter} src table ${context.stickTable(zone, data, seconds)}${exempt.length > 0 ? conf` unless exempt` : EMPTY}`;
  const rules: Fragment[] = [];
  const counts: Fragment[] = [];
  for (const [counter, rate, unitSeconds] of [
    [0, perSecond, 1],
    [1, perMinute, 60],
  ] as const) {
    if (rate === undefined) continue;
    const seconds = unitSeconds * burstMultiplier;
    rules.push(
      track(counter, conf`gpc0,gpc0_rate(${seconds}s)`, 2 * seconds),
      conf`http-request deny status 503 if { sc_gpc0_rate(${counter}) ge ${rate * burstMultiplier} }`,
    );
    counts.push(conf`http-request sc-inc-gpc0(${counter})`);
  }
  if (connections !== undefined) {
    rules.push(
      track(2, conf`conn_cur`, 60),
      conf`http-request deny status 503 if { sc_conn_cur(2) gt ${connections} }`,
    );
  }
  return [...rules, ...counts];
}

function bodyLimitRules(bytes: number, context: BackendContext): Fragment[] {
  const declared = conf`http-request deny status 413 if { req.hdr_val(content-length) gt ${bytes} }`;
  const chunked = conf`{ req.hdr(transfer-encoding) -m found }`;
  const unknown = conf`!{ req.hdr(content-length) -m found } !{ req.hdr(upgrade) -m found }`;
  // Only Lua can count a body as it streams through.
  if (!context.hasLua) {
    return [declared, conf`http-request deny status 411 if ${chunked} || ${unknown} { method POST PUT PATCH }`];
  }
  context.loadScript('body-limit');
  return [
    declared,
    conf`filter lua.body-limit`,
    conf`http-request set-var(txn.body_limit) int(${bytes}) if ${chunked} || ${unknown}`,
  ];
}

function failureRule(share: number): Fragment {
  const steps = Math.round(share * FAIL_STEPS);
  return conf`http-request return status 500${steps < FAIL_STEPS ? conf` if { rand(${FAIL_STEPS}) lt ${steps} }` : EMPTY}`;
}

function mirrorRules(mirrors: Option<'mirrors'>, context: BackendContext): Fragment[] {
  if (mirrors.length === 0) return [];
  context.loadScript('mirror');
  const rules = mirrors.flatMap(({ target, percent }) => {
    const to = context.addressOf(target);
    return to ? [conf`http-request lua.mirror ${socketAddress(to.ip, to.port)} ${percentage(percent)}`] : [];
  });
  return [conf`option http-buffer-request`, ...rules];
}

function pathRules({ replacePath, redirectTo, redirect, appRoot, rewrite }: RouteOptions): Fragment[] {
  const rules = [
    ...(replacePath ? [replacePathRule(replacePath)] : []),
    ...(redirectTo ? redirectRules(redirectTo) : []),
  ];
  if (redirect) rules.push(conf`http-request redirect location ${format(redirect.location)} code ${redirect.code}`);
  if (appRoot !== undefined)
    rules.push(conf`http-request redirect location ${format(appRoot)} code 302 if { var(txn.path) -m str / }`);
  if (rewrite) {
    const pattern = confinedRegex(rewrite.pattern, { ignoreCase: true });
    // nginx rewrites the normalized path.
    rules.push(
      conf`http-request normalize-uri path-merge-slashes`,
      conf`http-request normalize-uri path-strip-dot`,
      conf`http-request replace-path ${quoted(pattern)} ${rewriteTarget(rewrite.target)}`,
    );
  }
  return rules;
}

const withoutTrailingSlashes = (path: string) => path.replace(/(?<!\/)\/+$/, '');

function replacePathRule({ prefix, by }: Option<'replacePath'>): Fragment {
  if (prefix === undefined) return conf`http-request set-path ${literal(by || '/')}`;
  const start = escapeRegex(withoutTrailingSlashes(prefix));
  const target = withoutTrailingSlashes(by);
  // A path must not become empty, so one slash always stays. Two would start a host name.
  return target === ''
    ? conf`http-request replace-path ${quoted(`^${start}/*(.*)$`)} ${prefixReplacement('/')}`
    : conf`http-request replace-path ${quoted(`^${start}(.*)$`)} ${prefixReplacement(target)}`;
}

/** Without a port, the scheme's default is used, or the request's port if the scheme is unchanged. */
function redirectRules({ code, scheme, host, port: given }: Option<'redirectTo'>): Fragment[] {
  const to = scheme === undefined ? conf`%[var(txn.scheme)]` : identifier(scheme);
  const name = host === undefined ? conf`%[req.hdr(host),field(1,:)]` : hostname(host);
  const rule = (suffix: Fragment) =>
    conf`http-request redirect code ${code} location "${to}://${name}${suffix}%[pathq]"`;
  if (given === undefined && scheme === undefined) {
    return [
      conf`http-request set-var-fmt(txn.port_suffix) :%[req.hdr(x-forwarded-port)] unless { req.hdr_val(x-forwarded-port) 80 443 }`,
      rule(conf`%[var(txn.port_suffix)]`),
    ];
  }
  const usual = given === undefined || (scheme === 'http' && given === 80) || (scheme === 'https' && given === 443);
  return [rule(usual ? EMPTY : conf`:${port(given)}`)];
}

function headerRules({ host, requestHeaders = [], requestChange, responseChange }: RouteOptions): Fragment[] {
  return [
    ...(host ? [conf`http-request set-header Host ${format(host)}`] : []),
    ...requestHeaders.map(([name, value]) => conf`http-request set-header ${headerName(name)} ${format(value)}`),
    ...changeRules(conf`http-request`, requestChange),
    ...changeRules(conf`http-response`, responseChange),
  ];
}

function changeRules(on: Fragment, change: HeaderChange | undefined): Fragment[] {
  const { set = [], add = [], remove = [] } = change ?? {};
  return [
    ...remove.map((name) => conf`${on} del-header ${changeableHeader(name)}`),
    ...set.map(([name, value]) => conf`${on} set-header ${changeableHeader(name)} ${literal(value)}`),
    ...add.map(([name, value]) => conf`${on} add-header ${changeableHeader(name)} ${literal(value)}`),
  ];
}

/** A wrong length would let one message run into the next on a connection that other clients reuse. */
function changeableHeader(name: string): Fragment {
  if (/^(?:content-length|transfer-encoding)$/i.test(name)) throw new InvalidValueError(name, 'cannot be changed');
  return headerName(name);
}

const BALANCE = {
  roundrobin: [conf`balance roundrobin`],
  leastconn: [conf`balance leastconn`],
  source: [conf`balance source`, conf`hash-type consistent`],
  uri: [conf`balance uri whole`, conf`hash-type consistent`],
} as const;

function balancingRules({ balance, connectTimeoutMs, readTimeoutMs, affinity }: RouteOptions): Fragment[] {
  const rules: Fragment[] = balance ? [...BALANCE[balance]] : [];
  if (connectTimeoutMs !== undefined) rules.push(conf`timeout connect ${duration(connectTimeoutMs)}`);
  if (readTimeoutMs !== undefined) {
    rules.push(conf`timeout server ${duration(readTimeoutMs)}`);
    if (readTimeoutMs > TUNNEL_TIMEOUT_MS) rules.push(conf`timeout tunnel ${duration(readTimeoutMs)}`);
  }
  if (!affinity) return rules;
  const { cookie, maxAgeSeconds, sameSite, secure, path, domain } = affinity;
  const attributes = [
    ...(maxAgeSeconds === undefined ? [] : [conf` attr Max-Age=${maxAgeSeconds}`]),
    ...(sameSite === undefined ? [] : [conf` attr SameSite=${identifier(sameSite)}`]),
    // HAProxy always sends `path=/` first, and browsers use the last one.
    ...(path === undefined ? [] : [conf` attr ${quoted(`Path=${path}`)}`]),
    ...(domain === undefined ? [] : [conf` attr Domain=${hostname(domain)}`]),
    ...(secure ? [conf` secure`] : []),
  ];
  return [
    ...rules,
    conf`cookie ${quoted(fieldName(cookie).text)} insert indirect nocache httponly dynamic${joined(attributes, '')}`,
    // The value is derived from the pod's address, so every node issues and accepts the same one.
    conf`dynamic-cookie-key skein`,
  ];
}
