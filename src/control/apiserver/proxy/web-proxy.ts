/**
 * `pods/proxy`, `services/proxy` and `nodes/proxy`: what a browser needs to use a server that is shown below another
 * path, as upstream's proxy does it.
 */
import { request as httpRequest, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { Duplex } from 'node:stream';
import { createBrotliDecompress, createGunzip, createInflate } from 'node:zlib';
import ipaddr from 'ipaddr.js';
import { ApiError, badRequest } from '../../../api/errors.js';
import type { Pod, Service } from '../../../api/types/core-v1.js';
import { dialWithin } from '../../../base/dial-timeout.js';
import { HtmlLinks, movedLink, type PageSource } from './html-links.js';
import { readyEndpoint, UnresolvedService, type ResolverDeps } from './service-resolver.js';
import type { ApiRequest } from '../http/messages.js';

export interface ProxiedName {
  readonly scheme: 'http' | 'https';
  readonly name: string;
  /** Empty when it is left out. */
  readonly port: string;
}

/** Reads `NAME`, `NAME:PORT` or `SCHEME:NAME:PORT`; throws a 400. */
export function proxiedName(id: string, kind: 'node' | 'pod' | 'service'): ProxiedName {
  const parts = id.split(':');
  const [scheme = '', name = '', port = ''] = parts.length === 3 ? parts : ['', ...parts];
  if (parts.length > 3 || name === '' || !['', 'http', 'https'].includes(scheme)) {
    throw badRequest(`invalid ${kind} request ${JSON.stringify(id)}`);
  }
  return { scheme: scheme === 'https' ? 'https' : 'http', name, port };
}

/**
 * With the scheme, a proxy user requests TLS but does not say whom to trust: upstream does not verify the server
 * either.
 */
export const openWeb =
  (scheme: ProxiedName['scheme']) =>
  (options: DialOptions): ReturnType<typeof httpRequest> =>
    dialWithin(
      scheme === 'https'
        ? httpsRequest({ ...options, agent: false, rejectUnauthorized: false })
        : httpRequest({ ...options, agent: false }),
    );

/** Ranges in which an address is this machine's own business. */
const FORBIDDEN = new Set(['loopback', 'linkLocal', 'multicast', 'unspecified', 'broadcast']);

/**
 * Returns the host and port at which to reach a pod. The port defaults to the first that the pod declares, or else to
 * the scheme's.
 */
export function podTarget(pod: Pod, { scheme, port }: ProxiedName): { host: string; port: number } {
  const host = pod.status?.podIP ?? '';
  // Nodes on loopback addresses have pods there, too.
  const ofLoopback = ipaddr.isValid(pod.status?.hostIP ?? '') && rangeOf(pod.status?.hostIP ?? '') === 'loopback';
  if (!ipaddr.isValid(host) || (FORBIDDEN.has(rangeOf(host)) && !ofLoopback)) throw badRequest('address not allowed');
  const declared = pod.spec?.containers.flatMap(({ ports }) => ports ?? []) ?? [];
  if (port === '') return { host, port: declared[0]?.containerPort ?? defaultPort(scheme) };
  const number = declared.find(({ name }) => name === port)?.containerPort ?? Number(port);
  if (!isPort(number)) throw badRequest(`no port ${JSON.stringify(port)} found in pod`);
  return { host, port: number };
}

const rangeOf = (address: string): string => ipaddr.process(address).range();
const defaultPort = (scheme: ProxiedName['scheme']) => (scheme === 'https' ? 443 : 80);
export const isPort = (port: number): boolean => Number.isInteger(port) && port > 0 && port < 65_536;

/** Any ready endpoint of a Service. Without a port in the request it is the one without a name, or the only one. */
export function serviceTarget(deps: ResolverDeps, service: Service, { port }: ProxiedName) {
  const { name = '', namespace = '' } = service.metadata ?? {};
  const ports = service.spec?.ports ?? [];
  const wanted =
    port === ''
      ? (ports.find((one) => (one.name ?? '') === '') ?? (ports.length === 1 ? ports[0] : undefined))
      : ports.find((one) => one.name === port || String(one.port) === port);
  const unavailable = (why: string) => new ApiError(503, 'ServiceUnavailable', why);
  if (!wanted) {
    const text = /^\d+$/.test(port) ? port : JSON.stringify(port);
    throw unavailable(`no service port ${text} found for service ${JSON.stringify(name)}`);
  }
  try {
    return readyEndpoint(deps, { namespace, name, portName: wanted.name ?? '' });
  } catch (error) {
    throw error instanceof UnresolvedService ? unavailable(error.message) : error;
  }
}

/** Returns the redirect target for a page that was requested without the slash that its relative links need. */
export function missingSlash(request: ApiRequest, rest: string, url: URL): string | undefined {
  const reads = request.method === 'GET' || request.method === 'HEAD';
  return reads && rest === '' ? `${url.pathname}/${url.search}` : undefined;
}

/** Tells the server how it is being shown. */
export function forwardedFor(request: ApiRequest, { prefix }: PageSource, rest: string): OutgoingHttpHeaders {
  const host = hostOf(request);
  return { 'x-forwarded-uri': `${prefix}${rest}`, ...(host === '' ? {} : { 'x-forwarded-host': host }) };
}

export function pageSource(request: ApiRequest, url: URL, rest: string, target: string): PageSource {
  return { prefix: url.pathname.slice(0, url.pathname.length - rest.length), hosts: [target, hostOf(request)] };
}

const hostOf = ({ headers }: ApiRequest): string => String(headers.host ?? headers[':authority'] ?? '');

const DECODERS: Readonly<Record<string, () => Duplex>> = {
  gzip: createGunzip,
  deflate: createInflate,
  br: createBrotliDecompress,
};

/**
 * Rewrites the links in redirects and pages. The backend's CORS headers are removed, since they must not apply to this
 * server.
 */
export function showBelow(source: PageSource, method: string | undefined) {
  return (answer: IncomingMessage, headers: OutgoingHttpHeaders): readonly Duplex[] => {
    for (const name of Object.keys(headers)) if (name.startsWith('access-control-')) delete headers[name];
    const { location } = answer.headers;
    if (location !== undefined) {
      headers['location'] = movedLink(location, source);
      return [];
    }
    const isPage = /^text\/html *(?:;|$)/i.test(answer.headers['content-type'] ?? '');
    const encoding = answer.headers['content-encoding'] ?? 'identity';
    const decoder = Object.hasOwn(DECODERS, encoding) ? DECODERS[encoding] : undefined;
    if (!isPage || method === 'HEAD' || (encoding !== 'identity' && !decoder)) return [];
    delete headers['content-length'];
    delete headers['content-encoding'];
    return [...(decoder ? [decoder()] : []), new HtmlLinks(source)];
  };
}

export interface DialOptions {
  readonly host: string;
  readonly port: number;
  readonly method: string;
  /** Path and query. */
  readonly path: string;
  readonly headers: OutgoingHttpHeaders;
}
