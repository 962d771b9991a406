/**
 * Finds the other machines again when all have new addresses, which no address book can know. While a registered peer
 * is away, this peer searches for it on the local link and by its node's name, and answers the searches of others; a
 * join token of the cluster also supplies addresses. A discovered peer must authenticate as usual.
 */
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import { errorText, type Logger } from '../base/log.js';
import type { PeerId, PeerInfo } from '../p2p/transport.js';

export interface PeerSearchDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly transport: {
    readonly self: PeerInfo;
    peers(): readonly PeerInfo[];
    addAddresses(peer: { readonly id?: PeerId; readonly addresses: readonly string[] }): void;
    searchLink(active: boolean): void;
  };
  /** Returns the cluster's registered peers, as far as this peer knows. */
  readonly registered: () => readonly { readonly id: string; readonly name: string }[];
  /** The IPv4 addresses that a name has here, by whatever way this machine finds names. */
  readonly resolve: (name: string) => Promise<readonly string[]>;
  /** Asks the peers of a join token where all are; absent without one. */
  readonly askToken?: () => Promise<readonly { readonly id?: string; readonly addresses: readonly string[] }[]>;
}

const LOOK_MS = 1_000;
/** A peer that restarts is back sooner. */
const PATIENCE_MS = 3_000;
/** The retry interval for the same names, and for the token while no peer is reachable, in milliseconds. */
const AGAIN_MS = 30_000;

export class PeerSearch implements Service {
  readonly name = 'peer-search';
  private readonly awaySinceMs = new Map<string, number>();
  private readonly namedMs = new Map<string, number>();
  private askedMs = -Infinity;
  private naming: Promise<void> = Promise.resolve();
  private cancel: Cancel = () => undefined;
  private stopped = false;

  /** @param port where peers listen, of which only the names are known. */
  constructor(
    private readonly deps: PeerSearchDeps,
    private readonly port: number,
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(LOOK_MS, () => this.look());
    return Promise.resolve();
  }

  /** Does not wait for pending lookups, which take many seconds when nothing answers; their results are discarded. */
  stop(): Promise<void> {
    this.stopped = true;
    this.cancel();
    return Promise.resolve();
  }

  private look(): void {
    const { clock, transport, registered, askToken } = this.deps;
    const nowMs = clock.monotonicMs();
    const connected = transport.peers();
    const here = new Set([transport.self.id as string, ...connected.map(({ id }) => id as string)]);
    const away = registered().filter(({ id }) => !here.has(id));
    for (const id of this.awaySinceMs.keys()) if (!away.some((peer) => peer.id === id)) this.awaySinceMs.delete(id);
    for (const { id } of away) if (!this.awaySinceMs.has(id)) this.awaySinceMs.set(id, nowMs);
    const missed = away.filter(({ id }) => nowMs - (this.awaySinceMs.get(id) ?? nowMs) >= PATIENCE_MS);
    transport.searchLink(missed.length > 0);
    for (const { id, name } of missed) {
      if (name === '' || nowMs - (this.namedMs.get(id) ?? -Infinity) < AGAIN_MS) continue;
      this.namedMs.set(id, nowMs);
      // Lookups run one at a time: when no resolver answers, each blocks one of the few disk I/O threads for seconds.
      this.naming = this.naming.then(() => this.lookUp(id as PeerId, name));
    }
    // This also covers a peer whose store is still empty, or that knows no other peer.
    const alone = connected.length === 0 && (missed.length > 0 || away.length === 0);
    if (askToken && alone && nowMs - this.askedMs >= AGAIN_MS) {
      this.askedMs = nowMs;
      void this.ask(askToken);
    }
  }

  private async lookUp(id: PeerId, name: string): Promise<void> {
    if (this.stopped) return;
    const found = await this.deps.resolve(name).catch(() => []);
    const addresses = found.filter((ip) => !ip.startsWith('127.')).map((ip) => `${ip}:${this.port}`);
    if (addresses.length > 0 && !this.stopped) this.deps.transport.addAddresses({ id, addresses });
  }

  private async ask(askToken: NonNullable<PeerSearchDeps['askToken']>): Promise<void> {
    const { transport, log } = this.deps;
    try {
      const peers = await askToken();
      if (this.stopped) return;
      for (const { id, addresses } of peers) {
        transport.addAddresses({ ...(id === undefined ? {} : { id: id as PeerId }), addresses });
      }
    } catch (error) {
      if (this.stopped) return;
      log.warn('the join token does not lead to the other peers', { error: errorText(error) });
    }
  }
}
