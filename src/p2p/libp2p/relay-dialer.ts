/**
 * Connects through a relay to peers that are heard of and cannot be dialled. It asks its direct neighbours which of
 * them is connected to such a peer, and prefers the first that is connected directly. A neighbour with only a relayed
 * connection will do otherwise, so every connected graph of peers becomes a full mesh. A circuit only runs over
 * connections that are older than itself: no loops.
 *
 * A full mesh sends nothing here.
 */
import { pack, unpack } from 'msgpackr';
import { backoffMs } from '../../base/backoff.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Random } from '../../base/random.js';
import type { PeerId, PeerPath } from '../transport.js';

export const RELAY_CHANNEL = 'skein.relays';

/**
 * All times are in milliseconds. A peer is searched for until this long after it was last heard of; each announces
 * itself every 10 s.
 */
const WANTED_MS = 25_000;
/** A direct dial gets this head start once a relay is found. */
const DIRECT_FIRST_MS = 1_000;
/** The peer with the higher id waits this much longer. */
const POLITENESS_MS = 750;
const ANSWER_MS = 1_000;
const BACKOFF = { baseMs: 100, maxMs: 2_000, jitter: 0.5 };
const MAX_ASKED = 16;
const MAX_TARGETS = 1_024;

/** Question `[0, about]`; answer `[1, about, connection]`. */
type Connected = 'direct' | 'relayed' | 'none';

export interface RelayedNetwork {
  readonly self: PeerId;
  peers(): readonly PeerId[];
  pathOf(peer: PeerId): PeerPath | undefined;
  send(to: PeerId, message: Uint8Array): boolean;
  /** Starts a direct dial now. False when no address is known. */
  dialDirectly(peer: PeerId): boolean;
  dialThrough(relay: PeerId, peer: PeerId): Promise<void>;
}

interface Target {
  readonly id: PeerId;
  wantedUntilMs: number;
  failures: number;
  /** The peer's last connection was relayed, so a direct dial gets no head start. */
  readonly wasRelayed: boolean;
  /** Receives responses while neighbours are being queried. */
  onAnswer: ((from: PeerId, connected: unknown) => void) | undefined;
  /** True between two attempts. */
  waiting: boolean;
  cancel: Cancel;
}

export class RelayDialer {
  private readonly targets = new Map<PeerId, Target>();
  private stopped = false;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly random: Random; readonly log: Logger },
    private readonly network: RelayedNetwork,
  ) {}

  stop(): void {
    this.stopped = true;
    for (const id of this.targets.keys()) this.forget(id);
  }

  /** Called when that peer was heard of, or its connection was lost. */
  want(id: PeerId, wasRelayed = false): void {
    if (this.stopped || id === this.network.self || this.network.pathOf(id)) return;
    const wantedUntilMs = this.deps.clock.monotonicMs() + WANTED_MS;
    const present = this.targets.get(id);
    if (present) {
      present.wantedUntilMs = wantedUntilMs;
      if (present.waiting && present.failures > 0) this.schedule(Object.assign(present, { failures: 0 }));
    } else if (this.targets.size < MAX_TARGETS) {
      const target = { id, wantedUntilMs, wasRelayed, failures: 0, onAnswer: undefined, waiting: true, cancel() {} };
      this.targets.set(id, target);
      this.schedule(target);
    }
  }

  /** Called when that peer is connected, or was removed. */
  forget(id: PeerId): void {
    this.targets.get(id)?.cancel();
    this.targets.delete(id);
  }

  receive(from: PeerId, message: Uint8Array): void {
    const decoded: unknown = unpack(message);
    const [kind, about, connected] = Array.isArray(decoded) ? (decoded as unknown[]) : [];
    if (typeof about !== 'string') return;
    if (kind === 0) this.network.send(from, pack([1, about, this.connectionTo(about as PeerId)]));
    else if (kind === 1) this.targets.get(about as PeerId)?.onAnswer?.(from, connected);
  }

  private connectionTo(peer: PeerId): Connected {
    const path = this.network.pathOf(peer);
    if (!path) return 'none';
    return path.relay === undefined ? 'direct' : 'relayed';
  }

  private schedule(target: Target): void {
    const polite = target.id < this.network.self ? POLITENESS_MS : 0;
    target.waiting = true;
    this.after(target, polite + backoffMs(target.failures, BACKOFF, this.deps.random), () => {
      target.waiting = false;
      if (this.deps.clock.monotonicMs() > target.wantedUntilMs) this.forget(target.id);
      else this.ask(target);
    });
  }

  private ask(target: Target): void {
    const { network } = this;
    const neighbours = network.peers().filter((peer) => this.connectionTo(peer) === 'direct');
    const first = this.deps.random.int(Math.max(neighbours.length, 1));
    const chosen = [...neighbours.slice(first), ...neighbours.slice(0, first)].slice(0, MAX_ASKED);
    const pending = new Set(chosen.filter((peer) => network.send(peer, pack([0, target.id]))));
    let relay: PeerId | undefined;
    const conclude = () => {
      target.onAnswer = undefined;
      if (relay === undefined) this.retry(target);
      else this.connect(target, relay);
    };
    target.onAnswer = (from, connected) => {
      if (!pending.delete(from)) return;
      if (connected === 'direct') relay = from;
      else if (connected === 'relayed') relay ??= from;
      if (connected === 'direct' || pending.size === 0) conclude();
    };
    this.after(target, pending.size === 0 ? 0 : ANSWER_MS, conclude);
  }

  private connect(target: Target, relay: PeerId): void {
    const directFirst = !target.wasRelayed && this.network.dialDirectly(target.id);
    this.after(target, directFirst ? DIRECT_FIRST_MS : 0, () => void this.dial(target, relay));
  }

  private async dial(target: Target, relay: PeerId): Promise<void> {
    try {
      await this.network.dialThrough(relay, target.id);
      // The hello is still in progress. Once the peer is admitted, this timer is cancelled.
      if (this.targets.get(target.id) === target) this.after(target, ANSWER_MS, () => this.retry(target));
    } catch (error) {
      this.deps.log.debug('a dial through a relay failed', { peer: target.id, relay, error: errorText(error) });
      if (this.targets.get(target.id) === target) this.retry(target);
    }
  }

  private retry(target: Target): void {
    target.failures++;
    this.schedule(target);
  }

  private after(target: Target, ms: number, next: () => void): void {
    target.cancel();
    target.cancel = this.deps.clock.timer(ms, next);
  }
}
