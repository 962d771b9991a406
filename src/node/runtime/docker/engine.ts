/**
 * The Docker Engine through dockerode: the API version is negotiated, every call has a timeout, and every failure
 * becomes a {@link RuntimeError} with the engine's own text.
 *
 * A refused, reset or missing socket and a timeout are `ERR_RUNTIME_UNREACHABLE`; 404 is `ERR_NOT_FOUND`. Safe for
 * concurrent use.
 */
import { Agent } from 'node:http';
import { Readable } from 'node:stream';
import { inspect } from 'node:util';
import Docker from 'dockerode';
import type { Clock } from '../../../base/clock.js';
import { isRecord } from '../../../base/is-record.js';
import { RuntimeError, type RuntimeErrorCode } from '../runtime.js';

export interface EngineOptions {
  /** `unix:///var/run/docker.sock` or `tcp://host:port`. */
  readonly host: string;
  /** The call timeout in milliseconds (for a stream, until its headers arrive); 30,000 by default. */
  readonly callTimeoutMs?: number;
}

export interface CallOptions {
  /** Added to the timeout, in milliseconds. */
  readonly extraTimeMs?: number;
  /** Also ends a stream that the call returned. */
  readonly signal?: AbortSignal;
  /** The code of a failure that is neither "unreachable" nor "not found"; `ERR_RUNTIME` by default. */
  readonly code?: RuntimeErrorCode;
}

/** A call of dockerode. `cancellable` goes into its options. */
export type EngineRequest<T> = (docker: Docker, cancellable: { readonly abortSignal: AbortSignal }) => Promise<T>;

/** A request for docker-modem, the layer below dockerode. */
export interface RawRequest {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly query: object;
  readonly body?: object;
  readonly answer: 'json' | 'stream' | 'connection';
}

/** The newest version of the API that this code was written for. */
const NEWEST_API_MINOR = 48;
const MAX_IDLE_CONNECTIONS = 8;
/**
 * The engine closes a connection after 300 idle seconds, and a request that is sent at that moment fails as if the
 * engine were down.
 */
const MAX_IDLE_MS = 60_000;

/**
 * docker-modem formats the options of every request for its debug log, to any depth and even when that log is off. With
 * an ordinary agent that includes every open socket, which doubles the agent's CPU time while pods start.
 */
class EngineAgent extends Agent {
  private readonly idleSinceMs = new WeakMap<object, number>();

  constructor(
    private readonly clock: Clock,
    keepAlive = true,
  ) {
    super({ keepAlive, maxFreeSockets: MAX_IDLE_CONNECTIONS });
    this.on('free', (socket: object) => this.idleSinceMs.set(socket, clock.monotonicMs()));
  }

  closeStaleConnections(): void {
    const oldestMs = this.clock.monotonicMs() - MAX_IDLE_MS;
    for (const socket of Object.values(this.freeSockets).flat())
      if (socket && (this.idleSinceMs.get(socket) ?? Infinity) < oldestMs) socket.destroy();
  }

  [inspect.custom](): string {
    return 'Agent';
  }
}

interface Session {
  readonly docker: Docker;
  /** Opens a connection for each call. */
  readonly unpooled: Docker;
  readonly minor: number;
}

export class DockerEngine {
  private readonly settings: Docker.DockerOptions & { readonly agent: EngineAgent };
  /** Negotiated again after the engine was unreachable: another one may answer then. */
  private session: Promise<Session> | undefined;

  constructor(
    readonly clock: Clock,
    private readonly options: EngineOptions,
  ) {
    const agent = new EngineAgent(clock);
    this.settings = { host: undefined, ...connection(options.host), protocol: 'http', agent };
  }

  async call<T>(request: EngineRequest<T>, options: CallOptions = {}): Promise<T> {
    return this.callBy((await this.connect()).docker, request, options);
  }

  /**
   * An engine that shuts down accepts no connection, but still serves open ones. A container that it starts then
   * outlives it, unknown to the next engine, and would write to its volumes beside its replacement.
   */
  async startContainer(id: string, options: CallOptions = {}): Promise<void> {
    const start: EngineRequest<unknown> = (docker, cancellable) => docker.getContainer(id).start(cancellable);
    await this.callBy((await this.connect()).unpooled, start, options);
  }

  private async callBy<T>(docker: Docker, request: EngineRequest<T>, options: CallOptions): Promise<T> {
    try {
      return await this.send(docker, request, options);
    } catch (error) {
      if (error instanceof RuntimeError && error.code === 'ERR_RUNTIME_UNREACHABLE') this.session = undefined;
      throw error;
    }
  }

  /** Sends a raw request, for the few cases where dockerode's method loses something; each caller explains what. */
  dial<T>({ method, path, query, body = {}, answer }: RawRequest, options: CallOptions = {}): Promise<T> {
    const request = {
      method,
      path: `${path}?`,
      options: { _query: query, _body: body },
      statusCodes: { 200: true, 201: true },
      isStream: answer !== 'json',
      // An empty body of known length: the engine would take the end of a chunked one for the container's input.
      ...(answer === 'connection'
        ? { hijack: true, file: Buffer.alloc(0), headers: { 'Content-Type': 'text/plain' } }
        : {}),
    };
    const dial: EngineRequest<T> = ({ modem }, cancellable) =>
      new Promise((resolve, reject) => {
        modem.dial({ ...request, ...cancellable }, (error, result) => (error ? reject(error) : resolve(result as T)));
      });
    return this.call(dial, options);
  }

  version(): Promise<Docker.DockerVersion> {
    return this.call((docker) => docker.version());
  }

  /** The version of the API in use is 1.`this`: the newest that both sides know. */
  async apiMinor(): Promise<number> {
    return (await this.connect()).minor;
  }

  private async connect(): Promise<Session> {
    const session = (this.session ??= this.negotiate());
    try {
      return await session;
    } catch (error) {
      if (this.session === session) this.session = undefined;
      throw error;
    }
  }

  private async negotiate(): Promise<Session> {
    const seen = await this.send(new Docker(this.settings), (docker) => docker.version(), {});
    const minorOf = (version = '') => Number(version.split('.')[1]) || 0;
    const minor = Math.max(minorOf(seen.MinAPIVersion), Math.min(minorOf(seen.ApiVersion), NEWEST_API_MINOR));
    const settings = { ...this.settings, version: `v1.${minor}` };
    const unpooled = { ...settings, agent: new EngineAgent(this.clock, false) };
    return { docker: new Docker(settings), unpooled: new Docker(unpooled), minor };
  }

  private async send<T>(docker: Docker, request: EngineRequest<T>, options: CallOptions): Promise<T> {
    const { signal, extraTimeMs = 0, code = 'ERR_RUNTIME' } = options;
    const limitMs = (this.options.callTimeoutMs ?? 30_000) + extraTimeMs;
    const abort = new AbortController();
    const stop = () => abort.abort();
    let timedOut = false;
    const cancel = this.clock.timer(limitMs, () => {
      timedOut = true;
      stop();
    });
    let isStream = false;
    this.settings.agent.closeStaleConnections();
    try {
      const answer = await new Promise<T>((resolve, reject) => {
        // Some of dockerode's methods take no signal: their late answer is dropped.
        abort.signal.addEventListener('abort', () => reject(new Error('the call was cancelled')), { once: true });
        signal?.addEventListener('abort', stop, { once: true });
        if (signal?.aborted) return stop();
        request(docker, { abortSignal: abort.signal }).then((result) => {
          if (abort.signal.aborted && result instanceof Readable) result.destroy();
          resolve(result);
        }, reject);
      });
      isStream = answer instanceof Readable;
      if (answer instanceof Readable) answer.once('close', () => signal?.removeEventListener('abort', stop));
      return answer;
    } catch (error) {
      if (error instanceof RuntimeError) throw error;
      throw this.failure(error as EngineError, timedOut ? limitMs : undefined, code);
    } finally {
      cancel();
      if (!isStream) signal?.removeEventListener('abort', stop);
    }
  }

  private failure(error: EngineError, overdueMs: number | undefined, code: RuntimeErrorCode): RuntimeError {
    if (overdueMs !== undefined) {
      return new RuntimeError(
        'ERR_RUNTIME_UNREACHABLE',
        `docker at ${this.options.host} did not answer in ${overdueMs} ms`,
        { cause: error },
      );
    }
    if (error.statusCode === undefined) {
      const text = `Cannot connect to the Docker daemon at ${this.options.host}. Is the docker daemon running?`;
      return new RuntimeError('ERR_RUNTIME_UNREACHABLE', text, { cause: error });
    }
    const text = textOf(error);
    // The modem's error is not used as the cause: it repeats the same text in its own format.
    const cause = new EngineRefusal(text, error.statusCode);
    if (error.statusCode !== 404) return new RuntimeError(code, text, { cause });
    return new RuntimeError(/^no such image/i.test(text) ? 'ERR_IMAGE_MISSING' : 'ERR_NOT_FOUND', text, { cause });
  }
}

class EngineRefusal extends Error {
  constructor(
    message: string,
    readonly statusCode: number,
  ) {
    super(message);
  }
}

interface EngineError extends Error {
  readonly statusCode?: number;
  readonly json?: unknown;
}

/** The engine's message without the decoration that the modem puts around it. */
function textOf(error: EngineError): string {
  if (isRecord(error.json) && 'message' in error.json) return String(error.json['message']);
  return error.message.replace(/^\(HTTP code \d+\) [^-]*- /, '').trim();
}

/** Returns the HTTP status of the response behind an error; undefined if there was no response. */
export function statusOf(error: unknown): number | undefined {
  const cause = error instanceof RuntimeError ? error.cause : error;
  return cause instanceof Error && 'statusCode' in cause ? Number(cause.statusCode) : undefined;
}

function connection(host: string): { socketPath: string } | { host: string; port: string | number } {
  if (host.startsWith('unix://')) return { socketPath: host.slice('unix://'.length) };
  const url = new URL(host.replace(/^tcp:/, 'http:'));
  return { host: url.hostname, port: url.port === '' ? 2375 : url.port };
}

/** Longest line of a JSON stream in characters: a message of the engine is far below. */
const MAX_LINE = 1 << 20;

/**
 * The JSON values of a stream that holds one a line (events, progress of pulls). Lines that are no JSON are skipped.
 */
export async function* jsonLines(stream: NodeJS.ReadableStream): AsyncGenerator<unknown> {
  let rest = '';
  const decoder = new TextDecoder();
  for await (const chunk of stream) {
    rest += decoder.decode(chunk as Uint8Array, { stream: true });
    const lines = rest.split('\n');
    rest = lines.pop() ?? '';
    if (rest.length > MAX_LINE) rest = '';
    for (const line of lines) {
      const value = parseJson(line);
      if (value !== undefined) yield value;
    }
  }
  const last = parseJson(rest);
  if (last !== undefined) yield last;
}

function parseJson(line: string): unknown {
  if (line.trim() === '') return undefined;
  try {
    return JSON.parse(line) as unknown;
  } catch {
    return undefined;
  }
}
