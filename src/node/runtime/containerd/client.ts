/** Calls to containerd: gRPC over its Unix socket, in a namespace of ours, each within a time limit. */
import { createRequire } from 'node:module';
import type * as Grpc from '@grpc/grpc-js';
import type { Clock } from '../../../base/clock.js';
import { RuntimeError, type RuntimeErrorCode } from '../runtime.js';
import { messages, type Method } from './api.js';

/** The gRPC status codes that are distinguished here. */
const STATUS = { cancelled: 1, deadline: 4, notFound: 5, alreadyExists: 6, unavailable: 14 } as const;
const CALL_TIMEOUT_MS = 30_000;
/** Lists of all containers with their specifications are long. */
const MAX_MESSAGE_BYTES = 256 << 20;

export class ContainerdError extends RuntimeError {
  constructor(
    readonly status: number,
    code: RuntimeErrorCode,
    message: string,
    options?: { cause?: unknown },
  ) {
    super(code, message, options);
    this.name = 'ContainerdError';
  }
}

export const isNotFound = (error: unknown): boolean =>
  error instanceof ContainerdError && error.status === STATUS.notFound;
export const alreadyExists = (error: unknown): boolean =>
  error instanceof ContainerdError && error.status === STATUS.alreadyExists;
/** A timeout does not count: containerd may be healthy while something that it waits for hangs. */
export const isAway = (error: unknown): boolean =>
  error instanceof ContainerdError && error.status === STATUS.unavailable;

/** Ignores "not found" errors, for calls that remove something. */
export const unlessGone = (error: unknown): undefined => {
  if (isNotFound(error)) return undefined;
  throw error;
};

export interface CallOptions {
  /** What a failure counts as; by itself as the runtime's. */
  readonly code?: RuntimeErrorCode;
  /** 0: as long as it takes. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
  /** What is made meanwhile is kept for as long as this lease. */
  readonly lease?: string | undefined;
}

export interface BidiStream<Request extends object, Response> {
  /** Says something and resolves with the answer to it. */
  ask(request: Request): Promise<Response>;
  end(): void;
}

export class ContainerdClient {
  private grpc: typeof Grpc | undefined;
  private connection: Grpc.Client | undefined;

  constructor(
    private readonly clock: Clock,
    /** Path of the socket. */
    readonly address: string,
    private readonly namespace: string,
  ) {}

  call<T>(method: Method, content: object, options: CallOptions = {}): Promise<T> {
    const timeoutMs = options.timeoutMs ?? CALL_TIMEOUT_MS;
    const { path, request, response } = method;
    const client = this.connect();
    return new Promise<T>((resolve, reject) => {
      const done = () => options.signal?.removeEventListener('abort', cancel);
      const call = client.makeUnaryRequest<object, T>(
        path,
        (body) => messages.encode(request, body),
        (bytes) => messages.decode<T>(response, bytes),
        content,
        this.metadata(options.lease),
        timeoutMs > 0 ? { deadline: this.clock.nowMs() + timeoutMs } : {},
        (error, answer) => {
          done();
          if (error) reject(this.errorOf(error, options.code));
          else resolve(answer as T);
        },
      );
      const cancel = () => call.cancel();
      if (options.signal?.aborted) cancel();
      else options.signal?.addEventListener('abort', cancel, { once: true });
    });
  }

  /** Yields the responses of a containerd stream until the signal aborts. */
  async *stream<T>(method: Method, content: object, signal?: AbortSignal): AsyncGenerator<T> {
    const { path, request, response } = method;
    const call = this.connect().makeServerStreamRequest<object, T>(
      path,
      (body) => messages.encode(request, body),
      (bytes) => messages.decode<T>(response, bytes),
      content,
      this.metadata(),
    );
    const cancel = () => call.cancel();
    if (signal?.aborted) cancel();
    else signal?.addEventListener('abort', cancel, { once: true });
    try {
      for await (const one of call) yield one as T;
    } catch (error) {
      if (signal?.aborted) return;
      throw this.errorOf(error as Grpc.ServiceError);
    } finally {
      signal?.removeEventListener('abort', cancel);
      call.cancel();
    }
  }

  /** Opens a bidirectional stream, on which requests and responses alternate. */
  openStream<Request extends object, Response>(method: Method, lease?: string): BidiStream<Request, Response> {
    const { path, request, response } = method;
    const call = this.connect().makeBidiStreamRequest<Request, Response>(
      path,
      (body) => messages.encode(request, body),
      (bytes) => messages.decode<Response>(response, bytes),
      this.metadata(lease),
    );
    let waiting: { resolve: (value: Response) => void; reject: (error: unknown) => void } | undefined;
    let failure: unknown;
    call.on('data', (answer: Response) => {
      waiting?.resolve(answer);
      waiting = undefined;
    });
    call.on('error', (error: Grpc.ServiceError) => {
      failure = this.errorOf(error);
      waiting?.reject(failure);
      waiting = undefined;
    });
    call.on('end', () => {
      failure ??= new RuntimeError('ERR_RUNTIME', 'containerd closed the stream');
      waiting?.reject(failure);
    });
    return {
      ask: (content) =>
        new Promise<Response>((resolve, reject) => {
          if (failure !== undefined) {
            reject(failure as Error);
            return;
          }
          waiting = { resolve, reject };
          call.write(content);
        }),
      end: () => {
        call.end();
        call.cancel();
      },
    };
  }

  close(): void {
    this.connection?.close();
    this.connection = undefined;
  }

  private loaded(): typeof Grpc {
    this.grpc ??= createRequire(import.meta.url)('@grpc/grpc-js') as typeof Grpc;
    return this.grpc;
  }

  private connect(): Grpc.Client {
    const { Client, credentials } = this.loaded();
    this.connection ??= new Client(`unix:${this.address}`, credentials.createInsecure(), {
      'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
      'grpc.initial_reconnect_backoff_ms': 100,
      'grpc.max_reconnect_backoff_ms': 5_000,
      'grpc.service_config_disable_resolution': 1,
    });
    return this.connection;
  }

  private metadata(lease?: string): Grpc.Metadata {
    const { Metadata } = this.loaded();
    const metadata = new Metadata();
    metadata.set('containerd-namespace', this.namespace);
    if (lease !== undefined) metadata.set('containerd-lease', lease);
    return metadata;
  }

  private errorOf(error: Grpc.ServiceError, code: RuntimeErrorCode = 'ERR_RUNTIME'): Error {
    const { code: status, details } = error;
    if (status === STATUS.notFound) return new ContainerdError(status, 'ERR_NOT_FOUND', details, { cause: error });
    if (status === STATUS.unavailable || status === STATUS.deadline) {
      const text = `containerd does not answer at ${this.address}: ${details}`;
      return new ContainerdError(status, 'ERR_RUNTIME_UNREACHABLE', text, { cause: error });
    }
    return new ContainerdError(status, code, details || error.message, { cause: error });
  }
}
