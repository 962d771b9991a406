/**
 * Makes a server that listens on one address of this machine answer at the node's pod network address too, where other sites reach
 * it. Bytes pass unchanged, so TLS ends in the server.
 */
import { connect, createServer, type Server, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { errorText, type Logger } from '../../base/log.js';

const MAX_CONNECTIONS = 4_096;
const KEEP_ALIVE = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000, allowHalfOpen: true };

export class PortForwarder {
  private server: Server | undefined;
  private address: string | undefined;
  private readonly sockets = new Set<Socket>();

  constructor(
    private readonly log: Logger,
    private readonly target: { readonly host: string; readonly port: number },
  ) {}

  /** Listens on the target's port at `address`. After a failure the next call tries again. */
  listenAt(address: string): void {
    if (address === this.address) return;
    this.close();
    this.address = address;
    const server = createServer(KEEP_ALIVE, (socket) => this.forward(socket));
    server.maxConnections = MAX_CONNECTIONS;
    server.on('error', (error) => {
      if (server.listening || this.server !== server) return;
      this.log.warn('cannot listen in the pod network', { address, port: this.target.port, error: errorText(error) });
      this.address = undefined;
    });
    this.server = server.listen(this.target.port, address);
  }

  close(): void {
    this.server?.close();
    this.server = this.address = undefined;
    for (const socket of this.sockets) socket.destroy();
  }

  private forward(client: Socket): void {
    const upstream = connect({ ...this.target, ...KEEP_ALIVE });
    this.sockets.add(client);
    client.once('close', () => this.sockets.delete(client));
    const abort = (error: Error | null) => {
      if (error) for (const socket of [client, upstream]) socket.destroy();
    };
    pipeline(client, upstream, abort);
    pipeline(upstream, client, abort);
  }
}
