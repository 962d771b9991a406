/**
 * Chooses the peer that a client talks to: one for as long as it answers, and then another of the same cluster (P28).
 * It learns the others from the responses. Any number of connections may share it.
 */
import { withTimeout } from '../base/timeout.js';
import type { Cancel, Clock } from '../base/clock.js';
import { peersText, type Peers } from '../api/skein/client-failover.js';

export interface PeerFailoverDeps {
  readonly clock: Pick<Clock, 'timer'>;
  /** Resolves with what a server says about its cluster. Rejects if it does not answer, or is not trusted. */
  readonly ask: (server: string, signal: AbortSignal) => Promise<Peers | undefined>;
  /** Returns a random text for a write's key. */
  readonly newKey: () => string;
  readonly onPeers: (peers: Peers) => void;
  readonly onSwitch: (from: string, to: string) => void;
}

/** A request in progress. */
export interface Exchange {
  /** The bytes that its connection has moved. */
  readonly bytes: () => number;
  readonly breakOff: () => void;
}

/** A machine that has lost power closes no connection, so a server that is silent for this long is asked. */
const SILENCE_MS = 2_000;
const ANSWER_MS = 4_000;

export class PeerFailover {
  /** The servers that are known to execute a write once for each key. */
  private readonly keyed = new Set<string>();
  private readonly exchanges = new Map<Exchange, { readonly server: string; bytes: number }>();
  private searching: Promise<boolean> | undefined;
  private isWatching = false;

  /** @param named the server of the kubeconfig. It may be an address that no peer knows, such as a load balancer's. */
  constructor(
    private readonly deps: PeerFailoverDeps,
    readonly named: string,
    public peers: Peers | undefined,
    public server = named,
  ) {}

  newKey(): string {
    return this.deps.newKey();
  }

  honorsKeys(server: string): boolean {
    return this.keyed.has(server);
  }

  get hasOthers(): boolean {
    return this.others().length > 0;
  }

  heard(server: string, peers: Peers | undefined): void {
    if (!peers) return;
    this.keyed.add(server);
    if (this.peers && peersText(this.peers) === peersText(peers)) return;
    this.peers = peers;
    this.deps.onPeers(peers);
  }

  /** Resolves with whether {@link server} answers afterwards. It changes only if `failed` gives no answer. */
  recoverFrom(failed: string): Promise<boolean> {
    if (this.server !== failed) return Promise.resolve(true);
    if (!this.hasOthers) return Promise.resolve(false);
    return (this.searching ??= this.search().finally(() => (this.searching = undefined)));
  }

  /** For a caller that sends no request of its own: learns the peers, and leaves a server that does not answer. */
  async check(): Promise<void> {
    await this.search();
  }

  /** Breaks the exchange off if its server is replaced before the returned function is called. */
  watch(server: string, exchange: Exchange): Cancel {
    this.exchanges.set(exchange, { server, bytes: 0 });
    if (!this.isWatching) this.checkLater();
    return () => void this.exchanges.delete(exchange);
  }

  private checkLater(): void {
    this.isWatching = this.exchanges.size > 0;
    if (!this.isWatching) return;
    this.deps.clock.timer(SILENCE_MS, () => {
      if (this.exchanges.size === 0 || this.hasMoved()) return this.checkLater();
      void this.recoverFrom(this.server).then(() => this.checkLater());
    });
  }

  /** Whether any exchange has moved bytes since the last call. */
  private hasMoved(): boolean {
    let hasMoved = false;
    for (const [exchange, seen] of this.exchanges) {
      const bytes = exchange.bytes();
      hasMoved ||= bytes > seen.bytes;
      seen.bytes = bytes;
    }
    return hasMoved;
  }

  private others(): string[] {
    const all = this.peers ? new Set([this.named, ...this.peers.servers]) : [];
    return [...all].filter((server) => server !== this.server);
  }

  private async search(): Promise<boolean> {
    const from = this.server;
    this.hasMoved();
    if ((await this.firstToAnswer([from], () => true)) !== undefined) return true;
    const to = await this.firstToAnswer(this.others(), (peers) => peers?.cluster === this.peers?.cluster);
    // An upload that fills the link can keep the question from getting through.
    if (to === undefined || this.hasMoved()) return to !== undefined;
    this.server = to;
    this.deps.onSwitch(from, to);
    for (const [exchange, { server }] of this.exchanges) if (server !== to) exchange.breakOff();
    return true;
  }

  private async firstToAnswer(
    servers: readonly string[],
    accepts: (peers: Peers | undefined) => boolean,
  ): Promise<string | undefined> {
    const done = new AbortController();
    const ask = async (server: string, late: AbortSignal) => {
      const peers = await this.deps.ask(server, AbortSignal.any([late, done.signal]));
      if (!accepts(peers)) throw new Error(`${server} is no peer of this cluster`);
      this.heard(server, peers);
      return server;
    };
    try {
      return await withTimeout(this.deps.clock, ANSWER_MS, (late) =>
        Promise.any(servers.map((server) => ask(server, late))),
      );
    } catch {
      // The caller reports the failure of its own request.
      return undefined;
    } finally {
      done.abort();
    }
  }
}
