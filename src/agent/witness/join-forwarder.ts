/**
 * Lets machines join through a witness when the full peers are behind NATs: connections to its API port are forwarded to one of them,
 * still encrypted. The port is opened only once such a peer is seen.
 */
import { createServer, type Server, type Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { PeerMesh } from '../../p2p/peer-mesh.js';

/** The mesh stream that carries a join. */
export const JOIN_PROTOCOL = 'join';
/** Connections at once, and the life of one in milliseconds. */
export const MAX_JOINS = 32;
const CONNECTION_MS = 15_000;

export class JoinForwarder implements Service {
  readonly name = 'join-gateway';
  private server: Server | undefined;
  private readonly sockets = new Set<Socket>();
  private ignore: () => void = () => undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly mesh: PeerMesh,
    private readonly at: { readonly host: string; readonly port: number },
  ) {}

  start(): Promise<void> {
    this.ignore = this.mesh.onChange(() => this.listenIfNeeded());
    this.listenIfNeeded();
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.ignore();
    this.server?.close();
    for (const socket of this.sockets) socket.destroy();
    return Promise.resolve();
  }

  private target(): string | undefined {
    const peers = this.mesh.peers().filter(({ liveness, connection }) => liveness === 'alive' && connection);
    return peers.find(({ witness, attributes }) => !witness && attributes['behindNat'] === true)?.id;
  }

  private listenIfNeeded(): void {
    if (this.server || this.target() === undefined) return;
    const server = createServer({ allowHalfOpen: true }, (socket) => void this.forward(socket));
    this.server = server;
    server.maxConnections = MAX_JOINS;
    server.on('error', (error) =>
      this.deps.log.warn('machines cannot join through this witness', { port: this.at.port, error: errorText(error) }),
    );
    server.listen(this.at, () => this.mesh.setAttribute('joinPort', (server.address() as { port: number }).port));
  }

  private async forward(socket: Socket): Promise<void> {
    const cancel = this.deps.clock.timer(CONNECTION_MS, () => socket.destroy());
    this.sockets.add(socket.on('error', () => undefined));
    try {
      const stream = await this.mesh.openStream(this.target() ?? '', JOIN_PROTOCOL);
      await Promise.all([pipeline(socket, stream), pipeline(stream, socket)]);
    } catch (error) {
      this.deps.log.debug('a forwarded join ended', { error: errorText(error) });
      socket.destroy();
    } finally {
      cancel();
      this.sockets.delete(socket);
    }
  }
}
