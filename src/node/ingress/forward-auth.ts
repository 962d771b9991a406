/**
 * Forward authentication, as ingress-nginx does it for `auth-url`. A Lua action (native/lua/forward-auth.lua) sends the
 * request without its body through an internal frontend to a backend of the authentication service, so its pods are
 * balanced like any others.
 *
 * | the service answers    | the client gets                                                  |
 * |------------------------|------------------------------------------------------------------|
 * | 2xx                    | the response of the pods, which receive `auth-response-headers`  |
 * | 401                    | a redirect to `auth-signin`, or 401                              |
 * | 403                    | 403                                                              |
 * | anything else, nothing | 503                                                              |
 *
 * No request passes unless the action allowed it. Pure.
 */
import { rangesInclude } from './address-ranges.js';
import {
  acl,
  canonicalIp,
  conf,
  EMPTY,
  fieldName,
  format,
  hostname,
  identifier,
  literal,
  network,
  port,
  quoted,
  socketAddress,
  type Fragment,
} from './emitter.js';
import { forbiddenRanges } from './forward-auth-annotations.js';
import type { ForwardAuth } from './routes.js';
import type { ProxySettings } from './settings.js';

/** As many cookies as the Lua action copies: sessions are split over cookies of 4 KiB. */
const COOKIES = [0, 1, 2, 3];

/** The rules for the backend of a protected route. `backend` is that of the authentication service. */
export function forwardAuthRules(auth: ForwardAuth, backend: Fragment): Fragment[] {
  const result = (value: Fragment) => conf`{ var(txn.auth_result) -m str ${value} }`;
  const headers = auth.headers.map((name) => fieldName(name.toLowerCase()).text).join(',') || ',';
  return [
    // A route that authenticates against itself would loop forever.
    conf`http-request deny status 503 if { req.hdr(x-sent-from) -m str skein-ingress }`,
    conf`http-request set-var-fmt(txn.auth_path) ${format(auth.path)}`,
    conf`http-request set-var-fmt(txn.auth_redirect) ${format(auth.redirect ?? '$request_uri')}`,
    conf`http-request lua.forward-auth ${backend} ${identifier(auth.method)} ${quoted(headers)}`,
    ...(auth.signIn === undefined
      ? []
      : [conf`http-request redirect code 302 location ${format(auth.signIn)} if ${result(conf`401`)}`]),
    conf`http-request deny status 401 if ${result(conf`401`)}`,
    conf`http-request deny status 403 if ${result(conf`403`)}`,
    conf`http-request deny status 503 unless ${result(conf`allow`)}`,
    ...COOKIES.map(
      (i) =>
        conf`http-after-response add-header Set-Cookie %[var(txn.auth_cookie${i})] if { var(txn.auth_cookie${i}) -m found }`,
    ),
    conf`http-after-response set-header WWW-Authenticate %[var(txn.auth_challenge)] if { var(txn.auth_challenge) -m found }`,
  ];
}

/** The backend of an authentication service, with its server unless it is a Service. */
export function authBackendRules({ tls, host, port: given, target }: ForwardAuth, settings: ProxySettings): Fragment[] {
  const common = [conf`timeout server 10s`, conf`retries 2`];
  if (host === '$host') {
    const { httpPort, httpsPort, proxyProtocol, trustedProxies = [] } = settings;
    // The certificate is not verified: the connection does not leave the machine.
    const secure = tls ? conf` ssl verify none sni req.hdr(host),field(1,:)` : EMPTY;
    const header = proxyProtocol && rangesInclude(trustedProxies, '127.0.0.1') ? conf` send-proxy-v2` : EMPTY;
    return [...common, conf`server s 127.0.0.1:${port(given ?? (tls ? httpsPort : httpPort))}${secure}${header}`];
  }
  common.push(conf`http-request set-header Host ${literal(given === undefined ? host : `${host}:${given}`)}`);
  if (target) return common;
  const number = given ?? (tls ? 443 : 80);
  const address = canonicalIp(host.replace(/^\[|\]$/g, ''));
  const verified = tls ? conf` ssl verify required ca-file @system-ca verifyhost ${quoted(address ?? host)}` : EMPTY;
  if (address !== undefined) return [...common, conf`server s ${socketAddress(address, number)}${verified}`];
  return [
    ...common,
    ...acl(conf`forbidden`, conf`var(txn.auth_ip) -m ip`, forbiddenRanges(settings).map(network)),
    conf`http-request do-resolve(txn.auth_ip,auth,ipv4) str(${hostname(host)})`,
    conf`http-request deny status 503 if !{ var(txn.auth_ip) -m found } || forbidden`,
    conf`http-request set-dst var(txn.auth_ip)`,
    conf`server s 0.0.0.0:${port(number)}${verified}${tls ? conf` sni str(${hostname(host)})` : EMPTY}`,
  ];
}

/** Receives the requests of the Lua action. */
export const AUTH_FRONTEND = conf`

resolvers auth
  parse-resolv-conf
  hold valid 10s

frontend auth from http
  bind unix@run/auth.sock mode 600
  no log
  http-request set-var(txn.auth_backend) req.hdr(x-skein-auth-backend)
  http-request del-header x-skein-auth-backend
  use_backend %[var(txn.auth_backend)]`;
