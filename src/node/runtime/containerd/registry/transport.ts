/**
 * HTTP requests of one pull: proxies, TLS, redirects and timeouts. Credentials never follow a redirect to another
 * origin.
 */
import { request as httpRequest, type ClientRequest, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { LookupFunction } from 'node:net';
import type { SecureContext } from 'node:tls';
import { HttpsProxyAgent } from 'https-proxy-agent';
import type { Clock } from '../../../../base/clock.js';
import { RuntimeError } from '../../runtime.js';
import type { TlsFiles } from './endpoints.js';
import { proxyFor, type Environment } from './environment.js';
import type { TlsContexts } from './tls-contexts.js';

export interface Network {
  readonly environment: Environment;
  /** Resolves host names; absent: the system's resolver. */
  readonly lookup?: LookupFunction;
}

export interface Request {
  readonly method: 'GET' | 'HEAD';
  readonly url: URL;
  readonly tls: TlsFiles;
  readonly headers: OutgoingHttpHeaders;
  /** Sent to the origin of `url` only. */
  readonly secrets: OutgoingHttpHeaders;
  /** The answer is checked against a digest, so a redirect may lead from HTTPS to HTTP. */
  readonly isVerified?: boolean;
}

export interface Response {
  readonly status: number;
  readonly message: IncomingMessage;
  /** Whether the response came from an origin other than the requested one. */
  readonly isForeign: boolean;
}

export class PullError extends RuntimeError {
  constructor(
    message: string,
    readonly kind: { readonly transient?: boolean; readonly unreachable?: boolean; readonly denied?: boolean } = {},
  ) {
    super('ERR_IMAGE_PULL', message);
  }
}

/** How long a server may send nothing. */
const SILENCE_MS = 60_000;
const MAX_REDIRECTS = 10;
const REDIRECTS = [301, 302, 303, 307, 308];
const TRANSIENT = ['ECONNRESET', 'EPIPE', 'EAI_AGAIN', 'ERR_STREAM_PREMATURE_CLOSE'];

function connectionError(host: string, error: unknown): PullError {
  const { code = '', message } = error as NodeJS.ErrnoException;
  const text = code === 'ECONNRESET' ? 'the connection was closed unexpectedly' : message || code;
  return new PullError(`${host}: ${text}`, { transient: TRANSIENT.includes(code), unreachable: true });
}

export class Transport {
  private readonly contexts = new Map<TlsFiles, Promise<SecureContext>>();

  constructor(
    private readonly clock: Clock,
    private readonly network: Network,
    private readonly tls: TlsContexts,
    /** Ends everything that is in flight. */
    private readonly signal: AbortSignal,
  ) {}

  /** Follows redirects. The caller reads the body with {@link body}, or destroys the message. */
  async send(request: Request): Promise<Response> {
    let { url } = request;
    let isForeign = false;
    for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
      const message = await this.exchange(url, request, { ...(isForeign ? {} : request.secrets), ...request.headers });
      const { statusCode: status = 0, headers } = message;
      if (!REDIRECTS.includes(status) || headers.location === undefined) return { status, message, isForeign };
      message.destroy();
      const next = URL.canParse(headers.location, url.href) ? new URL(headers.location, url) : undefined;
      const allowsHttp = url.protocol === 'http:' || request.isVerified;
      if (!next || !(next.protocol === 'https:' || (next.protocol === 'http:' && allowsHttp))) {
        throw new PullError(`${url.host}: refused a redirect to a location that is not HTTPS`);
      }
      isForeign ||= next.origin !== request.url.origin;
      url = next;
    }
    throw new PullError(`${request.url.host}: more than ${MAX_REDIRECTS} redirects`);
  }

  /** The body, for as long as data keeps coming. */
  async *body({ message }: Response, host: string): AsyncGenerator<Buffer> {
    const watch = () => this.clock.timer(SILENCE_MS, () => message.destroy(new Error('no data for 60 s')));
    let cancel = watch();
    try {
      for await (const part of message) {
        cancel();
        yield part as Buffer;
        cancel = watch();
      }
    } catch (error) {
      throw connectionError(host, error);
    } finally {
      cancel();
      message.destroy();
    }
  }

  async read(response: Response, host: string, maxBytes: number): Promise<Buffer> {
    const parts: Buffer[] = [];
    let length = 0;
    for await (const part of this.body(response, host)) {
      length += part.length;
      if (length > maxBytes) throw new PullError(`${host}: the response is larger than ${maxBytes} bytes`);
      parts.push(part);
    }
    return Buffer.concat(parts);
  }

  private async exchange(url: URL, { method, tls }: Request, headers: OutgoingHttpHeaders): Promise<IncomingMessage> {
    const proxy = proxyFor(url, this.network.environment);
    const needsTls = url.protocol === 'https:' || proxy?.protocol === 'https:';
    const secureContext = needsTls ? await this.contextOf(tls) : undefined;
    const timeout = new AbortController();
    const cancel = this.clock.timer(SILENCE_MS, () => timeout.abort());
    const signal = AbortSignal.any([this.signal, timeout.signal]);
    const { lookup } = this.network;
    const socket = { signal, ...(lookup ? { lookup } : {}), ...(secureContext ? { secureContext } : {}) };
    const options = { ...socket, method, headers: { 'user-agent': 'skein', ...headers }, agent: false };
    const open = (): ClientRequest => {
      if (url.protocol === 'https:') {
        const agent = proxy ? new HttpsProxyAgent(proxy, socket) : false;
        return httpsRequest(url, { ...options, agent, rejectUnauthorized: !tls.skipVerify });
      }
      if (!proxy) return httpRequest(url, options);
      const forwarded = { ...options.headers, host: url.host, ...proxyAuthorization(proxy) };
      const send = proxy.protocol === 'https:' ? httpsRequest : httpRequest;
      return send(proxy.origin, { ...options, path: url.href, headers: forwarded });
    };
    try {
      return await new Promise<IncomingMessage>((resolve, reject) => {
        const sent = open().on('response', resolve).on('error', reject);
        // Without a listener Node.js closes the connection and reports nothing.
        sent.on('close', () => reject(new Error('the connection was closed without a response'))).end();
      });
    } catch (error) {
      const reason = timeout.signal.aborted ? new Error('no response within 60 s') : error;
      throw connectionError(proxy ? `${url.host} (through the proxy ${proxy.host})` : url.host, reason);
    } finally {
      cancel();
    }
  }

  private contextOf(tls: TlsFiles): Promise<SecureContext> {
    const context =
      this.contexts.get(tls) ??
      this.tls.load(tls).catch((error: unknown) => {
        throw new PullError(`cannot load the registry's TLS files: ${(error as Error).message}`);
      });
    this.contexts.set(tls, context);
    return context;
  }
}

function proxyAuthorization({ username, password }: URL): OutgoingHttpHeaders {
  if (username === '') return {};
  const login = `${decodeURIComponent(username)}:${decodeURIComponent(password)}`;
  return { 'proxy-authorization': `Basic ${Buffer.from(login).toString('base64')}` };
}
