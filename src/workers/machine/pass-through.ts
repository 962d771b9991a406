/** A worker's API port. Bytes pass unchanged to the peer in use: TLS ends there, so the worker sees no credential and no object. */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import type { Service } from '../../base/lifecycle.js';

const MAX_CONNECTIONS = 1_024;
const KEEP_ALIVE = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000, allowHalfOpen: true };

export class ApiPassThrough implements Service {
  readonly name = 'api-pass-through';
  private readonly server: Server = createServer(KEEP_ALIVE, (socket) => this.forward(socket));
  /** Each client, and the `host:port` that it is connected to. */
  private readonly clients = new Map<Socket, string>();

  /** `target` is `host:port`, or undefined while no peer is reachable. */
  constructor(
    private readonly target: () => string | undefined,
    private readonly at: { readonly host: string; readonly port: number },
  ) {
    this.server.maxConnections = MAX_CONNECTIONS;
  }

  async start(): Promise<void> {
    await once(this.server.listen(this.at), 'listening');
    // A failed accept concerns one connection only.
    this.server.on('error', () => undefined);
  }

  stop(): Promise<void> {
    this.server.close();
    for (const client of this.clients.keys()) client.destroy();
    return Promise.resolve();
  }

  /** Ends the connections to a peer that was left for another: it may be gone without having closed them. */
  review(): void {
    const target = this.target();
    for (const [client, server] of this.clients) if (target !== undefined && server !== target) client.destroy();
  }

  private forward(client: Socket): void {
    const target = this.target();
    if (target === undefined) return void client.destroy();
    const at = target.lastIndexOf(':');
    const upstream = connect({ host: target.slice(0, at), port: Number(target.slice(at + 1)), ...KEEP_ALIVE });
    this.clients.set(client, target);
    client.once('close', () => this.clients.delete(client));
    const abort = (error: Error | null) => {
      if (error) for (const socket of [client, upstream]) socket.destroy();
    };
    pipeline(client, upstream, abort);
    pipeline(upstream, client, abort);
  }
}
