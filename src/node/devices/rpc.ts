/** gRPC over Unix sockets of this machine. The library is loaded with the first call or connection. */
import { createRequire } from 'node:module';
import type { Socket } from 'node:net';
import type * as Grpc from '@grpc/grpc-js';
import { duplexOf } from '../../base/duplex.js';
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { authorityRepair } from './authority-repair.js';
import { messages, type Method } from './protocol.js';

let library: typeof Grpc | undefined;
const grpc = () => (library ??= createRequire(import.meta.url)('@grpc/grpc-js') as typeof Grpc);

const UNKNOWN = 2;
export const UNIMPLEMENTED = 12;

export class RpcError extends Error {
  readonly code = 'ERR_RPC';

  constructor(
    readonly status: number,
    details: string,
  ) {
    super(`rpc error: ${details.slice(0, 1_024)}`);
    this.name = 'RpcError';
  }
}

const errorOf = ({ code, details, message }: Grpc.ServiceError) => new RpcError(code, details || message);

/** A connection of its own for each call: a plugin that was replaced is found at once. */
function connect(socket: string): Grpc.Client {
  const { Client, credentials } = grpc();
  return new Client(`unix:${socket}`, credentials.createInsecure(), { 'grpc.use_local_subchannel_pool': 1 });
}

export interface CallOptions {
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** Throws {@link RpcError}. */
export function call<T>(socket: string, method: Method, content: object, options: CallOptions): Promise<T> {
  const { clock, timeoutMs, signal } = options;
  const client = connect(socket);
  return new Promise<T>((resolve, reject) => {
    const pending = client.makeUnaryRequest<object, T>(
      method.path,
      (body) => messages.encode(method.request, body),
      (bytes) => messages.decode<T>(method.response, bytes),
      content,
      (error: Grpc.ServiceError | null, answer?: T) => {
        cancelTimer();
        signal.removeEventListener('abort', cancel);
        client.close();
        if (error) reject(errorOf(error));
        else resolve(answer as T);
      },
    );
    const cancel = () => pending.cancel();
    const cancelTimer = clock.timer(timeoutMs, () => {
      reject(new RpcError(UNKNOWN, `no answer within ${timeoutMs / 1000} s`));
      cancel();
    });
    if (signal.aborted) cancel();
    else signal.addEventListener('abort', cancel, { once: true });
  });
}

/** Ends when the other side does or the signal aborts. Throws {@link RpcError}. */
export async function* stream<T>(socket: string, method: Method, signal: AbortSignal): AsyncGenerator<T> {
  if (signal.aborted) return;
  const client = connect(socket);
  const answers = client.makeServerStreamRequest<object, T>(
    method.path,
    (body) => messages.encode(method.request, body),
    (bytes) => messages.decode<T>(method.response, bytes),
    {},
  );
  // Cancelling emits an error even when the stream is no longer read.
  answers.on('error', () => undefined);
  const cancel = () => answers.cancel();
  signal.addEventListener('abort', cancel, { once: true });
  try {
    for await (const answer of answers) yield answer as T;
  } catch (error) {
    if (!signal.aborted) throw errorOf(error as Grpc.ServiceError);
  } finally {
    signal.removeEventListener('abort', cancel);
    cancel();
    client.close();
  }
}

/** Answers calls on connections that others have accepted. */
export class RpcServer {
  private readonly server = new (grpc().Server)();
  private injector: Grpc.ConnectionInjector | undefined;

  /** What `answer` throws is the call's error. */
  handle<Request>(method: Method, answer: (request: Request) => object | Promise<object>): this {
    const respond = async (request: Request, done: Grpc.sendUnaryData<object>) => {
      try {
        done(null, await answer(request));
      } catch (error) {
        done({ code: UNKNOWN, details: errorText(error) });
      }
    };
    const handler: Grpc.handleUnaryCall<Request, object> = ({ request }, done) =>
      void respond(request as Request, done);
    this.server.register(
      method.path,
      handler,
      (body: object) => messages.encode(method.response, body),
      (bytes) => messages.decode<Request>(method.request, bytes),
      'unary',
    );
    return this;
  }

  accept(socket: Socket): void {
    this.injector ??= this.server.createConnectionInjector(grpc().ServerCredentials.createInsecure());
    const repaired = socket.pipe(authorityRepair());
    const connection = duplexOf({ readable: repaired, writable: socket });
    for (const side of [socket, repaired, connection]) {
      // A client that disconnects is not a failure of the server.
      side.on('error', () => side.destroy());
    }
    socket.once('close', () => connection.destroy());
    connection.once('close', () => socket.destroy());
    this.injector.injectConnection(connection);
  }

  close(): void {
    this.server.forceShutdown();
  }
}
