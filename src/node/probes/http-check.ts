/**
 * HTTP GET as the kubelet does it for probes and hooks: redirects on the same host are followed and the last answer
 * counts; one that leads to another host is not, and counts as it is. Certificates are not verified.
 */
import { request as httpRequest, type ClientRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { Clock } from '../../base/clock.js';
import type { Container, HTTPGetAction, Pod } from '../../api/types/core-v1.js';
import { dialText, failure, from, portOf, success, type ProbeAnswer } from './checks.js';

/** Bytes of a body that are read and shown. */
const MAX_BODY = 10 * 1024;
const MAX_REDIRECTS = 10;

export interface HttpTarget {
  readonly host: string;
  readonly port: number;
  readonly path: string;
  readonly secure: boolean;
  /** The local address of the connection. */
  readonly source?: string;
  readonly headers: readonly (readonly [string, string])[];
}

export function httpTarget(
  action: HTTPGetAction,
  container: Container,
  pod: Pod,
  podIp: string,
  source?: string,
): HttpTarget | undefined {
  const port = portOf(container, action.port);
  if (port === undefined) return undefined;
  const loop = pod.spec?.hostNetwork ? '127.0.0.1' : podIp;
  return {
    host: action.host || podIp || loop,
    port,
    path: action.path?.startsWith('/') ? action.path : `/${action.path ?? ''}`,
    ...(source && !action.host ? { source } : {}),
    secure: action.scheme === 'HTTPS',
    headers: (action.httpHeaders ?? []).map(({ name, value }) => [name, value] as const),
  };
}

export type HttpAnswer =
  | { readonly status: number; readonly body: string; /** It leads to another host. */ readonly away: boolean }
  | { readonly error: string };

/** Any last answer with a status from 200 to 399 is a success. */
export async function checkHttp(target: HttpTarget, timeoutMs: number, clock: Clock): Promise<ProbeAnswer> {
  const answer = await getHttp(target, 'kube-probe', timeoutMs, clock);
  if ('error' in answer) return failure(answer.error);
  const { status, body, away } = answer;
  if (status < 200 || status >= 400) return failure(`HTTP probe failed with statuscode: ${status}`);
  if (!away) return success(body);
  return { outcome: 'success', output: body, warning: `Probe terminated redirects, Response body: ${body}` };
}

/** The last answer, within one time limit for all of it. `program` is the name in the User-Agent. */
export function getHttp(target: HttpTarget, program: string, timeoutMs: number, clock: Clock): Promise<HttpAnswer> {
  const { host, port, path, secure } = target;
  const text = `${secure ? 'https' : 'http'}://${host.includes(':') ? `[${host}]` : host}:${port}${path}`;
  if (!URL.canParse(text)) return Promise.resolve({ error: `parse "${text}": invalid URL` });
  return new Promise((resolve) => {
    let request: ClientRequest | undefined;
    const end = (answer: HttpAnswer) => {
      cancel();
      resolve(answer);
    };
    const fail = (why: string) => end({ error: `Get "${text}": ${why}` });
    const go = (url: URL, headers: Readonly<Record<string, string>>, redirects: number) => {
      request = get(url, headers, target.source, (response) => {
        const status = response.statusCode ?? 0;
        const next = status >= 300 && status < 400 ? nextUrl(url, response.headers.location) : undefined;
        const follow = next?.hostname === url.hostname;
        if (!next || !follow) {
          void bodyOf(response).then((body) => end({ status, body, away: next !== undefined }));
          return;
        }
        response.destroy();
        if (redirects + 1 >= MAX_REDIRECTS) fail(`stopped after ${MAX_REDIRECTS} redirects`);
        else go(next, next.host === url.host ? headers : without(headers, 'host'), redirects + 1);
      });
      request.on('error', (error) => fail(dialText(error, bare(url), portOfUrl(url))));
      request.end();
    };
    const cancel = clock.timer(timeoutMs, () => {
      fail('context deadline exceeded (Client.Timeout exceeded while awaiting headers)');
      request?.destroy();
    });
    go(new URL(text), headersOf(target, program), 0);
  });
}

const bare = ({ hostname }: URL) => hostname.replace(/^\[|\]$/g, '');
const portOfUrl = ({ port, protocol }: URL) => Number(port || (protocol === 'https:' ? 443 : 80));

function get(
  url: URL,
  headers: Readonly<Record<string, string>>,
  source: string | undefined,
  answered: (response: IncomingMessage) => void,
) {
  const options = { host: bare(url), port: portOfUrl(url), path: url.pathname + url.search, headers, ...from(source) };
  return url.protocol === 'https:'
    ? httpsRequest({ ...options, agent: false, rejectUnauthorized: false }, answered)
    : httpRequest({ ...options, agent: false }, answered);
}

/** The target of a redirect; undefined without a location that can be requested. */
function nextUrl(from: URL, location: string | undefined): URL | undefined {
  if (!location) return undefined;
  try {
    const next = new URL(location, from);
    return next.protocol === 'http:' || next.protocol === 'https:' ? next : undefined;
  } catch {
    return undefined;
  }
}

/** The kubelet's headers under those of the probe; one that is given as empty is left out. */
function headersOf(target: HttpTarget, program: string): Record<string, string> {
  let headers: Record<string, string> = { 'User-Agent': `${program}/1.36`, Accept: '*/*', Connection: 'close' };
  for (const [name, value] of target.headers) {
    headers = without(headers, name);
    if (value !== '') headers[name] = value;
  }
  return headers;
}

const without = (headers: Readonly<Record<string, string>>, name: string): Record<string, string> =>
  Object.fromEntries(Object.entries(headers).filter(([key]) => key.toLowerCase() !== name.toLowerCase()));

async function bodyOf(response: IncomingMessage): Promise<string> {
  const parts: Buffer[] = [];
  let size = 0;
  try {
    for await (const part of response) {
      parts.push(part as Buffer);
      size += (part as Buffer).length;
      if (size >= MAX_BODY) break;
    }
  } catch {
    // The status was enough.
  }
  response.destroy();
  return Buffer.concat(parts).subarray(0, MAX_BODY).toString('utf8');
}
