/**
 * How the agent talks to the journal's processes: lines of JSON on a Unix socket that only root can reach. Those
 * processes outlive upgrades, so a message may only gain optional fields.
 */
import { once } from 'node:events';
import { closeSync, openSync, rmSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { fallBackOn } from '../../base/expected-errors.js';
import { errorText } from '../../base/log.js';

/** The handlers of a process by name. */
type Methods<M> = { readonly [Name in keyof M]: (request: never) => unknown };
type Message = { id?: number; method?: string; request?: unknown; result?: unknown; error?: string; status?: unknown };

const SOCKET = 'control';

/** The path of a socket may have only 107 bytes, so its directory is named by a descriptor. */
const shortPath = (directory: number) => `/proc/self/fd/${directory}/${SOCKET}`;

const send = (socket: Socket, message: Message) => void socket.write(`${JSON.stringify(message)}\n`);

function onMessage(socket: Socket, receive: (message: Message) => void): void {
  createInterface({ input: socket })
    .on('line', (line) => receive(JSON.parse(line) as Message))
    .on('error', () => socket.destroy());
}

/**
 * Serves one agent at a time, which gets the status first, and again before each answer. Resolves with a function that
 * sends it the status if that has changed.
 */
export async function serveControl<M extends Methods<M>>(
  directory: string,
  served: { readonly methods: M; status(): unknown; onLeft?(): void },
): Promise<() => void> {
  let agent: Socket | undefined;
  let sent = '';
  const report = () => {
    const status = served.status();
    if (agent && sent !== (sent = JSON.stringify(status))) send(agent, { status });
  };
  const answer = async (socket: Socket, { id = 0, method = '', request }: Message) => {
    const work = async () => served.methods[method as keyof M](request as never);
    const outcome = await work().then(
      (result) => ({ result }),
      (error: unknown) => ({ error: errorText(error) }),
    );
    report();
    send(socket, { id, ...outcome });
  };
  const server = createServer((socket) => {
    agent?.destroy();
    served.onLeft?.();
    [agent, sent] = [socket, ''];
    socket.on('error', () => undefined).on('close', () => agent === socket && served.onLeft?.());
    onMessage(socket, (message) => agent === socket && void answer(socket, message));
    report();
  });
  const path = shortPath(openSync(directory, 'r'));
  rmSync(path, { force: true });
  await once(server.listen(path), 'listening');
  return report;
}

export class Control<M extends Methods<M>, Status> {
  /** Undefined until the process has answered, and after it has exited. */
  status: Status | undefined;
  /** Resolves when the process has sent its status, or has exited. */
  readonly ready: Promise<void>;
  /** Resolves when the process has exited. */
  readonly closed: Promise<void>;
  private readonly waiting = new Map<number, PromiseWithResolvers<unknown>>();
  private lastId = 0;

  private constructor(
    private readonly socket: Socket,
    onChange: () => void,
  ) {
    const [ready, closed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    [this.ready, this.closed] = [ready.promise, closed.promise];
    onMessage(socket, ({ id = 0, result, error, status }) => {
      if (error === undefined) this.waiting.get(id)?.resolve(result);
      else this.waiting.get(id)?.reject(new Error(error));
      this.waiting.delete(id);
      if (status === undefined) return;
      this.status = status as Status;
      ready.resolve();
      onChange();
    });
    socket.on('error', () => undefined);
    socket.on('close', () => {
      this.status = undefined;
      for (const { reject } of this.waiting.values()) reject(new Error('the process of the journal has exited'));
      ready.resolve();
      closed.resolve();
      onChange();
    });
  }

  /** Undefined if no process serves the directory. */
  static async connect<M extends Methods<M>, Status>(
    directory: string,
    onChange: () => void = () => undefined,
  ): Promise<Control<M, Status> | undefined> {
    const attempt = async () => {
      const descriptor = openSync(directory, 'r');
      const socket = connect(shortPath(descriptor));
      await once(socket, 'connect').finally(() => closeSync(descriptor));
      return new Control<M, Status>(socket, onChange);
    };
    return attempt().catch(fallBackOn(['ENOENT', 'ECONNREFUSED'], undefined));
  }

  get isOpen(): boolean {
    return !this.socket.closed;
  }

  ask<Name extends keyof M & string>(
    method: Name,
    request: Parameters<M[Name]>[0],
  ): Promise<Awaited<ReturnType<M[Name]>>> {
    if (this.socket.destroyed) return Promise.reject(new Error('the process of the journal has exited'));
    const answer = Promise.withResolvers<unknown>();
    this.waiting.set(++this.lastId, answer);
    send(this.socket, { id: this.lastId, method, request });
    return answer.promise as Promise<Awaited<ReturnType<M[Name]>>>;
  }

  /** The process runs on. */
  disconnect(): void {
    this.socket.destroy();
  }
}
