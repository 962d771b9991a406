/**
 * Lets machines join through a witness when the full peers are behind NATs: connections to its API port are forwarded
 * to one of them, still encrypted. The port is opened only once such a peer is seen.
 */
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { ConnectionLimit } from '../../platform/net/connection-limit.js';
import { TcpForwarder, type TcpAddress } from '../../platform/net/tcp-forwarder.js';
import type { PeerMesh } from '../../p2p/peer-mesh.js';

/** The mesh stream that carries a join. */
export const JOIN_PROTOCOL = 'join';
/** Connections at once, and the life of one in milliseconds. */
export const MAX_JOINS = 32;
const CONNECTION_MS = 15_000;

export class JoinForwarder implements Service {
  readonly name = 'join-gateway';
  private readonly forwarder = new TcpForwarder({
    limit: new ConnectionLimit(MAX_JOINS),
    dial: (client) => {
      client.once(
        'close',
        this.deps.clock.timer(CONNECTION_MS, () => client.destroy()),
      );
      return this.mesh.openStream(this.target() ?? '', JOIN_PROTOCOL);
    },
    onDialError: (error) => this.deps.log.debug('cannot forward a join', { error: errorText(error) }),
  });
  private isOpened = false;
  private ignore: () => void = () => undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly mesh: PeerMesh,
    private readonly at: TcpAddress,
  ) {}

  start(): Promise<void> {
    this.ignore = this.mesh.onChange(() => this.listenIfNeeded());
    this.listenIfNeeded();
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.ignore();
    this.forwarder.close();
    return Promise.resolve();
  }

  private target(): string | undefined {
    const peers = this.mesh.peers().filter(({ liveness, connection }) => liveness === 'alive' && connection);
    return peers.find(({ witness, attributes }) => !witness && attributes['behindNat'] === true)?.id;
  }

  private listenIfNeeded(): void {
    if (this.isOpened || this.target() === undefined) return;
    this.isOpened = true;
    this.forwarder.listen(this.at).then(
      (port) => this.mesh.setAttribute('joinPort', port),
      (error: unknown) =>
        this.deps.log.warn('machines cannot join through this witness', {
          port: this.at.port,
          error: errorText(error),
        }),
    );
  }
}
