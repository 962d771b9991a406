/**
 * The global settings and the frontends: where HAProxy listens, and what it does to every request. Paths are relative
 * to its directory. Pure.
 */
import type { LuaScript } from './backend-rules.js';
import { listFile } from './certificate-list.js';
import {
  acl,
  conf,
  EMPTY,
  identifier,
  joined,
  lines,
  network,
  port as portOf,
  quoted,
  type Fragment,
  type Line,
} from './emitter.js';
import { GROUP, type Matching } from './matching.js';
import { lookupsOf, normalizePathRules, restorePathRules } from './request-path.js';
import type { ListenPort } from './routes.js';
import type { ProxySettings } from './settings.js';

/** Without `maxconn` HAProxy sizes its tables for the service's limit of a million open files, which takes 68 MB. */
export const DEFAULT_MAX_CONNECTIONS = 20_000;

/** Appended to a backend's name in the maps, so the redirect to https can change without a reload. */
export const HTTPS_ONLY = conf`:https`;

/** There is no `hard-stop-after`: it would cut active connections. Old workers are limited in old-workers.ts. */
export function head(settings: ProxySettings, scripts: ReadonlyMap<LuaScript, string>): Line[] {
  const { accessLog, maxConnections = DEFAULT_MAX_CONNECTIONS } = settings;
  return [
    ...lines(conf`
global
  expose-experimental-directives
  stats socket unix@run/admin.sock mode 600 level admin expose-fd listeners
  maxconn ${maxConnections}
  no strict-limits
  httpclient.ssl.verify none
  tune.ssl.cachesize 5000
  tune.ssl.default-dh-param 2048
  ssl-default-bind-options ssl-min-ver TLSv1.2 no-tls-tickets
  ssl-default-server-options ssl-min-ver TLSv1.2
.if feature(LUA) && version_atleast(3.2)
  tune.lua.bool-sample-conversion normal
.endif`),
    ...(accessLog === undefined ? [] : lines(conf`  log ${quoted(accessLog)} format rfc3164 local0`)),
    ...[...scripts]
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .flatMap(([name, owner]) =>
        lines(conf`  ${name === 'mirror' ? conf`lua-load` : conf`lua-load-per-thread`} ${identifier(name)}.lua`, owner),
      ),
    ...lines(conf`

defaults tcp
  mode tcp
  timeout connect 5s
  timeout client 1h
  timeout server 1h

defaults http
  mode http
  option http-keep-alive
  option redispatch 1
  retries 3
  retry-on conn-failure empty-response
  timeout connect 2s
  timeout client 60s
  timeout server 1h
  timeout http-request 10s
  timeout http-keep-alive 75s
  timeout tunnel 1h`),
    ...(accessLog === undefined ? [] : [conf`log global`, conf`log-format ${quoted(ACCESS_LOG)}`].map(indented)),
  ];
}

export interface Frontends {
  readonly ports: readonly ListenPort[];
  /** Ports on which TLS is passed through for some hosts. */
  readonly passthroughPorts: ReadonlySet<number>;
  readonly matching: Matching;
  readonly canaries: readonly Line[];
}

const indented = (content: Fragment): Line => ({ content: conf`  ${content}` });

/** Leads from a port with passthrough to the frontend that terminates the remaining connections. */
const innerSocket = (port: number) => conf`unix@run/tls-${port}.sock`;
export const innerBackend = (port: number) => conf`inner_${port}`;

/**
 * IPv6 has its own socket, so IPv4 clients keep their plain addresses. A listener is named after its port, because the
 * PROXY protocol replaces the destination port.
 */
const binds = (port: number, { ipv6 }: ProxySettings, options = EMPTY): Fragment[] =>
  [conf`:${portOf(port)}`, ...(ipv6 ? [conf`:::${port} v6only`] : [])].map(
    (at) => conf`bind ${at} name ${port}${options}`,
  );

function trustedProxyAcl({ trustedProxies = [], proxyProtocol }: ProxySettings): Fragment[] {
  if (trustedProxies.length === 0) return [];
  const expect = proxyProtocol ? [conf`tcp-request connection expect-proxy layer4 if trusted`] : [];
  return [...acl(conf`trusted`, conf`src`, trustedProxies.map(network)), ...expect];
}

export function frontends({ ports, passthroughPorts, matching, canaries }: Frontends, settings: ProxySettings): Line[] {
  const listeners = ports.flatMap(({ port, tls }) => {
    if (!tls) return binds(port, settings);
    const secure = conf` ssl crt-list ${listFile(port)} alpn h2,http/1.1`;
    if (!passthroughPorts.has(port)) return binds(port, settings, secure);
    return [conf`bind ${innerSocket(port)} name ${port} mode 600 accept-proxy${secure}`];
  });
  const challenge = conf`var(txn.path),field(4,/),map_str(challenges.map)`;
  return [
    ...[...passthroughPorts].flatMap((port) => passthroughFrontend(port, settings)),
    ...lines(conf`

frontend web from http`),
    ...[...listeners, ...trustedProxyAcl(settings)].map(indented),
    ...lines(conf`
  tcp-request session set-var-fmt(sess.client) %[src]
  tcp-request session set-var-fmt(sess.client_port) %[dst_port]
  tcp-request session set-var(sess.port) so_name`),
    ...normalizePathRules().map(indented),
    ...lines(conf`
  http-request return status 200 content-type text/plain lf-string %[${challenge}] if { path_beg /.well-known/acme-challenge/ } { ${challenge} -m found }
  http-request set-var(txn.scheme) ssl_fc,iif(https,http)`),
    ...forwardedHeaderRules(settings).map((rule) => indented(conf`http-request ${rule}`)),
    ...lines(conf`
  http-request disable-l7-retry unless { method GET HEAD OPTIONS }
  http-request set-var(txn.host) req.hdr(host),field(1,:),lower`),
    ...siteRules(matching.addresses),
    ...routeRules(matching.rules),
    ...restorePathRules().map(indented),
    ...lines(conf`
  http-request redirect scheme https code 308 if { var(txn.route) -m end ${HTTPS_ONLY} } !{ var(txn.scheme) -m str https }`),
    ...canaries,
    ...lines(conf`
  use_backend %[var(txn.route),field(1,:)] if { var(txn.route) -m found }
  default_backend not_found

backend not_found from http
  http-request return status 404 content-type text/plain string "404 page not found"`),
  ];
}

/** Proxies in a row whose addresses are skipped in `X-Forwarded-For`. */
const PROXY_HOPS = [1, 2, 3, 4, 5];

/**
 * The client is the last address in `X-Forwarded-For` that is not a trusted proxy. Anything before it could be forged.
 */
function forwardedHeaderRules({ trustedProxies = [] }: ProxySettings): Fragment[] {
  const send = (client: Fragment, host: Fragment, port: Fragment) => [
    conf`del-header X-Forwarded- -m beg`,
    conf`add-header X-Forwarded-For %[${client}]`,
    conf`set-header X-Real-IP %[${client}]`,
    conf`add-header X-Forwarded-Host %[${host}]`,
    conf`add-header X-Forwarded-Port %[${port}]`,
    conf`add-header X-Forwarded-Proto %[var(txn.scheme)]`,
  ];
  if (trustedProxies.length === 0)
    return send(conf`var(sess.client)`, conf`req.hdr(host)`, conf`var(sess.client_port)`);
  const schemeRules = (scheme: Fragment, port: number) => {
    const condition = conf`if trusted { req.hdr(x-forwarded-proto,1) -m str -i ${scheme} }`;
    return [
      conf`set-var(txn.scheme) str(${scheme}) ${condition}`,
      conf`set-var(txn.client_port) int(${port}) ${condition}`,
    ];
  };
  return [
    conf`set-var(txn.client_host) req.hdr(host)`,
    conf`set-var(txn.client_port) var(sess.client_port)`,
    ...schemeRules(conf`http`, 80),
    ...schemeRules(conf`https`, 443),
    conf`set-var(txn.client_host) req.hdr(x-forwarded-host,1) if trusted`,
    conf`set-var(txn.client_port) req.hdr_val(x-forwarded-port,1) if trusted`,
    ...PROXY_HOPS.map((hop) => conf`set-src req.hdr_ip(x-forwarded-for,-${hop}) if trusted`),
    ...send(conf`src`, conf`var(txn.client_host)`, conf`var(txn.client_port)`),
  ];
}

/** Finds the site: the host itself, the wildcard above it, a wildcard of any depth, or the catch-all. */
function siteRules(addresses: readonly Fragment[]): Line[] {
  const listener = addresses.length > 0 ? conf`var(txn.listener)` : conf`var(sess.port)`;
  const unlessFound = conf`unless { var(txn.site) -m found }`;
  const byAddress = [
    ...acl(conf`own_address`, conf`dst`, addresses),
    conf`http-request set-var(txn.listener) var(sess.port)`,
    conf`http-request set-var-fmt(txn.listener) %[dst]@%[var(sess.port)] if own_address`,
  ];
  return [
    ...(addresses.length > 0 ? byAddress : []),
    conf`http-request set-var(txn.site) ${listener},concat(:,txn.host),map_str(hosts.map)`,
    conf`http-request set-var(txn.wildcard) var(txn.host),regsub(^[^.]+,*) ${unlessFound}`,
    conf`http-request set-var(txn.site) ${listener},concat(:,txn.wildcard),map_str(hosts.map) ${unlessFound}`,
    conf`http-request set-var(txn.site) ${listener},concat(:,txn.host),map_reg(wildcards.map) ${unlessFound}`,
    conf`http-request set-var(txn.site) ${listener},concat(:*),map_str(hosts.map) ${unlessFound}`,
  ].map(indented);
}

/**
 * Exact paths, then patterns, then prefixes. A group in which no route matches leaves the request to the next stage.
 */
function routeRules(rules: Matching['rules']): Line[] {
  const lookups = lookupsOf(conf`txn.path`);
  let grouped = false;
  return (['exact', 'regex', 'prefix'] as const).flatMap((name) => {
    const open = joined([
      conf`!{ var(txn.route) -m found }`,
      ...(grouped ? [conf`|| { var(txn.route) -m beg ${GROUP} }`] : []),
    ]);
    grouped ||= rules[name].length > 0;
    return [indented(conf`http-request set-var(txn.route) ${lookups[name]} if ${open}`), ...rules[name]];
  });
}

/** SNI decides. A connection for any other host is terminated as on every other port. */
function passthroughFrontend(port: number, settings: ProxySettings): Line[] {
  return [
    ...lines(conf`

frontend tls_${port} from tcp`),
    ...[...binds(port, settings), ...trustedProxyAcl(settings)].map(indented),
    ...lines(conf`
  tcp-request inspect-delay 5s
  tcp-request content set-var-fmt(txn.name) ${port}:%[req.ssl_sni,lower] if { req.ssl_hello_type 1 }
  tcp-request content set-var-fmt(txn.wildcard) ${port}:%[req.ssl_sni,lower,regsub(^[^.]+,*)] if { req.ssl_hello_type 1 }
  tcp-request content accept if { req.ssl_hello_type 1 }
  use_backend %[var(txn.name),map_str(passthrough.map)] if { var(txn.name),map_str(passthrough.map) -m found }
  use_backend %[var(txn.wildcard),map_str(passthrough.map)] if { var(txn.wildcard),map_str(passthrough.map) -m found }
  default_backend ${innerBackend(port)}

backend ${innerBackend(port)} from tcp
  server here ${innerSocket(port)} send-proxy-v2`),
  ];
}

const ACCESS_LOG = [
  '{"time":"%[date,utime(%Y-%m-%dT%H:%M:%SZ)]"',
  '"client":"%[src]"',
  '"method":"%HM"',
  '"host":"%[var(txn.host),json(utf8s)]"',
  '"path":"%[var(txn.path),json(utf8s)]"',
  '"status":%ST',
  '"bytes":%B',
  '"milliseconds":%Ta',
  '"backend":"%b"',
  '"pod":"%si:%sp"}',
].join(',');
