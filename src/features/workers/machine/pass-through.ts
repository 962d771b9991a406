/**
 * A worker's API port. Bytes pass unchanged to the peer in use: TLS ends there, so the worker sees no credential and no
 * object.
 */
import type { Socket } from 'node:net';
import type { Service } from '../../../base/lifecycle.js';
import { ConnectionLimit } from '../../../platform/net/connection-limit.js';
import { resetConnection } from '../../../platform/net/relay.js';
import { dialTcp, TcpForwarder, type TcpAddress } from '../../../platform/net/tcp-forwarder.js';

const MAX_CONNECTIONS = 1_024;

export class ApiPassThrough implements Service {
  readonly name = 'api-pass-through';
  private readonly forwarder = new TcpForwarder({
    limit: new ConnectionLimit(MAX_CONNECTIONS),
    dial: (client) => this.dial(client),
  });
  /** The `host:port` that each client is connected to. */
  private readonly servers = new WeakMap<Socket, string>();

  /** `target` is `host:port`, or undefined while no peer is reachable. */
  constructor(
    private readonly target: () => string | undefined,
    private readonly at: TcpAddress,
  ) {}

  async start(): Promise<void> {
    await this.forwarder.listen(this.at);
  }

  stop(): Promise<void> {
    return Promise.resolve(this.forwarder.close());
  }

  /** Ends the connections to a peer that was left for another: it may be gone without having closed them. */
  review(): void {
    const target = this.target();
    if (target === undefined) return;
    for (const client of this.forwarder.clients) if (this.servers.get(client) !== target) resetConnection(client);
  }

  private dial(client: Socket): Socket | undefined {
    const target = this.target();
    if (target === undefined) return undefined;
    this.servers.set(client, target);
    const colon = target.lastIndexOf(':');
    return dialTcp({ host: target.slice(0, colon), port: Number(target.slice(colon + 1)) });
  }
}
