/**
 * A TCP listener that passes each connection's bytes, unchanged, to a stream that its owner dials.
 *
 * Both directions keep backpressure and half-close. A client whose connection is refused, cannot be dialled or breaks
 * gets a reset, so that it does not take a part of a response for the whole.
 */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { ConnectionLimit } from './connection-limit.js';
import { relayStreams, resetConnection } from './relay.js';

export interface TcpAddress {
  readonly host: string;
  readonly port: number;
}

export interface TcpForwarderOptions {
  readonly limit: ConnectionLimit;
  /** Opens the other end of a client's connection, or returns undefined to refuse it. */
  readonly dial: (client: Socket) => Duplex | undefined | Promise<Duplex | undefined>;
  readonly onDialError?: (error: unknown) => void;
}

/** Keep-alive frees the place of a connection whose other machine has lost power. */
const SOCKET_OPTIONS = { allowHalfOpen: true, noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 };
const ignore = () => undefined;

export const dialTcp = ({ host, port }: TcpAddress): Socket =>
  connect({ host, port, ...SOCKET_OPTIONS }).on('error', ignore);

export class TcpForwarder {
  /** The open connections, including those that are still being dialled. */
  readonly clients = new Set<Socket>();
  // A failed accept concerns one connection only.
  private readonly server = createServer(SOCKET_OPTIONS, (client) => void this.forward(client)).on('error', ignore);

  constructor(private readonly options: TcpForwarderOptions) {}

  /** Resolves with the port. It may be called again after a failure, and does nothing while it listens. */
  async listen({ host, port }: TcpAddress): Promise<number> {
    if (!this.server.listening) await once(this.server.listen(port, host), 'listening');
    return (this.server.address() as AddressInfo).port;
  }

  /** Stops listening, and ends all connections. */
  close(): void {
    this.server.close();
    for (const client of this.clients) resetConnection(client);
  }

  private async forward(client: Socket): Promise<void> {
    const { limit, dial, onDialError } = this.options;
    client.on('error', ignore);
    if (!limit.admit(client, () => resetConnection(client))) return;
    this.clients.add(client);
    client.once('close', () => this.clients.delete(client));
    let upstream: Duplex | undefined;
    try {
      upstream = await dial(client);
    } catch (error) {
      onDialError?.(error);
    }
    if (client.destroyed) return void upstream?.on('error', ignore).destroy();
    if (!upstream || upstream.destroyed) return resetConnection(client);
    await relayStreams(client, upstream);
  }
}
