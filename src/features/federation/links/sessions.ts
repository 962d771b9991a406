/**
 * This peer's connections to one linked cluster. It dials while it has none; a connection that the other side made
 * serves as well, since either end can open streams.
 */
import type { Duplex } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import { parseAddress, specialRangeOf } from '../../../base/ip-address.js';
import { errorText } from '../../../base/log.js';
import type { Random } from '../../../base/random.js';
import type { TlsMaterial } from '../../../base/tls.js';
import { parseHostPort } from '../../../p2p/libp2p/address.js';
import { authoritiesIn } from './description.js';
import { dial, dialAny, type SecureConnection } from './handshake.js';
import type { LinkMemory } from './memory.js';
import { Multiplexer } from './multiplexer.js';
import type { LinkRecord } from './records.js';

/** Counted in heartbeats, not in time, so that a pause of this process is not taken for the other end's silence. */
const MAX_MISSED = 3;
const MAX_SESSIONS = 128;
/** The redial intervals: while the cluster is unreachable, and while another peer reaches it. */
const REDIAL_MS = 2_000;
const RELAYED_REDIAL_MS = 60_000;
/** The time allowed for the other end to learn that the link was removed. */
const LINGER_MS = 5_000;

interface Session extends SecureConnection {
  readonly multiplexer: Multiplexer;
  missed: number;
}

export interface SessionsDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly clusterId: string;
  readonly tls: () => TlsMaterial;
  readonly record: () => LinkRecord;
  readonly memory: LinkMemory;
  readonly hasGateway: () => boolean;
  readonly onStream: (stream: Duplex) => void;
  readonly onHeard: () => void;
  readonly onUnlinked: () => void;
  /** A connection began or ended. */
  readonly onChange: () => void;
}

export class Sessions {
  private readonly sessions = new Set<Session>();
  private readonly stopped = new AbortController();
  private isDialling = false;
  private dialledMs = -Infinity;
  private lastGood: string | undefined;
  /** Why the last attempt to dial failed. */
  problem: string | undefined;

  constructor(private readonly deps: SessionsDeps) {}

  get isEmpty(): boolean {
    return this.sessions.size === 0;
  }

  /** The best first: those that are heard, and among them one to that peer. */
  ranked(peer: string | undefined): Multiplexer[] {
    const cost = (session: Session) => (session.missed > 1 ? 2 : 0) + (session.peer === peer ? 0 : 1);
    return [...this.sessions].sort((a, b) => cost(a) - cost(b)).map(({ multiplexer }) => multiplexer);
  }

  add({ socket, certificate, peer }: SecureConnection, dialled: boolean): void {
    if (this.stopped.signal.aborted || socket.destroyed || this.sessions.size >= MAX_SESSIONS) {
      return void socket.destroy();
    }
    const { memory, onStream, onHeard, onUnlinked, onChange } = this.deps;
    const multiplexer = new Multiplexer(socket, dialled, memory, {
      onStream,
      onUnlinked,
      onHeard: () => {
        session.missed = 0;
        onHeard();
      },
      onClose: () => {
        this.sessions.delete(session);
        onChange();
        this.dialIfDue();
      },
    });
    const session: Session = { socket, certificate, peer, multiplexer, missed: 0 };
    this.sessions.add(session);
    this.problem = undefined;
    onChange();
  }

  heartbeat(): void {
    for (const session of this.sessions) {
      if (++session.missed > MAX_MISSED) session.multiplexer.close();
      else session.multiplexer.ping();
    }
    this.dialIfDue();
  }

  /** A certificate is verified only in the handshake, so connections that a dropped CA vouched for are closed. */
  closeUntrusted(): void {
    const authorities = authoritiesIn(this.deps.record().remote.ca);
    for (const { certificate, multiplexer } of this.sessions) {
      if (!authorities.some(({ publicKey }) => certificate.verify(publicKey))) multiplexer.close();
    }
  }

  stop(): void {
    this.stopped.abort();
    for (const { multiplexer } of this.sessions) multiplexer.close();
  }

  /** Like `stop`, but also notifies the other cluster that the link was removed. */
  unlink(): void {
    this.stopped.abort();
    for (const { multiplexer, socket } of this.sessions) {
      socket.once(
        'close',
        this.deps.clock.timer(LINGER_MS, () => multiplexer.close()),
      );
      multiplexer.unlink();
    }
  }

  dialIfDue(): void {
    const { clock, hasGateway } = this.deps;
    if (!this.isEmpty || this.isDialling || this.stopped.signal.aborted) return;
    // The interval is halved, so that a heartbeat that comes a little early still dials.
    if (clock.monotonicMs() - this.dialledMs < (hasGateway() ? RELAYED_REDIAL_MS : REDIAL_MS / 2)) return;
    this.isDialling = true;
    this.dialledMs = clock.monotonicMs();
    void this.dial().finally(() => (this.isDialling = false));
  }

  private async dial(): Promise<void> {
    const { clock, clusterId, tls, record } = this.deps;
    const { ca, clusterId: to } = record().remote;
    const attempt = (address: string, signal: AbortSignal) =>
      dial(address, { from: clusterId, to }, () => ({ ...tls(), ca }), signal);
    try {
      const connection = await dialAny(clock, this.addresses(), attempt, this.stopped.signal);
      this.lastGood = connection.address;
      if (ca === record().remote.ca) this.add(connection, true);
      else connection.socket.destroy();
    } catch (error) {
      if (this.isEmpty) this.problem = errorText(error);
    }
  }

  /** Shuffled, so that the peers of this cluster spread over those of the other. */
  private addresses(): string[] {
    const { address, remote } = this.deps.record();
    const shuffled = remote.addresses
      .filter((one) => rangeOf(one) === undefined || rangeOf(one) === rangeOf(address ?? ''))
      .map((one) => ({ one, order: this.deps.random.next() }))
      .sort((a, b) => a.order - b.order)
      .map(({ one }) => one);
    return [...new Set([this.lastGood, address, ...shuffled])].filter((one) => one !== undefined);
  }
}

/**
 * Loopback, link-local and the like lead to this machine or its provider. Such addresses of the other cluster are not
 * dialled.
 */
function rangeOf(address: string): string | undefined {
  const ip = parseAddress(parseHostPort(address)?.host);
  return ip && specialRangeOf(ip);
}
