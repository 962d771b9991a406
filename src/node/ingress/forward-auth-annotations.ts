/** `auth-url` of ingress-nginx and the annotations that belong to it. Pure. */
import { rangesInclude } from './address-ranges.js';
import { canonicalIp, isHostname } from './emitter.js';
import type { ForwardAuth } from './routes.js';

const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'DELETE'] as const;
const URL_PARTS = /^(https?):\/\/(\$(?:http_)?host|\[[0-9a-f:]+\]|[-a-z0-9.]+)(?::(\d{1,5}))?(\/[^\s#]*)?$/i;
/** A Service's name in the cluster's DNS, with any cluster domain. */
const SERVICE = /^([^.]+)\.([^.]+)\.svc(\.|$)/;

export interface ForwardAuthPolicy {
  readonly httpPort: number;
  readonly httpsPort: number;
  /** Whether `auth-url` may reach programs on the machine's loopback addresses. */
  readonly loopbackAuth?: boolean | undefined;
}

/**
 * HAProxy calls `auth-url` from the machine's own network, which reaches services that no pod can: local daemons and
 * link-local ones.
 */
export const forbiddenRanges = ({ loopbackAuth }: ForwardAuthPolicy): string[] => [
  ...(loopbackAuth ? [] : ['127.0.0.0/8', '::1/128']),
  '0.0.0.0/8',
  '::/128',
  '169.254.0.0/16',
  'fe80::/10',
];

function destinationProblem(host: string, port: number | undefined, policy: ForwardAuthPolicy): string | undefined {
  if (port !== undefined && (port < 1 || port > 65_535)) return 'has an invalid port';
  if (host === '$host') {
    const served = port === undefined || port === policy.httpPort || port === policy.httpsPort;
    return served || policy.loopbackAuth ? undefined : 'can use $host only with the ports of Ingresses';
  }
  const address = canonicalIp(host.replace(/^\[|\]$/g, ''));
  if (address === undefined) return isHostname(host) && !/^[\d.]+$/.test(host) ? undefined : 'has an invalid host';
  return rangesInclude(forbiddenRanges(policy), address) ? 'must not be a loopback or link-local address' : undefined;
}

/** The authentication service, or why it cannot be used. */
export function readForwardAuth(
  url: string,
  all: ReadonlyMap<string, string>,
  policy: ForwardAuthPolicy,
): ForwardAuth | string {
  const [, scheme = '', name = '', port, path = '/'] = URL_PARTS.exec(url) ?? [];
  if (scheme === '') return 'must be a URL with http:// or https:// and a name, an address or $host';
  const method = METHODS.find((one) => one === (all.get('auth-method') ?? 'GET').toUpperCase());
  if (!method) return `needs an auth-method that is one of ${METHODS.join(', ')}`;
  const headers = (all.get('auth-response-headers') ?? '').split(',').map((one) => one.trim());
  const wrong = headers.find((one) => !/^[\w-]*$/.test(one));
  if (wrong !== undefined)
    return `has ${JSON.stringify(wrong.slice(0, 60))} in auth-response-headers, which is not a header name`;
  const tls = scheme.toLowerCase() === 'https';
  const host = name === '$http_host' ? '$host' : name.toLowerCase();
  const problem = destinationProblem(host, port === undefined ? undefined : Number(port), policy);
  if (problem !== undefined) return problem;
  const [, service, namespace] = SERVICE.exec(host) ?? [];
  const [signIn, redirect] = [all.get('auth-signin'), all.get('auth-request-redirect')];
  return {
    tls,
    host,
    path,
    method,
    headers: headers.filter((one) => one !== ''),
    ...(port === undefined ? {} : { port: Number(port) }),
    ...(service === undefined
      ? {}
      : { target: { service: `${namespace}/${service}`, port: Number(port ?? (tls ? 443 : 80)), weight: 1 } }),
    ...(signIn ? { signIn: withReturn(signIn, all.get('auth-signin-redirect-param') ?? 'rd') } : {}),
    ...(redirect ? { redirect } : {}),
  };
}

/** Adds the address to which the page returns the client, unless the URL already has one. */
function withReturn(url: string, parameter: string): string {
  const [, query] = url.split('?');
  if (query?.split('&').some((part) => part.startsWith(`${parameter}=`))) return url;
  const mark = query === undefined ? '?' : query === '' ? '' : '&';
  return `${url}${mark}${parameter}=$scheme://$http_host$escaped_request_uri`;
}
