/**
 * libp2p's circuit relay (v2) between admitted peers. The two ends of a circuit run their own Noise handshake and hello
 * through it, so a relay can neither read nor forge what it carries. The code of either part, end or relay, is loaded
 * when it is first needed.
 *
 * Admission takes the place of reservations: every connected member has one, without limits on time or data, for as
 * long as its connection lasts. That includes members that are themselves connected through a relay, so circuits can be
 * chained.
 */
import type { CircuitRelayTransportComponents } from '@libp2p/circuit-relay-v2';
import type { Connection, PeerId as Libp2pPeerId, Startable, Stream, StreamHandler } from '@libp2p/interface';
import { multiaddr } from '@multiformats/multiaddr';
import { withTimeout } from '../../base/timeout.js';
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { PeerId } from '../transport.js';
import { duplexOf } from './byte-streams.js';
import { HANDSHAKE_MS } from './node.js';

export const HOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/hop';
const STOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/stop';
/** Circuits on one connection, in each direction. */
const MAX_CIRCUITS = 300;
const STREAM_LIMITS = { maxInboundStreams: MAX_CIRCUITS, maxOutboundStreams: MAX_CIRCUITS };

/** The peer that relays a connection; undefined for a direct one. */
export function relayOf({ remoteAddr }: Connection): PeerId | undefined {
  const parts = remoteAddr.getComponents();
  const circuit = parts.findLastIndex(({ name }) => name === 'p2p-circuit');
  return circuit > 0 ? (parts[circuit - 1]?.value as PeerId) : undefined;
}

export class Circuits {
  private loading: ReturnType<Circuits['load']> | undefined;
  private onStop: StreamHandler | undefined;

  /** @param admitted the connections of members. */
  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly components: CircuitRelayTransportComponents,
    private readonly admitted: () => readonly Connection[],
  ) {}

  async listen(): Promise<void> {
    const handle = (protocol: string, handler: StreamHandler) => {
      const guarded: StreamHandler = async (stream, connection) => {
        if (this.admitted().includes(connection)) await handler(stream, connection);
        else stream.abort(new Error('not admitted on this connection'));
      };
      return this.components.registrar.handle(protocol, guarded, STREAM_LIMITS);
    };
    await handle(HOP_PROTOCOL, (stream, connection) => this.relay(stream, connection));
    await handle(STOP_PROTOCOL, async (stream, connection) => {
      await (this.loading ??= this.load());
      await this.onStop?.(stream, connection);
    });
  }

  async stop(): Promise<void> {
    const transport = await this.loading?.catch(() => undefined);
    await transport?.stop();
  }

  /** Resolves when the circuit is open and encrypted; the hello follows as on any connection. */
  async dial(relay: PeerId, to: PeerId, signal: AbortSignal): Promise<void> {
    const transport = await (this.loading ??= this.load());
    if (!this.admitted().some(({ remotePeer }) => remotePeer.equals(relay)))
      throw new Error('the relay is not connected');
    const { upgrader } = this.components;
    await transport.dial(multiaddr(`/p2p/${relay}/p2p-circuit/p2p/${to}`), { signal, upgrader });
  }

  private async relay(stream: Stream, source: Connection): Promise<void> {
    const from = duplexOf(stream);
    const { relay } = await import('./relay-hop.js');
    const idOf = ({ remotePeer }: Connection) => remotePeer.toMultihash().bytes;
    const openStop = (id: Uint8Array, signal: AbortSignal) =>
      this.admitted()
        .find((connection) => Buffer.compare(idOf(connection), id) === 0)
        ?.newStream(STOP_PROTOCOL, { signal, maxOutboundStreams: MAX_CIRCUITS })
        .then(duplexOf);
    try {
      await withTimeout(this.deps.clock, HANDSHAKE_MS, (signal) =>
        relay(from, { source: idOf(source), openStop: (id) => openStop(id, signal), signal }),
      );
    } catch (error) {
      this.deps.log.debug('a circuit ended', { peer: source.remotePeer.toString(), error: errorText(error) });
    }
  }

  /** The library sees only admitted connections, and makes no reservations. */
  private async load() {
    const { circuitRelayTransport } = await import('@libp2p/circuit-relay-v2');
    const { peerId, peerStore, addressManager, upgrader, events, logger } = this.components;
    const getConnections = (peer: Libp2pPeerId) => this.admitted().filter(({ remotePeer }) => remotePeer.equals(peer));
    const adapted = {
      connectionManager: { getConnections },
      connectionGater: {},
      transportManager: { listen: () => Promise.resolve() },
      registrar: {
        handle: (_protocol: string, handler: StreamHandler) => void (this.onStop = handler),
        unhandle: () => void (this.onStop = undefined),
        register: () => '',
        unregister: () => undefined,
      },
    } as unknown as CircuitRelayTransportComponents;
    const created = circuitRelayTransport()({
      ...adapted,
      peerId,
      peerStore,
      addressManager,
      upgrader,
      events,
      logger,
    });
    const transport = created as typeof created & Startable;
    await transport.start();
    return transport;
  }
}
