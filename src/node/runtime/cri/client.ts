/** Calls to a CRI runtime: gRPC over its Unix socket, each within a time limit. */
import { createRequire } from 'node:module';
import type * as Grpc from '@grpc/grpc-js';
import type { Clock } from '../../../base/clock.js';
import { RuntimeError, type RuntimeErrorCode } from '../runtime.js';
import { messages, type Method } from './api.js';

const STATUS = { deadline: 4, notFound: 5, unimplemented: 12, unavailable: 14 } as const;
/** The kubelet's `runtimeRequestTimeout`. */
export const CALL_TIMEOUT_MS = 120_000;
/** Runtimes return up to 16 MiB of each of a command's two streams. */
const MAX_MESSAGE_BYTES = 64 << 20;

class CriError extends RuntimeError {
  constructor(
    readonly status: number,
    code: RuntimeErrorCode,
    message: string,
  ) {
    super(code, message);
    this.name = 'CriError';
  }
}

export const isUnimplemented = (error: unknown): boolean =>
  error instanceof CriError && error.status === STATUS.unimplemented;

export const isPastDeadline = (error: unknown): boolean =>
  error instanceof CriError && error.status === STATUS.deadline;

/** The call may have had its effect all the same. */
export const isUnanswered = (error: unknown): boolean =>
  error instanceof RuntimeError && error.code === 'ERR_RUNTIME_UNREACHABLE';

export function unlessGone(error: unknown): undefined {
  if (error instanceof CriError && error.status === STATUS.notFound) return undefined;
  throw error;
}

export interface CallOptions {
  /** What a failure counts as. */
  readonly code?: RuntimeErrorCode;
  /** 0: as long as it takes. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

export class CriClient {
  private connection: Grpc.Client | undefined;

  /** `endpoint` is `unix:///path`, or the path alone. */
  constructor(
    private readonly clock: Clock,
    private readonly endpoint: string,
  ) {}

  call<Response>(method: Method<Response>, content: object, options: CallOptions = {}): Promise<Response> {
    const { timeoutMs = CALL_TIMEOUT_MS, signal, code = 'ERR_RUNTIME' } = options;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const call = this.connect().makeUnaryRequest<object, Response>(
        method.path,
        (body) => messages.encode(method.request, body),
        method.decode,
        content,
        timeoutMs > 0 ? { deadline: this.clock.nowMs() + timeoutMs } : {},
        (error, answer) => {
          signal?.removeEventListener('abort', cancel);
          if (!error) resolve(answer as Response);
          else reject(signal?.aborted ? (signal.reason as Error) : this.errorOf(error, code));
        },
      );
      const cancel = () => call.cancel();
      signal?.addEventListener('abort', cancel, { once: true });
    });
  }

  close(): void {
    this.connection?.close();
    this.connection = undefined;
  }

  private connect(): Grpc.Client {
    if (this.connection) return this.connection;
    const { Client, credentials } = createRequire(import.meta.url)('@grpc/grpc-js') as typeof Grpc;
    this.connection = new Client(`unix:${this.endpoint.replace(/^unix:\/\//, '')}`, credentials.createInsecure(), {
      'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
      'grpc.initial_reconnect_backoff_ms': 100,
      'grpc.max_reconnect_backoff_ms': 3_000,
      'grpc.service_config_disable_resolution': 1,
      'grpc.enable_channelz': 0,
      'grpc.use_local_subchannel_pool': 1,
    });
    return this.connection;
  }

  /** The error has no `cause`, whose message would repeat the runtime's in every Event. */
  private errorOf(cause: Grpc.ServiceError, code: RuntimeErrorCode): Error {
    const { details } = cause;
    const status: number = cause.code;
    if (status === STATUS.unavailable || status === STATUS.deadline) {
      const text = `the CRI runtime does not answer at ${this.endpoint}: ${details}`;
      return new CriError(status, 'ERR_RUNTIME_UNREACHABLE', text);
    }
    // An image that its registry does not have is "not found" too.
    const isGone = status === STATUS.notFound && code !== 'ERR_IMAGE_PULL';
    return new CriError(status, isGone ? 'ERR_NOT_FOUND' : code, details || cause.message);
  }
}
