/**
 * Peers tell each other whom they know, so that everybody who belongs finds everybody else: a new connection is told
 * all known addresses, everybody is told of a new connection, and every peer gossips its own address at an interval,
 * for those that no neighbour told, with its sequencer and a digest of its state. Only hints: whoever is dialled still
 * has to prove its membership. Bounded by {@link MAX_PEERS} per message.
 */
import { pack, unpack } from 'msgpackr';
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import type { Logger } from '../base/log.js';
import type { PeerId, PeerInfo, Transport } from './transport.js';

/** The channel between neighbours and the gossip topic. */
const CHANNEL = 'peers';
const MAX_PEERS = 1_024;
const MAX_ADDRESSES = 16;

/** The age at which an announcement expires, in milliseconds. */
const STALE_MS = 25_000;

/** What a peer gossips about its replica. */
export interface GossipedState {
  /** Empty without one. */
  readonly sequencer: string;
  /** Equal on peers that hold the same state. */
  readonly digest: string;
}

export interface Announcement extends GossipedState {
  /** The node's name. */
  readonly name: string;
}

/** The third part is an {@link Announcement}, not checked yet. */
type Hint = readonly [id: string, addresses: readonly string[], announcement?: unknown];

export interface PeerExchangeOptions {
  /** Milliseconds between repetitions; 10,000 by default. */
  readonly intervalMs?: number;
  /** Further `host:port` pairs at which this peer may be reached, through a NAT. */
  readonly publicAddresses?: () => readonly string[];
  readonly state?: () => GossipedState | undefined;
}

export class PeerExchange implements Service {
  readonly name = 'peer-exchange';
  private stops: Cancel[] = [];
  /** Peers that announced themselves while they were not connected: how often in a row, and when last. */
  private readonly apart = new Map<string, { announcement: Announcement; times: number; atMs: number }>();

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly transport: Transport,
    private readonly options: PeerExchangeOptions = {},
  ) {}

  start(): Promise<void> {
    this.stops = [
      this.transport.onMessage(CHANNEL, (from, message) => this.receive(from, message)),
      this.transport.onGossip(CHANNEL, (from, message) => this.receive(from, message)),
      this.transport.subscribe({
        onConnected: (peer) => {
          this.apart.delete(peer.id);
          this.tell(peer.id, this.known(peer.id));
          for (const { id } of this.transport.peers()) if (id !== peer.id) this.tell(id, [hintOf(peer)]);
        },
        onDisconnected: () => undefined,
      }),
      this.deps.clock.interval(this.options.intervalMs ?? 10_000, () => this.announce()),
    ];
    return Promise.resolve();
  }

  stop(): Promise<void> {
    for (const stop of this.stops.splice(0)) stop();
    return Promise.resolve();
  }

  /** Gossips where this peer is, and what it holds. */
  announce(): void {
    const sinceMs = this.deps.clock.monotonicMs() - STALE_MS;
    for (const [id, { atMs }] of this.apart) if (atMs < sinceMs) this.apart.delete(id);
    if (this.transport.peers().length === 0) return;
    const { id, name, addresses } = this.transport.self;
    const all = [...new Set([...addresses, ...(this.options.publicAddresses?.() ?? [])])].slice(0, MAX_ADDRESSES);
    const state = this.options.state?.();
    this.transport.publish(CHANNEL, pack([[id, all, state && { name, ...state }]]));
  }

  /**
   * Peers that keep announcing themselves through others, although there is no connection to them, not even a relayed
   * one.
   */
  unconnected(): readonly Announcement[] {
    return [...this.apart.values()].filter(({ times }) => times > 1).map(({ announcement }) => announcement);
  }

  private noteApart(id: string, said: unknown): void {
    const { name, sequencer, digest } = (said ?? {}) as Partial<Record<keyof Announcement, unknown>>;
    if (typeof name !== 'string' || typeof sequencer !== 'string' || typeof digest !== 'string') return;
    // The name is printed by `skein status`, and anybody who gossips can choose it.
    if (!/^[a-z0-9.-]{1,253}$/i.test(name)) return;
    const times = (this.apart.get(id)?.times ?? 0) + 1;
    if (times === 1 && this.apart.size >= MAX_PEERS) return;
    const announcement = { name, sequencer: sequencer.slice(0, 253), digest: digest.slice(0, 253) };
    this.apart.set(id, { announcement, times, atMs: this.deps.clock.monotonicMs() });
  }

  private known(except: PeerId): Hint[] {
    return this.transport
      .peers()
      .filter(({ id }) => id !== except)
      .slice(0, MAX_PEERS)
      .map(hintOf);
  }

  private tell(to: PeerId, hints: readonly Hint[]): void {
    if (hints.length > 0) this.transport.send(to, CHANNEL, pack(hints));
  }

  private receive(from: PeerId | undefined, message: Uint8Array): void {
    const hints = readHints(message);
    if (!hints) this.deps.log.warn('dropped a list of peers that could not be read', { from });
    for (const [id, addresses, announcement] of hints ?? []) {
      const path = this.transport.pathOf(id as PeerId);
      if (id === this.transport.self.id || (path && path.relay === undefined)) continue;
      if (!path) this.noteApart(id, announcement);
      this.transport.addAddresses({ id: id as PeerId, addresses });
    }
  }
}

const hintOf = ({ id, addresses, reachableAt = [] }: PeerInfo): Hint => [
  id,
  [...new Set([...reachableAt, ...addresses])].slice(0, MAX_ADDRESSES),
];

function readHints(message: Uint8Array): Hint[] | undefined {
  try {
    const value: unknown = unpack(message);
    if (!Array.isArray(value)) return undefined;
    return value.slice(0, MAX_PEERS).filter(isHint);
  } catch {
    return undefined;
  }
}

function isHint(value: unknown): value is Hint {
  if (!Array.isArray(value)) return false;
  const [id, addresses] = value as unknown[];
  return (
    typeof id === 'string' &&
    Array.isArray(addresses) &&
    addresses.length <= MAX_ADDRESSES &&
    addresses.every((address) => typeof address === 'string')
  );
}
