/**
 * A worker's connection to one peer at a time: the feed, and a client for requests to the same peer.
 *
 * When the feed ends or is silent, the other addresses are tried, a little apart and without waiting for each other.
 * The silent feed stays open meanwhile, so a peer that was only busy loses no workers. After each silence it waits
 * longer for the next, and in a large cluster each worker waits for a different time: the handshakes of a thousand
 * workers would keep busy peers busy.
 */
import { PassThrough } from 'node:stream';
import { createSecureContext, type SecureContext } from 'node:tls';
import { ApiError, serviceUnavailable } from '../../../api/errors.js';
import { API_HOST_NAME } from '../../../api/skein/node-kinds.js';
import {
  BEAT_MS,
  WORKER_FEED_PATH,
  type Envelope,
  type FeedHello,
  type FeedMessage,
} from '../../../api/workers/protocol.js';
import { backoffMs } from '../../../base/backoff.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Random } from '../../../base/random.js';
import type { TlsMaterial } from '../../../base/tls.js';
import { HttpClient } from '../../../client/http-client.js';
import { jsonLines } from '../../../client/json-lines.js';

export interface PeerConnectionDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly tls: () => TlsMaterial;
  /** `host:port` of every peer. */
  readonly servers: () => readonly string[];
  readonly hello: () => FeedHello;
  /** The longest additional wait before another peer is tried; none by default. */
  readonly spreadMs?: () => number;
  readonly onMessage: (message: FeedMessage) => void;
  /** The peer in use is another, or none. */
  readonly onSwitch?: () => void;
  /** Called when a peer of the majority reports that this worker was removed. */
  readonly onRemoved: () => void;
  /** Replaces HTTPS, for simulations. */
  readonly dial?: (server: string) => HttpClient;
}

/**
 * Connections to the peer, by what they carry. They are few, since each costs the peer a handshake and memory, times
 * its workers. Leases have their own: a renewal must not wait behind the status of a hundred pods, or a download.
 */
const CONNECTIONS = { requests: 3, leases: 2, streams: 16 } as const;
export type Lane = keyof typeof CONNECTIONS;

interface Feed {
  readonly server: string;
  readonly clients: Readonly<Record<Lane, HttpClient>>;
  readonly upload: PassThrough;
  /** What the worker reported to the peer that it has. */
  readonly hello: string;
  heardMs: number;
  /** The interval of heartbeats that the peer was asked for. */
  beatMs: number;
}

/** Two beats missed. */
const SILENT_MS = 2 * BEAT_MS + 200;
const MAX_SILENT_MS = 8_000;
/** Each timeout of a feed within this window doubles the next timeout. */
const REMEMBER_MS = 60_000;
const GIVE_UP_MS = 10_000;
/** The delays between the attempts of one round, and between rounds. */
const STAGGER_MS = 150;
const ROUNDS = { baseMs: 250, maxMs: 3_000, jitter: 0.3 } as const;
const OWN_BEAT_MS = 5_000;
const MAX_LINE_BYTES = 16 * 2 ** 20;
const MAX_UNSENT_BYTES = 2 ** 20;
/** A feed that ends sooner is not replaced at once: its peer would be asked for all objects in a tight loop. */
const SHORT_FEED_MS = 500;
const REFUSED =
  "this worker's certificate has expired, or it missed a key rotation: run `skein install --join TOKEN` with a new worker token";

export class PeerConnection implements Service {
  readonly name = 'peer-link';
  private current: Feed | undefined;
  private readonly attempts = new Set<Feed>();
  private round: string[] = [];
  private rounds = 0;
  /** When feeds fell silent lately. */
  private silences: number[] = [];
  private silenceTimeoutMs = SILENT_MS;
  /** This worker's place within the spread, from 0 to 1. */
  private place: number | undefined;
  private lastServer: string | undefined;
  /** The last feed was closed for new certificates, not for a fault of its peer. */
  private wasRenewed = false;
  private context: SecureContext | undefined;
  private problem: string | undefined;
  private cancelLook: Cancel | undefined;
  private cancelBeat: Cancel | undefined;

  constructor(private readonly deps: PeerConnectionDeps) {}

  /** `host:port` of the peer in use. */
  get server(): string | undefined {
    return this.current?.server;
  }

  /** Throws a 503 while there is no peer. */
  client(lane: Lane): HttpClient {
    if (!this.current) throw serviceUnavailable(`no peer is reachable${this.problem ? ` (${this.problem})` : ''}`);
    return this.current.clients[lane];
  }

  start(): Promise<void> {
    this.cancelBeat = this.deps.clock.interval(OWN_BEAT_MS, () => this.write({ type: 'beat' }));
    this.look();
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancelBeat?.();
    this.cancelBeat = undefined;
    this.cancelLook?.();
    for (const feed of [...this.attempts, this.current]) if (feed) this.close(feed);
    return Promise.resolve();
  }

  /** False when it is dropped. */
  post(envelope: Envelope): boolean {
    return this.write({ type: 'message', ...envelope });
  }

  /** Renews this worker's Lease through the feed. False when that is dropped. */
  renewLease(): boolean {
    return this.write({ type: 'renew' });
  }

  /** Must be called when the spread may have become shorter. */
  reconsider(): void {
    if (this.place !== undefined && !this.needsAnother()) this.lookIn(0);
  }

  /** Connects again, with the present certificates. */
  renew(): void {
    this.wasRenewed = true;
    this.context = undefined;
    for (const feed of [...this.attempts, this.current]) if (feed) this.close(feed);
    this.lookIn(0);
  }

  private write(message: FeedMessage): boolean {
    const upload = this.current?.upload;
    if (!upload || upload.destroyed || upload.writableLength > MAX_UNSENT_BYTES) return false;
    upload.write(`${JSON.stringify(message)}\n`);
    return true;
  }

  private lookIn(ms: number): void {
    this.cancelLook?.();
    if (!this.cancelBeat) return;
    this.listenFor(ms, () => {
      // If this process was held up itself, what the peer has sent meanwhile is still unread.
      if (this.current && this.needsAnother()) this.listenFor(1, () => this.look());
      else this.look();
    });
  }

  /**
   * The time by which this timer is late is no peer's silence. Otherwise a worker that is short of CPU would keep
   * replacing its feed, and each handshake and catch-up would leave it and the peers with still less.
   */
  private listenFor(ms: number, then: () => void): void {
    const { clock } = this.deps;
    const dueMs = clock.monotonicMs() + ms;
    this.cancelLook = clock.timer(ms, () => {
      const nowMs = clock.monotonicMs();
      const lateMs = Math.max(0, nowMs - dueMs);
      for (const feed of [...this.attempts, this.current])
        if (feed) feed.heardMs = Math.min(nowMs, feed.heardMs + lateMs);
      then();
    });
  }

  private get spreadMs(): number {
    return this.deps.spreadMs?.() ?? 0;
  }

  private get ownWaitMs(): number {
    const { spreadMs } = this;
    return spreadMs === 0 ? 0 : spreadMs * (this.place ??= this.deps.random.next());
  }

  /** Asks for two heartbeats within the timeout. */
  private askForBeats(feed: Feed, nowMs: number): void {
    const everyMs = BEAT_MS * (1 + Math.floor(this.ownWaitMs / (2 * BEAT_MS)));
    if (everyMs === feed.beatMs || !this.write({ type: 'beat', everyMs })) return;
    // The peer was allowed a longer silence until now.
    if (everyMs < feed.beatMs) feed.heardMs = nowMs;
    feed.beatMs = everyMs;
  }

  private needsAnother(): boolean {
    return !this.current || this.deps.clock.monotonicMs() - this.current.heardMs >= this.silenceTimeoutMs;
  }

  private look(): void {
    const { clock, random, log } = this.deps;
    const nowMs = clock.monotonicMs();
    const needsAnother = this.needsAnother();
    for (const feed of [...this.attempts, this.current]) {
      const isLate = feed !== undefined && nowMs - feed.heardMs > GIVE_UP_MS + this.ownWaitMs;
      if (isLate) this.problem = `${feed.server}: no answer`;
      if (feed && (isLate || (feed !== this.current && !needsAnother))) this.close(feed);
    }
    if (this.current && !needsAnother) {
      this.round = [];
      this.rounds = 0;
      this.silences = this.silences.filter((atMs) => nowMs - atMs < REMEMBER_MS);
      const commonMs = backoffMs(this.silences.length + 1, { baseMs: SILENT_MS, maxMs: MAX_SILENT_MS });
      this.askForBeats(this.current, nowMs);
      this.silenceTimeoutMs = commonMs + Math.max(this.ownWaitMs, 2 * (this.current.beatMs - BEAT_MS));
      return this.lookIn(Math.max(0, this.silenceTimeoutMs - (nowMs - this.current.heardMs)));
    }
    if (this.current && this.rounds === 0) this.silences.push(nowMs);
    if (this.round.length === 0) {
      if (++this.rounds % 100 === 4)
        log.warn('no peer is reachable; pods keep running', { last: this.problem ?? 'no answer' });
      this.round = this.order();
    }
    const server = this.round.shift();
    if (server !== undefined && ![...this.attempts].some((feed) => feed.server === server)) void this.open(server);
    const pauseMs = this.round.length > 0 ? STAGGER_MS : backoffMs(this.rounds, ROUNDS, random);
    this.lookIn(pauseMs + this.spreadMs / 4);
  }

  /**
   * Returns the peers in random order, which spreads the workers over them; the one that has just failed comes last.
   */
  private order(): string[] {
    const { servers, random } = this.deps;
    return [...new Set(servers())]
      .map((server) => ({ server, rank: server === this.lastServer ? (this.wasRenewed ? -1 : 1) : random.next() }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ server }) => server);
  }

  private async open(server: string): Promise<void> {
    const { clock, tls, onMessage } = this.deps;
    const beganMs = clock.monotonicMs();
    let feed: Feed | undefined;
    try {
      // Only a peer's certificate has that name.
      const options = { server: `https://${server}`, serverName: API_HOST_NAME, userAgent: 'skein-worker' };
      const secureContext = (this.context ??= createSecureContext(tls()));
      const lane = (name: Lane) =>
        this.deps.dial?.(server) ??
        new HttpClient(
          { clock },
          { ...options, secureContext, maxSockets: CONNECTIONS[name], maxRequests: CONNECTIONS[name] },
        );
      const clients = { requests: lane('requests'), leases: lane('leases'), streams: lane('streams') };
      const hello = JSON.stringify(this.deps.hello());
      feed = { server, clients, upload: new PassThrough(), hello, heardMs: clock.monotonicMs(), beatMs: BEAT_MS };
      this.attempts.add(feed);
      feed.upload.write(`${hello}\n`);
      const response = await clients.streams.connection.stream({
        method: 'POST',
        path: WORKER_FEED_PATH,
        body: feed.upload,
      });
      for await (const message of jsonLines(response, MAX_LINE_BYTES)) {
        if (feed !== this.current && !this.adopt(feed)) break;
        feed.heardMs = clock.monotonicMs();
        onMessage(message as FeedMessage);
      }
    } catch (error) {
      if (feed && feed !== this.current && !this.attempts.has(feed)) return;
      this.problem = error instanceof ApiError && [401, 403].includes(error.code) ? REFUSED : errorText(error);
      if (error instanceof ApiError && error.code === 410) this.deps.onRemoved();
    } finally {
      const wasInUse = feed !== undefined && feed === this.current;
      if (feed) this.close(feed);
      if (wasInUse) this.lookIn(Math.max(this.ownWaitMs, beganMs + SHORT_FEED_MS - clock.monotonicMs()));
      else if (this.round.length > 0) this.lookIn(0);
    }
  }

  private adopt(feed: Feed): boolean {
    // The peer sends what differs from the hello, and the feed in use may have changed the mirror since.
    if (!this.attempts.has(feed) || !this.needsAnother() || feed.hello !== JSON.stringify(this.deps.hello()))
      return false;
    this.attempts.delete(feed);
    const others = [...this.attempts, this.current];
    this.current = feed;
    for (const other of others) if (other) this.close(other);
    this.wasRenewed = false;
    this.problem = undefined;
    if (feed.server !== this.lastServer || this.rounds > 1)
      this.deps.log.info('connected to a peer', { server: feed.server });
    this.lastServer = feed.server;
    this.deps.onSwitch?.();
    return true;
  }

  private close(feed: Feed): void {
    this.attempts.delete(feed);
    feed.upload.destroy();
    for (const client of Object.values(feed.clients)) client.close();
    if (feed !== this.current) return;
    this.current = undefined;
    this.deps.onSwitch?.();
  }
}
