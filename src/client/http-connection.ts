/**
 * One API server over HTTP(S): keep-alive connections, TLS with the cluster's CA, deadlines and bounds on everything
 * that is read. Failures of the server are `ApiError`s made from its `Status`; a server that cannot be reached is an
 * `UnreachableError`. Safe for concurrent use. A write that may have been done is sent again only with a `failover`,
 * and under a key that keeps it from being done twice.
 */
import {
  request as httpRequest,
  Agent as HttpAgent,
  type ClientRequest,
  type IncomingMessage,
  type RequestOptions,
} from 'node:http';
import { request as httpsRequest, Agent as HttpsAgent } from 'node:https';
import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createSecureContext, type SecureContext } from 'node:tls';
import { parseJson } from '../base/json.js';
import { abortReason, type Clock } from '../base/clock.js';
import { ApiError, timeout, type Status, type StatusReason } from '../api/errors.js';
import { IDEMPOTENCY_KEY, parsePeers, PEERS_HEADER, REPEATED_HEADER } from '../api/skein/client-failover.js';
import { trusting } from '../base/ca-bundle.js';
import type { PeerFailover } from './peer-failover.js';

export interface HttpConnectionOptions {
  /** `https://host:port`, with a path prefix if need be. */
  readonly server: string;
  /** PEM of the authority the server's certificate must descend from; the system's authorities by default. */
  readonly ca?: string | undefined;
  /** PEM of the client certificate, with {@link key}. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  /** Instead of those three. */
  readonly secureContext?: SecureContext;
  /** Sent with every request. */
  readonly headers?: Readonly<Record<string, string | string[]>>;
  /** Bearer token. */
  readonly token?: string | undefined;
  /** The name the server's certificate must carry, when it is not the URL's host. */
  readonly serverName?: string | undefined;
  /** Takes any certificate. For tests by hand only. */
  readonly insecureSkipTlsVerify?: boolean | undefined;
  /** The connect timeout in milliseconds; 10,000 by default. */
  readonly connectTimeoutMs?: number;
  /** The timeout for a whole response in milliseconds; 60,000 by default. For streams it covers only the headers. */
  readonly requestTimeoutMs?: number;
  /** Bytes of one answer; 256 MiB by default. Streams are not counted. */
  readonly maxResponseBytes?: number;
  /** Connections at once; 64 by default. Watches take one each. */
  readonly maxSockets?: number;
  /**
   * Requests at once, not counting streams; any number by default. Others wait, and their deadline begins with their
   * turn.
   */
  readonly maxRequests?: number;
  /** How often a request is sent again that flow control has refused; never by default. */
  readonly overloadRetries?: number;
  /** Chooses the server instead of {@link server}, and another when that fails. */
  readonly failover?: PeerFailover | undefined;
  readonly userAgent?: string;
  /** Gets the text of every `Warning:` header. */
  readonly onWarning?: (text: string) => void;
}

export interface HttpCall {
  readonly method?: string;
  /** Absolute path: `/api/v1/pods`. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string | number | boolean | undefined>>;
  readonly body?: string | Uint8Array | Readable;
  /** The content type of the body; `application/json` by default. */
  readonly contentType?: string;
  readonly accept?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
  /** Instead of the connection's; 0 for none. In milliseconds. */
  readonly timeoutMs?: number;
}

export interface HttpAnswer {
  readonly status: number;
  readonly contentType: string;
  readonly body: Buffer;
}

/** The server could not be reached, or the connection broke. `cause` is the socket's error. */
export class UnreachableError extends ApiError {
  constructor(
    readonly host: string,
    /** `ECONNREFUSED`, `CERT_HAS_EXPIRED`, …; empty when the socket gave none. */
    readonly socketCode: string,
    message: string,
    cause: unknown,
  ) {
    super(503, 'ServiceUnavailable', message, undefined, { cause });
    this.name = 'UnreachableError';
  }
}

export const isUnreachable = (error: unknown): error is UnreachableError => error instanceof UnreachableError;

/** The write was not done, and will not be. A peer's 503 says so, but a connection that broke does not. */
export function isRefusal(error: unknown): boolean {
  if (isUnreachable(error)) return error.socketCode === 'ECONNREFUSED';
  return error instanceof ApiError && (error.code < 500 || error.code === 503);
}

const DEFAULTS = {
  connectTimeoutMs: 10_000,
  requestTimeoutMs: 60_000,
  maxResponseBytes: 256 * 1024 * 1024,
  maxSockets: 64,
};
/** An error answer is no longer than this in bytes; the rest is dropped. */
const MAX_ERROR_BYTES = 1024 * 1024;

/** What flow control asks for. */
const RETRY_AFTER_MS = 1_000;

/** A request is given to at most this many peers. */
const MAX_TRIES = 4;

const isStreamed = ({ body }: HttpCall) => typeof body === 'object' && !(body instanceof Uint8Array);

const REASONS: Readonly<Record<number, StatusReason>> = {
  400: 'BadRequest',
  401: 'Unauthorized',
  403: 'Forbidden',
  404: 'NotFound',
  405: 'MethodNotAllowed',
  406: 'NotAcceptable',
  409: 'Conflict',
  410: 'Gone',
  413: 'RequestEntityTooLarge',
  415: 'UnsupportedMediaType',
  422: 'Invalid',
  429: 'TooManyRequests',
  500: 'InternalError',
  503: 'ServiceUnavailable',
  504: 'Timeout',
};

export class HttpConnection {
  private readonly named: URL;
  private readonly agent: HttpAgent;
  private readonly limits: typeof DEFAULTS;
  /** Failures of connections that had been idle. */
  private readonly stale = new WeakSet<UnreachableError>();
  /** Failures that came before any byte of the request was sent. */
  private readonly unsent = new WeakSet<UnreachableError>();
  /** Certificates and keys are parsed once, and not for each connection. */
  private secureContext: SecureContext | undefined;
  private closings = 0;
  private running = 0;
  /** Requests wait here and not in the HTTP agent's own queue, whose requests would reconnect after {@link close}. */
  private readonly waiting: PromiseWithResolvers<void>[] = [];

  /** Throws a `TypeError` for a server that is no http(s) URL. Opens nothing. */
  constructor(
    private readonly deps: { readonly clock: Clock },
    private readonly options: HttpConnectionOptions,
  ) {
    this.named = new URL(options.server);
    if (this.url.protocol !== 'https:' && this.url.protocol !== 'http:') {
      throw new TypeError(`${options.server} is not an http(s) URL`);
    }
    this.limits = {
      connectTimeoutMs: options.connectTimeoutMs ?? DEFAULTS.connectTimeoutMs,
      requestTimeoutMs: options.requestTimeoutMs ?? DEFAULTS.requestTimeoutMs,
      maxResponseBytes: options.maxResponseBytes ?? DEFAULTS.maxResponseBytes,
      maxSockets: options.maxSockets ?? DEFAULTS.maxSockets,
    };
    const pool = { keepAlive: true, keepAliveMsecs: 30_000, maxSockets: this.limits.maxSockets };
    this.agent =
      this.url.protocol === 'http:' ? new HttpAgent(pool) : new HttpsAgent({ ...pool, ...tlsOptions(options) });
  }

  private get url(): URL {
    const { failover } = this.options;
    return failover ? new URL(failover.server) : this.named;
  }

  /** Whether another peer may continue what this one breaks off. */
  get canFailOver(): boolean {
    return this.options.failover?.hasOthers ?? false;
  }

  /** `host:port` as messages show it. */
  get host(): string {
    return this.url.port ? this.url.host : `${this.url.hostname}:${this.url.protocol === 'https:' ? 443 : 80}`;
  }

  /** Sends and reads the whole answer. Throws `ApiError` for every status of 400 and more. */
  async request(call: HttpCall): Promise<HttpAnswer> {
    const ms = call.timeoutMs ?? this.limits.requestTimeoutMs;
    if (this.running < (this.options.maxRequests ?? Infinity)) this.running++;
    else {
      const turn = Promise.withResolvers<void>();
      this.waiting.push(turn);
      await turn.promise;
    }
    try {
      return await this.within(ms, call.signal, (signal) =>
        this.atAnyPeer(call, async (sent) => {
          const response = await this.send(sent, signal);
          const body = await this.read(response, this.limits.maxResponseBytes, signal);
          return { status: response.statusCode ?? 0, contentType: response.headers['content-type'] ?? '', body };
        }),
      );
    } finally {
      const next = this.waiting.shift();
      if (next) next.resolve();
      else this.running--;
    }
  }

  /** {@link request}, with the answer taken as JSON. */
  async json<T = unknown>(call: HttpCall): Promise<T> {
    const { body } = await this.request({ accept: 'application/json', ...call });
    try {
      return parseJson(body.toString('utf8')) as T;
    } catch (cause) {
      throw new ApiError(502, '', `the answer of ${this.host} to ${call.path} is not JSON`, undefined, { cause });
    }
  }

  /**
   * Sends the request and returns the response as a stream. The deadline covers the headers only. To cancel, destroy
   * the stream or abort the signal.
   */
  async stream(call: HttpCall): Promise<IncomingMessage> {
    const whole = new AbortController();
    const onAbort = () => whole.abort(call.signal?.reason);
    if (call.signal?.aborted) throw abortReason(call.signal);
    call.signal?.addEventListener('abort', onAbort, { once: true });
    const stopTimer = this.deadline(call.timeoutMs ?? this.limits.requestTimeoutMs, whole);
    try {
      const response = await this.atAnyPeer(call, (sent) => this.send(sent, whole.signal));
      response.once('close', () => call.signal?.removeEventListener('abort', onAbort));
      return response;
    } catch (error) {
      call.signal?.removeEventListener('abort', onAbort);
      throw error;
    } finally {
      stopTimer();
    }
  }

  /** Closes idle connections and breaks those in use. */
  close(): void {
    this.closings++;
    for (const turn of this.waiting.splice(0)) {
      turn.reject(new UnreachableError(this.host, '', `${this.host}: the connection was closed`, undefined));
    }
    this.agent.destroy();
  }

  private deadline(ms: number, abort: AbortController): () => void {
    if (ms <= 0) return () => undefined;
    const message = `the request to ${this.host} did not complete within ${ms} ms`;
    return this.deps.clock.timer(ms, () => abort.abort(timeout(message)));
  }

  private async within<T>(
    ms: number,
    outer: AbortSignal | undefined,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    if (outer?.aborted) throw abortReason(outer);
    const abort = new AbortController();
    const onAbort = () => abort.abort(outer?.reason);
    outer?.addEventListener('abort', onAbort, { once: true });
    const stopTimer = this.deadline(ms, abort);
    try {
      return await work(abort.signal);
    } finally {
      stopTimer();
      outer?.removeEventListener('abort', onAbort);
    }
  }

  private async atAnyPeer<T>(call: HttpCall, run: (call: HttpCall) => Promise<T>): Promise<T> {
    const { failover } = this.options;
    if (!failover) return run(call);
    const { closings } = this;
    const isRead = (call.method ?? 'GET') === 'GET' && call.body === undefined;
    const headers: Record<string, string> = { ...call.headers, [PEERS_HEADER]: '?' };
    if (!isRead) headers[IDEMPOTENCY_KEY] = failover.newKey();
    // A stream can be sent only once, so its server is checked first.
    if (isStreamed(call)) await failover.recoverFrom(failover.server);
    for (let tries = 1; ; tries++) {
      const { server } = failover;
      try {
        return await run({ ...call, headers });
      } catch (error) {
        if (!isUnreachable(error) || closings !== this.closings || isStreamed(call) || tries === MAX_TRIES) throw error;
        const mayBeDone = !isRead && !this.unsent.has(error);
        if (!(await failover.recoverFrom(server))) throw error;
        if (mayBeDone && ![server, failover.server].every((one) => failover.honorsKeys(one))) throw error;
        if (mayBeDone) headers[REPEATED_HEADER] = 'true';
      }
    }
  }

  private requestOptions(call: HttpCall): RequestOptions {
    const { token, userAgent } = this.options;
    const headers: Record<string, string | string[] | number> = {
      ...this.options.headers,
      ...call.headers,
      Accept: call.accept ?? 'application/json',
      'User-Agent': userAgent ?? 'skein',
    };
    if (token !== undefined) headers['Authorization'] = `Bearer ${token}`;
    if (call.body !== undefined) headers['Content-Type'] = call.contentType ?? 'application/json';
    if (typeof call.body === 'string' || call.body instanceof Uint8Array) {
      headers['Content-Length'] = Buffer.byteLength(call.body);
    }
    const prefix = this.url.pathname.replace(/\/$/, '');
    return {
      host: this.url.hostname.replace(/^\[(.*)\]$/, '$1'),
      port: this.url.port || (this.url.protocol === 'https:' ? 443 : 80),
      method: call.method ?? 'GET',
      path: `${prefix}${call.path}${queryText(call.query)}`,
      headers,
      agent: this.agent,
      ...(this.url.protocol === 'https:' && {
        secureContext: (this.secureContext ??=
          this.options.secureContext ?? createSecureContext(tlsOptions(this.options))),
      }),
    };
  }

  /** Resolves with the answer once its headers are there and say success. */
  private async send(call: HttpCall, signal: AbortSignal, retries = 0): Promise<IncomingMessage> {
    const response = await this.exchange(call, signal);
    for (const text of warningsOf(response)) this.options.onWarning?.(text);
    if ((response.statusCode ?? 0) < 400) return response;
    const body = await this.read(response, MAX_ERROR_BYTES, signal, true);
    // Another 429, such as that of a disruption budget, is a Status and the caller's to handle.
    const isOverloaded = response.statusCode === 429 && response.headers['content-type']?.startsWith('text/plain');
    if (!isOverloaded || isStreamed(call) || retries >= (this.options.overloadRetries ?? 0)) {
      throw errorOf(response.statusCode ?? 500, body, call);
    }
    await this.deps.clock.sleep(RETRY_AFTER_MS, signal);
    return this.send(call, signal, retries + 1);
  }

  /** Resolves with the response of this server, whatever its status. */
  async exchange(call: HttpCall, signal: AbortSignal): Promise<IncomingMessage> {
    const { closings } = this;
    try {
      return await this.attempt(call, signal);
    } catch (error) {
      // The server closed an idle connection just as it was taken up again. A read that did not happen happens now.
      const isRead = (call.method ?? 'GET') === 'GET' && call.body === undefined;
      if (!isRead || closings !== this.closings || !isUnreachable(error) || !this.stale.delete(error)) throw error;
      return this.attempt(call, signal);
    }
  }

  private attempt(call: HttpCall, signal: AbortSignal): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      const open = this.url.protocol === 'https:' ? httpsRequest : httpRequest;
      const request = open(this.requestOptions(call));
      const onAbort = () => request.destroy(abortReason(signal));
      signal.addEventListener('abort', onAbort, { once: true });
      request.once('close', () => signal.removeEventListener('abort', onAbort));
      if (signal.aborted) onAbort();
      this.watchPeer(request);
      let stopConnecting: () => void = () => undefined;
      let isConnected = false;
      request.once('socket', (socket) => {
        isConnected = !socket.connecting;
        if (isConnected) return;
        socket.once(this.url.protocol === 'https:' ? 'secureConnect' : 'connect', () => (isConnected = true));
        const { connectTimeoutMs } = this.limits;
        stopConnecting = this.deps.clock.timer(connectTimeoutMs, () => {
          request.destroy(
            Object.assign(new Error(`no connection within ${connectTimeoutMs} ms`), { code: 'ETIMEDOUT' }),
          );
        });
        socket.once('connect', () => stopConnecting());
      });
      let answered = false;
      request.once('response', (response) => {
        answered = true;
        // A later error reaches the stream's reader; without a listener it must not end the process.
        response.on('error', () => undefined);
        resolve(response);
      });
      request.on('error', (error) => {
        stopConnecting();
        if (answered) return;
        const unreachable = this.unreachable(error);
        if (request.reusedSocket) this.stale.add(unreachable);
        if (!isConnected) this.unsent.add(unreachable);
        reject(signal.aborted ? abortReason(signal) : unreachable);
      });
      const { body } = call;
      if (body === undefined || typeof body === 'string' || body instanceof Uint8Array) request.end(body);
      else {
        // The server may answer (and close) before it has read everything: then the answer counts.
        pipeline(body, request).catch((error: unknown) => {
          if (!answered) reject(signal.aborted ? abortReason(signal) : this.unreachable(error));
        });
      }
    });
  }

  private watchPeer(request: ClientRequest): void {
    const { failover } = this.options;
    if (!failover) return;
    const { server } = failover;
    const silent = Object.assign(new Error('the peer does not answer'), { code: 'ECONNRESET' });
    // A socket counts a write before it has connected, or has sent it.
    const bytesOf = (socket: Socket) => socket.bytesRead + socket.bytesWritten - socket.writableLength;
    const bytes = () => (request.socket?.connecting === false ? bytesOf(request.socket) : 0);
    request.once('close', failover.watch(server, { bytes, breakOff: () => request.destroy(silent) }));
    request.once('response', ({ headers }) => failover.heard(server, parsePeers(headers[PEERS_HEADER])));
  }

  private async read(response: IncomingMessage, limit: number, signal: AbortSignal, truncate = false): Promise<Buffer> {
    const chunks: Buffer[] = [];
    let length = 0;
    try {
      for await (const chunk of response as AsyncIterable<Buffer>) {
        length += chunk.length;
        if (length > limit) {
          if (truncate) break;
          throw new ApiError(502, '', `the answer of ${this.host} is larger than ${limit} bytes`);
        }
        chunks.push(chunk);
      }
    } catch (error) {
      if (signal.aborted) throw abortReason(signal);
      throw error instanceof ApiError ? error : this.unreachable(error);
    }
    return Buffer.concat(chunks);
  }

  /** The error for a broken connection to this server. */
  unreachable(error: unknown): UnreachableError {
    const code = error instanceof Error && 'code' in error && typeof error.code === 'string' ? error.code : '';
    // Happy eyeballs fail with an error of errors that has no text of its own.
    const first: unknown = error instanceof AggregateError ? error.errors[0] : error;
    const text = first instanceof Error ? first.message : String(first);
    return new UnreachableError(this.host, code, `${this.host}: ${text || code || 'connection failed'}`, error);
  }
}

function tlsOptions(options: HttpConnectionOptions) {
  const { ca, cert, key, secureContext, serverName, insecureSkipTlsVerify } = options;
  return {
    ...trusting(ca),
    ...(cert === undefined ? {} : { cert }),
    ...(key === undefined ? {} : { key }),
    ...(secureContext === undefined ? {} : { secureContext }),
    ...(serverName === undefined ? {} : { servername: serverName }),
    ...(insecureSkipTlsVerify ? { rejectUnauthorized: false } : {}),
    minVersion: 'TLSv1.2' as const,
  };
}

function queryText(query: HttpCall['query']): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query ?? {})) if (value !== undefined) search.append(name, String(value));
  const text = search.toString();
  return text ? `?${text}` : '';
}

/** The texts of `Warning: 299 - "text"` (RFC 7234). */
function warningsOf(response: IncomingMessage): string[] {
  const header = response.headers['warning'];
  if (header === undefined) return [];
  return [...header.matchAll(/\b299 \S+ "((?:[^"\\]|\\.)*)"/g)].map(([, text = '']) => text.replaceAll(/\\(.)/g, '$1'));
}

function errorOf(code: number, body: Buffer, { method = 'GET', path }: HttpCall): ApiError {
  const text = body.toString('utf8');
  try {
    const status = JSON.parse(text) as Partial<Status>;
    if (status !== null && status.kind === 'Status') return ApiError.fromStatus({ code, ...status });
  } catch {
    // The body is not from this API: it is a proxy's page, or plain text.
  }
  const detail = text.trim().split('\n')[0]?.slice(0, 200);
  return new ApiError(code, REASONS[code] ?? '', detail || `the server answered ${code} to ${method} ${path}`);
}
