/**
 * libp2p's circuit relay (v2) between admitted peers. The two ends of a circuit run their own Noise handshake and hello through it,
 * so a relay can neither read nor forge what it carries. The library is loaded when the first circuit is needed.
 *
 * Admission takes the place of reservations: every connected member has one, without limits on time or data, for as long as its
 * connection lasts. That includes members that are themselves connected through a relay, so circuits can be chained.
 */
import type { CircuitRelayServerComponents, CircuitRelayTransportComponents } from '@libp2p/circuit-relay-v2';
import type { Connection, PeerId as Libp2pPeerId, Startable, Stream, StreamHandler } from '@libp2p/interface';
import { multiaddr } from '@multiformats/multiaddr';
import type { PeerId } from '../transport.js';

export type RelayComponents = CircuitRelayServerComponents & CircuitRelayTransportComponents;

const HOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/hop';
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
  private readonly handlers = new Map<string, StreamHandler>();
  private readonly connections = new Map<string, { connection: Connection; ended: AbortController }>();
  private loading: ReturnType<Circuits['load']> | undefined;
  private reserve: ((connection: Connection, ended: AbortSignal) => void) | undefined;

  constructor(private readonly components: RelayComponents) {}

  async listen(): Promise<void> {
    for (const protocol of [HOP_PROTOCOL, STOP_PROTOCOL]) {
      const handler = (stream: Stream, connection: Connection) => this.accept(protocol, stream, connection);
      await this.components.registrar.handle(protocol, handler, STREAM_LIMITS);
    }
  }

  async stop(): Promise<void> {
    const loaded = await this.loading?.catch(() => undefined);
    for (const part of loaded?.parts ?? []) await part.stop();
  }

  /** That connection was admitted: it may ask for circuits, and be their destination. */
  add(connection: Connection): void {
    const ended = new AbortController();
    this.connections.set(connection.remotePeer.toString(), { connection, ended });
    this.reserve?.(connection, ended.signal);
  }

  /** Ends the circuits to that peer. */
  remove(peer: PeerId): void {
    this.connections.get(peer)?.ended.abort();
    this.connections.delete(peer);
  }

  /** Resolves when the circuit is open and encrypted; the hello follows as on any connection. */
  async dial(relay: PeerId, to: PeerId, signal: AbortSignal): Promise<void> {
    const { transport } = await (this.loading ??= this.load());
    if (!this.connections.has(relay)) throw new Error('the relay is not connected');
    const { upgrader } = this.components;
    await transport.dial(multiaddr(`/p2p/${relay}/p2p-circuit/p2p/${to}`), { signal, upgrader });
  }

  private async accept(protocol: string, stream: Stream, connection: Connection): Promise<void> {
    if (this.connections.get(connection.remotePeer.toString())?.connection.id !== connection.id) {
      stream.abort(new Error('not admitted on this connection'));
      return;
    }
    await (this.loading ??= this.load());
    await this.handlers.get(protocol)?.(stream, connection);
  }

  private async load() {
    const { circuitRelayServer, circuitRelayTransport } = await import('@libp2p/circuit-relay-v2');
    const components = this.libraryComponents();
    const server = circuitRelayServer({ maxOutboundStopStreams: MAX_CIRCUITS })(components);
    const transport = circuitRelayTransport()(components);
    const parts = [server, transport] as unknown as readonly Startable[];
    for (const part of parts) await part.start();
    this.reserve = ({ remotePeer, remoteAddr }, ended) => {
      const signal = Object.assign(ended, { reset: () => undefined, clear: () => undefined });
      server.reservations.set(remotePeer, { addr: remoteAddr, expiry: new Date(8.64e15), signal });
      ended.addEventListener('abort', () => server.reservations.delete(remotePeer));
    };
    for (const { connection, ended } of this.connections.values()) this.reserve(connection, ended.signal);
    return { transport, parts };
  }

  /** The node as the library sees it: only admitted connections, and no reservations or relay discovery of its own. */
  private libraryComponents(): RelayComponents {
    const { peerId, privateKey, peerStore, addressManager, upgrader, events, logger } = this.components;
    const admitted = (peer: Libp2pPeerId) => this.connections.get(peer.toString())?.connection ?? [];
    const adapted = {
      connectionManager: { getConnections: (peer: Libp2pPeerId) => [admitted(peer)].flat() },
      connectionGater: { denyInboundRelayReservation: () => true },
      transportManager: { listen: () => Promise.resolve() },
      registrar: {
        handle: (protocol: string, handler: StreamHandler) => void this.handlers.set(protocol, handler),
        unhandle: (protocol: string) => void this.handlers.delete(protocol),
        register: () => '',
        unregister: () => undefined,
      },
    } as unknown as RelayComponents;
    return { ...adapted, peerId, privateKey, peerStore, addressManager, upgrader, events, logger };
  }
}
