/**
 * The `Transport` on libp2p. A connection counts once both sides have sent their hello and found it good; of two
 * connections between the same peers one is kept, a direct one rather than a relayed one. See `transport.ts` for the
 * guarantees, `admission.ts` for who gets in.
 *
 * Stronger than promised: while a connection lasts there are no gaps in a channel either (a broken stream ends the
 * connection). A message must not be changed after it was given to `send` or `publish`.
 */
import type { Duplex } from 'node:stream';
import type { Connection, Stream } from '@libp2p/interface';
import { shareOf } from '../../base/memory-budget.js';
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { noMetrics, type Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import type { PeerId, PeerInfo, PeerPath, Transport, TransportEvents } from '../transport.js';
import { formatHostPort, hostPortOf } from './address.js';
import { noAddressBook } from './admission.js';
import { AddressBookWriter } from './address-book-writer.js';
import { ByteStreams, MAX_STREAMS, STREAM_PROTOCOL, type StreamHandler } from './byte-streams.js';
import { Circuits, relayOf } from './circuits.js';
import { Dialer } from './dialer.js';
import { Dials } from './dials.js';
import { replaceEncrypters } from './encrypters.js';
import { Gossip, GOSSIP_CHANNEL } from './gossip.js';
import { peerIdOf, type MeshSecret } from './identity.js';
import { INSTANCE_CHANNEL, Instances, type SaidInstance } from './instances.js';
import { MdnsDiscovery } from './mdns-discovery.js';
import { CHANNEL_PROTOCOLS, AdmittedConnection, readChannel } from './admitted-connection.js';
import { createNode, type Node } from './node.js';
import { abortConnection, HELLO_PROTOCOL, Handshake } from './handshake.js';
import type { Refusal } from './refusals.js';
import { dialledAt, pathOf, withReachability } from './reachability.js';
import { RELAY_CHANNEL, RelayDialer } from './relay-dialer.js';
import { allRefuse } from './tcp-probe.js';
import type { Libp2pTransportOptions } from './transport-options.js';

/** Two connections made within this time are one pair of simultaneous dials; later ones replace a dead one. */
const SIMULTANEOUS_MS = 2000;

export type { Libp2pTransportOptions };

export interface Libp2pTransportDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics?: Metrics;
}

export class Libp2pTransport implements Transport {
  readonly name = 'p2p-transport';
  private readonly id: PeerId;
  private addresses: readonly string[];
  private node: Node | undefined;
  private secrets: readonly [active: MeshSecret, next?: MeshSecret | undefined];
  private readonly links = new Map<PeerId, AdmittedConnection>();
  private readonly listeners = new Set<TransportEvents>();
  private readonly channels = new Map<string, (from: PeerId, message: Uint8Array) => void>();
  private readonly streams = new ByteStreams();
  private readonly dialer: Dialer;
  private readonly relays: RelayDialer;
  private circuits: Circuits | undefined;
  private dials: Dials | undefined;
  private readonly gossip: Gossip;
  private readonly reception: Handshake;
  private readonly instances: Instances;
  private readonly linkSearch: MdnsDiscovery;
  private readonly peersGauge;
  private readonly book: AddressBookWriter;

  constructor(
    private readonly deps: Libp2pTransportDeps,
    private readonly options: Libp2pTransportOptions,
  ) {
    this.id = peerIdOf(options.privateKey);
    this.secrets = [options.clusterSecret];
    const { admission, helloTimeoutMs = 5000 } = options;
    this.instances = new Instances(deps.clock, (to, message) => void this.send(to, INSTANCE_CHANNEL, message));
    this.channels.set(INSTANCE_CHANNEL, (from, message) => this.instances.receive(from, message));
    this.reception = new Handshake(
      deps,
      { admission, helloTimeoutMs, instances: this.instances },
      () => this.self,
      (connection, peer, instance) => this.admit(connection, peer, instance),
    );
    this.linkSearch = new MdnsDiscovery({
      clusterSecret: () => this.secrets[0],
      logger: () => (this.node as Node).logger,
      self: () => this.self,
      found: (id, addresses) => this.addAddresses({ id, addresses }),
    });
    this.addresses = options.announce ?? [formatHostPort(options.listen)];
    const redial = options.redialMs ?? { base: 100, max: 2000 };
    this.dialer = new Dialer(
      this.id,
      deps,
      { baseMs: redial.base, maxMs: redial.max, politenessMs: 750, maxTargets: 1024 },
      async (id, addresses) => this.dials?.direct(id, addresses),
      () => this.book.changed(),
    );
    this.relays = new RelayDialer(deps, {
      self: this.id,
      peers: () => [...this.links.keys()],
      pathOf: (peer) => this.pathOf(peer),
      send: (to, message) => this.send(to, RELAY_CHANNEL, message),
      dialDirectly: (peer) => this.dialer.hurry(peer),
      dialThrough: async (relay, peer) => {
        if (admission.denied?.({ id: peer }) === undefined) await this.dials?.through(relay, peer);
      },
    });
    this.channels.set(RELAY_CHANNEL, (from, message) => this.relays.receive(from, message));
    this.book = new AddressBookWriter(deps, options.book ?? noAddressBook, () => this.dialer.entries());
    this.gossip = new Gossip(
      this.id,
      deps.random,
      { maxSeen: 16_384, directUpTo: 32 },
      {
        peers: () => [...this.links.keys()],
        send: (to, envelope) => void this.send(to, GOSSIP_CHANNEL, envelope),
        failed: (error) => deps.log.debug('gossip was not published', { error: errorText(error) }),
        handlerFailed: (topic, error) => deps.log.error('a gossip handler failed', { topic, error: errorText(error) }),
      },
    );
    this.channels.set(GOSSIP_CHANNEL, (_from, envelope) => this.gossip.receive(envelope));
    this.peersGauge = (deps.metrics ?? noMetrics).gauge('skein_p2p_connected_peers', 'Connected and admitted peers.');
  }

  get self(): PeerInfo {
    const { name, witness } = this.options;
    return { id: this.id, name, addresses: this.addresses, ...(witness ? { witness } : {}) };
  }

  async start(): Promise<void> {
    const { options } = this;
    const node = await createNode({
      privateKey: options.privateKey,
      clusterSecret: options.clusterSecret,
      listen: options.listen,
      maxConnections: options.maxConnections ?? 300,
      denied: (peerId) => options.admission.denied?.({ id: peerId as PeerId }) !== undefined,
    });
    replaceEncrypters(node.services.parts.components, this.secrets[0], this.secrets[1]);
    node.addEventListener('connection:open', (event) => this.reception.opened(event.detail));
    node.addEventListener('connection:close', (event) => this.closed(event.detail));
    const circuits = new Circuits(this.deps, node.services.parts.components, () =>
      Array.from(this.links.values(), ({ connection }) => connection),
    );
    this.circuits = circuits;
    this.dials = new Dials(this.deps.clock, node, circuits, (options.dialTimeoutMs ?? 2000) / 2);
    try {
      await circuits.listen();
      await node.handle(HELLO_PROTOCOL, (stream, connection) => this.reception.answerHello(stream, connection));
      await node.handle(CHANNEL_PROTOCOLS, (stream, connection) => this.acceptChannel(stream, connection), {
        maxInboundStreams: 256,
        maxOutboundStreams: 256,
      });
      await node.handle(STREAM_PROTOCOL, (stream, connection) => this.acceptStream(stream, connection), {
        maxInboundStreams: MAX_STREAMS,
        maxOutboundStreams: MAX_STREAMS,
      });
      await node.start();
    } catch (error) {
      await node.stop();
      throw error;
    }
    this.node = node;
    if (!options.announce) {
      const listening = node.getMultiaddrs().map(hostPortOf);
      this.addresses = [...new Set(listening.filter((address) => address !== undefined))];
    }
    this.gossip.attach(node);
    await this.book.open(({ id, addresses }) => this.dialer.add(id, addresses, this.addresses));
    this.dialer.start();
    this.searchLink(false);
    this.deps.log.info('listening for peers', { peer: this.id, addresses: this.addresses });
  }

  async stop(): Promise<void> {
    const { node } = this;
    if (!node) return;
    this.node = undefined;
    await this.linkSearch.set(false);
    this.dialer.stop();
    this.relays.stop();
    this.gossip.detach();
    await this.book.close();
    this.reception.stop();
    await node.stop();
    await this.circuits?.stop();
    for (const link of this.links.values()) this.drop(link);
  }

  peers(): readonly PeerInfo[] {
    return [...this.links.values()].map(({ peer }) => peer).toSorted((a, b) => (a.id < b.id ? -1 : 1));
  }

  pathOf(peer: PeerId): PeerPath | undefined {
    return this.links.get(peer)?.path;
  }

  async openStream(to: PeerId, protocol: string): Promise<Duplex> {
    const link = this.links.get(to);
    if (!link) throw new Error(`peer ${to} is not connected`);
    return this.streams.open(link.connection, protocol);
  }

  onStream(protocol: string, handler: StreamHandler): () => void {
    return this.streams.on(protocol, handler);
  }

  subscribe(events: TransportEvents): () => void {
    this.listeners.add(events);
    for (const peer of this.peers()) events.onConnected(peer);
    return () => this.listeners.delete(events);
  }

  send(to: PeerId, channel: string, message: Uint8Array): boolean {
    return this.links.get(to)?.send(channel, message) ?? false;
  }

  onMessage(channel: string, handler: (from: PeerId, message: Uint8Array) => void): () => void {
    if (this.channels.has(channel)) throw new Error(`channel ${channel} already has a handler`);
    this.channels.set(channel, handler);
    return () => {
      if (this.channels.get(channel) === handler) this.channels.delete(channel);
    };
  }

  publish(topic: string, message: Uint8Array): void {
    this.gossip.publish(topic, message);
  }

  onGossip(topic: string, handler: (from: PeerId | undefined, message: Uint8Array) => void): () => void {
    return this.gossip.on(topic, handler);
  }

  addAddresses(peer: { readonly id?: PeerId; readonly addresses: readonly string[] }): void {
    const { id } = peer;
    if (id !== undefined && this.options.admission.denied?.({ id }) !== undefined) return;
    this.dialer.add(peer.id, peer.addresses, this.addresses);
    if (id !== undefined) this.relays.want(id);
  }

  /**
   * Advertises these `host:port` pairs from now on. Connections are re-established, because those that used an address
   * which this machine lost would only time out.
   */
  announce(addresses: readonly string[]): void {
    if (addresses.join() === this.addresses.join()) return;
    this.addresses = addresses;
    for (const { id } of this.peers()) this.hangUp(id);
  }

  /** Searches for peers on the local link while the last call passed `active`, or always if the options require it. */
  searchLink(active: boolean): void {
    this.linkSearch
      .set(this.node !== undefined && (active || this.options.mdns === true))
      .catch((error: unknown) => this.deps.log.debug('mDNS discovery is not available', { error: errorText(error) }));
  }

  /**
   * Sets the secrets for new connections. `next` is the new secret while two are trusted. Must not be called while the
   * transport starts.
   */
  useSecrets(active: MeshSecret, next?: MeshSecret): void {
    this.secrets = [active, next];
    if (this.node) replaceEncrypters(this.node.services.parts.components, active, next);
    this.linkSearch
      .restart()
      .catch((error: unknown) => this.deps.log.debug('mDNS discovery is not available', { error: errorText(error) }));
  }

  hangUp(peer: PeerId): void {
    const link = this.links.get(peer);
    if (!link) return;
    abortConnection(link.connection, new Error('hung up'));
    this.drop(link);
  }

  /** Stops searching for a peer that left the cluster permanently, and closes its connection. */
  forget(peer: PeerId): void {
    this.hangUp(peer);
    this.dialer.forget(peer);
    this.relays.forget(peer);
  }

  /** Closes the connections of peers that have been denied in the meantime. */
  enforceDenials(): void {
    for (const { peer } of this.links.values()) {
      const reason = this.options.admission.denied?.(peer);
      if (reason === undefined) continue;
      this.deps.log.warn('closing the connection of a peer', { peer: peer.id, node: peer.name, reason });
      this.hangUp(peer.id);
    }
  }

  /** Peers that refuse this one, or are refused by it, lately. */
  refusals(): readonly Refusal[] {
    return this.reception.refusals();
  }

  private admit(connection: Connection, proved: PeerInfo, instance: SaidInstance | undefined): void {
    const path = pathOf(connection);
    const dialled = dialledAt(connection);
    const peer = withReachability(proved, path, dialled);
    const present = this.links.get(peer.id);
    if (present && !this.preferred(present, connection)) {
      abortConnection(connection, new Error('a duplicate connection'));
      return;
    }
    if (present) {
      abortConnection(present.connection, new Error('replaced by a newer connection'));
      this.drop(present, true);
    }
    const link = new AdmittedConnection(peer, connection, path, this.deps.clock, this.linkOptions(), (error) => {
      this.deps.log.warn('closing a connection whose stream broke', { peer: peer.id, error: errorText(error) });
      abortConnection(connection, new Error('a stream broke', { cause: error }));
    });
    this.links.set(peer.id, link);
    this.instances.admitted(peer.id, instance);
    this.peersGauge.set(this.links.size);
    this.relays.forget(peer.id);
    if (path.relay === undefined) this.dialer.connected(peer.id, peer.addresses, dialled, this.addresses);
    else this.dialer.relayed(peer.id, peer.addresses, this.addresses);
    const relay = path.relay === undefined ? {} : { relay: this.links.get(path.relay)?.peer.name ?? path.relay };
    this.deps.log.info('connected', { peer: peer.id, node: peer.name, direction: connection.direction, ...relay });
    for (const listener of this.listeners) listener.onConnected(peer);
  }

  /** True when the new connection takes the place of the present one. Both sides come to the same answer. */
  private preferred(present: AdmittedConnection, connection: Connection): boolean {
    if (present.connection.status !== 'open') return true;
    if (this.deps.clock.monotonicMs() - present.sinceMs > SIMULTANEOUS_MS) return true;
    const isDirect = relayOf(connection) === undefined;
    if (isDirect !== (present.path.relay === undefined)) return isDirect;
    if (present.connection.direction === connection.direction) return true;
    const dialledByLower = (connection.direction === 'outbound') === this.id < connection.remotePeer.toString();
    return dialledByLower;
  }

  private linkOptions() {
    return {
      sendBufferBytes: this.options.sendBufferBytes ?? shareOf('each_peer_connection'),
      maxMessageBytes: this.maxMessageBytes(),
      openTimeoutMs: 5000,
    };
  }

  private maxMessageBytes(): number {
    return this.options.maxMessageBytes ?? 256 * 1024 * 1024;
  }

  private acceptChannel(stream: Stream, connection: Connection): void {
    const peer = connection.remotePeer.toString() as PeerId;
    if (this.links.get(peer)?.connection.id !== connection.id) {
      stream.abort(new Error('not admitted on this connection'));
      return;
    }
    readChannel(stream, this.maxMessageBytes(), (channel, message) => {
      if (this.links.get(peer)?.connection.id === connection.id) this.deliver(peer, channel, message);
    });
  }

  private acceptStream(stream: Stream, connection: Connection): void {
    const peer = connection.remotePeer.toString() as PeerId;
    if (this.links.get(peer)?.connection.id === connection.id) this.streams.accept(peer, stream);
    else stream.abort(new Error('not admitted on this connection'));
  }

  private deliver(from: PeerId, channel: string, message: Uint8Array): void {
    const handler = this.channels.get(channel);
    if (!handler) {
      this.deps.log.debug('no handler for a message', { channel, peer: from });
      return;
    }
    try {
      handler(from, message);
    } catch (error) {
      this.deps.log.error('a message handler failed', { channel, peer: from, error: errorText(error) });
    }
  }

  private closed(connection: Connection): void {
    this.reception.closed(connection);
    const link = this.links.get(connection.remotePeer.toString() as PeerId);
    if (link?.connection.id === connection.id) this.drop(link);
  }

  /** Discards a connection, notifies listeners, and starts to search for the peer again. */
  private drop(link: AdmittedConnection, replaced = false): void {
    const { peer } = link;
    if (this.links.get(peer.id) !== link) return;
    this.links.delete(peer.id);
    this.instances.dropped(peer.id);
    this.peersGauge.set(this.links.size);
    this.deps.log.info('disconnected', { peer: peer.id, node: peer.name });
    for (const listener of this.listeners) listener.onDisconnected(peer);
    if (!this.node) return;
    this.dialer.disconnected(peer.id);
    if (replaced) return;
    this.relays.want(peer.id, link.path.relay !== undefined);
    this.probe(peer).catch((error: unknown) => this.deps.log.debug('probe failed', { error: errorText(error) }));
  }

  /** Reports a peer whose process is gone. */
  private async probe(peer: PeerInfo): Promise<void> {
    const isMissed = () => this.node !== undefined && !this.links.has(peer.id);
    const addresses = peer.reachableAt ?? peer.addresses;
    if (!(await allRefuse(this.deps.clock, addresses, this.options.dialTimeoutMs ?? 2000, isMissed))) return;
    for (const listener of this.listeners) listener.onRefused?.(peer);
  }
}
