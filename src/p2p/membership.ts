/**
 * Membership on a transport: heartbeats, questions to third peers, and the attributes that peers spread about
 * themselves. What follows from all that is decided in `membership-core.ts`.
 *
 * Up to `fullMeshUpTo` peers everyone watches everyone; beyond, each peer exchanges heartbeats with its neighbours in
 * the ring of sorted ids, and who loses a neighbour tells the rest, who look for themselves.
 */
import { Packr } from 'msgpackr';
import type { Cancel, Clock } from '../base/clock.js';
import type { EventLoopLoad } from '../base/event-loop-load.js';
import type { Service } from '../base/lifecycle.js';
import type { Logger } from '../base/log.js';
import { MAX_SLACK_MS, RoundTripTime } from './round-trip-time.js';
import {
  decide,
  newMembershipState,
  nextLookMs,
  type MembershipAction,
  type MembershipEvent,
  type MembershipState,
  type MembershipTiming,
} from './membership-core.js';
import type { Member, MembershipView } from './membership-view.js';
import type { PeerId, PeerInfo, Transport } from './transport.js';

export interface MembershipOptions extends Partial<MembershipTiming> {
  /** Milliseconds between heartbeats; {@link HEARTBEAT_MS} by default. */
  readonly heartbeatMs?: number;
  /** Up to how many members everyone watches everyone; 30 by default. */
  readonly fullMeshUpTo?: number;
  /** How many neighbours on either side of the ring are watched beyond that; 4 by default. */
  readonly neighbours?: number;
  /** How long a healthy peer may pause at present. It counts like the delay of a long link, within the same limit. */
  readonly pauseMs?: () => number;
  /** Sampled and reported with each heartbeat. Others wait longer for a peer that is short of CPU. */
  readonly load?: EventLoopLoad;
}

/**
 * A heartbeat at 200 ms and a timeout of 800 ms were measured to hold with 20 peers on two cores; a little more leaves
 * room for machines that also run workloads, and still lets a cut-off sequencer be replaced within two seconds.
 */
export const DEFAULT_TIMING: MembershipTiming = {
  timeoutMs: 1_100,
  confirmMs: 300,
  // No longer than a silent peer on a long link gets, which the write leases of volumes allow for.
  rerouteMs: 3_000,
  askMs: 40,
  askPeers: 3,
  maxDead: 256,
};

/** Heartbeats cause most of an idle agent's wakeups. More than four per timeout would not detect a failure sooner. */
export const HEARTBEAT_MS = 250;

/** Peers that are not watched get one heartbeat in this many, which keeps their round-trip times current. */
const UNWATCHED_EVERY = 40;

export const MEMBERSHIP_CHANNEL = 'membership';
const MAX_ATTRIBUTE_BYTES = 4096;
const WITNESS_ATTRIBUTES = ['address', 'version', 'observed', 'behindNat', 'joinPort', 'tunnel', 'keys'];
type Attributes = Readonly<Record<string, unknown>>;

/**
 * On the wire: heartbeat `[0, version, attributes or null, timestamp, echo, lagMs, pauseMs]`, request for attributes
 * `[1]`, question `[2, about]`, answer `[3, about, connected, heardAgoMs]`, request for a heartbeat `[4]`, verdict
 * `[5, about]`.
 */
type Message =
  | readonly [0, number, Attributes | null, number?, (number | null)?, number?, number?]
  | readonly [1]
  | readonly [2, PeerId]
  | readonly [3, PeerId, boolean, number]
  | readonly [4]
  | readonly [5, PeerId];

/**
 * A witness is believed only about its addresses, version and keys: it cannot pose as a node or an API server, nor
 * vouch for machines.
 */
function trusted({ witness }: PeerInfo, said: Attributes): Attributes {
  if (!witness) return said;
  const believed = WITNESS_ATTRIBUTES.filter((key) => said[key] !== undefined).map((key) => [key, said[key]] as const);
  return { ...Object.fromEntries(believed), witness: true, displaced: true };
}

/** Another machine's figure is bounded, and anything but a positive number counts as zero. */
const reportedMs = (value: unknown) => (typeof value === 'number' && value > 0 ? Math.min(value, MAX_SLACK_MS) : 0);

export class Membership implements Service, MembershipView {
  readonly name = 'membership';
  private readonly packr = new Packr({ useRecords: false, variableMapSize: true });
  private readonly timing: MembershipTiming;
  private readonly startedMs: number;
  private state: MembershipState;
  private own: Attributes = {};
  private version: number;
  private readonly attributes = new Map<PeerId, { readonly version: number; readonly value: Attributes }>();
  private readonly delays = new Map<PeerId, RoundTripTime>();
  private readonly loads = new Map<string, { readonly lagMs: number; readonly pauseMs: number }>();
  private readonly listeners = new Set<() => void>();
  private watched: ReadonlySet<PeerId> = new Set();
  private watchAll = true;
  /** When the next heartbeats are due; this peer checks for silent members at the same time. */
  private beatMs = 0;
  private beats = 0;
  private pauseMs = 0;
  /** A check that cannot wait for the next heartbeats. */
  private look: { readonly dueMs: number; readonly cancel: Cancel } | undefined;
  private cancels: Cancel[] = [];

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly transport: Transport,
    private readonly options: MembershipOptions = {},
  ) {
    this.timing = {
      timeoutMs: options.timeoutMs ?? DEFAULT_TIMING.timeoutMs,
      confirmMs: options.confirmMs ?? DEFAULT_TIMING.confirmMs,
      rerouteMs: options.rerouteMs ?? DEFAULT_TIMING.rerouteMs,
      askMs: options.askMs ?? DEFAULT_TIMING.askMs,
      askPeers: options.askPeers ?? DEFAULT_TIMING.askPeers,
      maxDead: options.maxDead ?? DEFAULT_TIMING.maxDead,
    };
    this.startedMs = deps.clock.monotonicMs();
    this.state = newMembershipState();
    // Differs from the versions of this peer's earlier runs.
    this.version = Math.floor(deps.clock.nowMs());
  }

  get self(): PeerInfo {
    return this.transport.self;
  }

  start(): Promise<void> {
    const { clock } = this.deps;
    this.beatMs = clock.monotonicMs() + this.heartbeatMs;
    this.cancels = [
      this.transport.onMessage(MEMBERSHIP_CHANNEL, (from, message) => this.receive(from, message)),
      this.transport.subscribe({
        onConnected: (peer) => {
          this.delays.set(peer.id, new RoundTripTime());
          this.feed({ type: 'connected', peer, relay: this.transport.pathOf(peer.id)?.relay });
          this.heartbeat(peer.id, this.own);
        },
        onDisconnected: (peer) => {
          this.delays.delete(peer.id);
          this.loads.delete(peer.id);
          this.feed({ type: 'disconnected', id: peer.id });
        },
        onRefused: (peer) => this.feed({ type: 'refused', id: peer.id }),
      }),
      clock.interval(this.heartbeatMs, () => this.beat()),
      () => this.look?.cancel(),
    ];
    return Promise.resolve();
  }

  stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    return Promise.resolve();
  }

  members(): readonly Member[] {
    const self: Member = { ...this.self, liveness: 'alive', sinceMs: this.startedMs, attributes: this.own };
    const others = [...this.state.members.values()].map(
      ({ peer, liveness, sinceMs, slackMs, closedWhileHeard, stopped }) => ({
        ...peer,
        liveness,
        sinceMs,
        slackMs,
        closedWhileHeard,
        stopped,
        attributes: trusted(peer, this.attributes.get(peer.id)?.value ?? {}),
      }),
    );
    return [self, ...others].toSorted((a, b) => (a.id < b.id ? -1 : 1));
  }

  alive(): readonly PeerId[] {
    const ids = [this.self.id];
    for (const [id, member] of this.state.members) if (member.liveness !== 'dead') ids.push(id);
    return ids.toSorted();
  }

  detour(id: PeerId): PeerId | undefined {
    const member = this.state.members.get(id);
    const via = member?.liveness === 'suspect' ? member.vouchedBy : undefined;
    const third = via === undefined ? undefined : this.state.members.get(via);
    return third?.connected && third.liveness === 'alive' ? via : undefined;
  }

  /** The smoothed round-trip time to a connected peer; undefined until measured. */
  rttMs(id: PeerId): number | undefined {
    return this.delays.get(id)?.rttMs;
  }

  shortestRttMs(id: PeerId): number | undefined {
    return this.delays.get(id)?.floorMs;
  }

  /** The largest lag of an event loop that one of these peers reported in its last heartbeat. */
  lagOf(ids: readonly string[]): number {
    // The heartbeats of unwatched peers are too rare.
    return Math.max(0, ...ids.map((id) => (this.watches(id as PeerId) ? (this.loads.get(id)?.lagMs ?? 0) : 0)));
  }

  busyMs(id: PeerId): number {
    return Math.max(reportedMs(this.options.load?.pauseMs), this.loads.get(id)?.pauseMs ?? 0);
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Spreads new facts about this peer. Throws when they exceed 4 KiB. */
  setAttributes(attributes: Attributes): void {
    const packed = this.packr.pack(attributes);
    if (packed.length > MAX_ATTRIBUTE_BYTES)
      throw new Error(`a peer may tell ${MAX_ATTRIBUTE_BYTES} bytes about itself, not ${packed.length}`);
    const present = this.packr.pack(this.own);
    if (packed.equals(present)) return;
    this.own = Object.freeze({ ...attributes });
    this.version++;
    for (const peer of this.transport.peers()) this.heartbeat(peer.id, this.own);
    this.notify();
  }

  /** Removes a dead member from the list; it is added again if it reconnects. */
  forget(id: PeerId): void {
    if (this.state.members.get(id)?.liveness !== 'dead') return;
    this.state.members.delete(id);
    this.attributes.delete(id);
    this.notify();
  }

  private get heartbeatMs(): number {
    return this.options.heartbeatMs ?? HEARTBEAT_MS;
  }

  private beat(): void {
    const nowMs = this.deps.clock.monotonicMs();
    this.options.load?.sample(nowMs - this.beatMs, nowMs);
    this.pauseMs = Math.min(MAX_SLACK_MS, this.options.pauseMs?.() ?? 0);
    const toAll = ++this.beats % UNWATCHED_EVERY === 0;
    for (const peer of this.transport.peers()) if (toAll || this.watches(peer.id)) this.heartbeat(peer.id, null);
    const dueMs = this.beatMs;
    this.beatMs = this.deps.clock.monotonicMs() + this.heartbeatMs;
    this.tick(dueMs);
  }

  private tick(dueMs: number): void {
    this.feed({ type: 'tick', dueMs, watched: (id) => this.watches(id) });
    this.planLook();
  }

  /** Nearly always everybody was just heard, and the next heartbeat is early enough. */
  private planLook(): void {
    const now = this.deps.clock.monotonicMs();
    const dueMs = Math.max(
      now + 1,
      nextLookMs(this.state, (id) => this.watches(id), this.timing),
    );
    if (dueMs >= Math.min(this.beatMs, this.look?.dueMs ?? Infinity)) return;
    this.look?.cancel();
    const cancel = this.deps.clock.timer(Math.ceil(dueMs - now), () => {
      this.look = undefined;
      this.tick(dueMs);
    });
    this.look = { dueMs, cancel };
  }

  private watches(id: PeerId): boolean {
    return this.watchAll || this.watched.has(id);
  }

  private heartbeat(to: PeerId, attributes: Attributes | null): void {
    const nowMs = this.deps.clock.monotonicMs();
    const { load } = this.options;
    const beat = [0, this.version, attributes, nowMs, this.delays.get(to)?.echo(nowMs) ?? null] as const;
    this.send(to, load ? [...beat, load.lagMs, reportedMs(load.pauseMs)] : beat);
  }

  private send(to: PeerId, message: Message): void {
    this.transport.send(to, MEMBERSHIP_CHANNEL, this.packr.pack(message));
  }

  private receive(from: PeerId, bytes: Uint8Array): void {
    const message = this.packr.unpack(bytes) as Message;
    const delay = this.delays.get(from);
    if (message[0] === 0 && delay) {
      this.loads.set(from, { lagMs: reportedMs(message[5]), pauseMs: reportedMs(message[6]) });
      delay.received(message[3], message[4], this.deps.clock.monotonicMs(), this.busyMs(from) > 0);
    }
    const pauseMs = Math.max(this.pauseMs, this.busyMs(from));
    const slackMs = pauseMs > 0 ? Math.max(pauseMs, delay?.slackMs ?? 0) : delay?.slackMs;
    this.feed({ type: 'heard', id: from, slackMs });
    switch (message[0]) {
      case 0:
        // The first heartbeat of a connection is answered at once, so that its delay is known after one round trip.
        if (message[4] === null) this.heartbeat(from, null);
        this.learn(from, message[1], message[2]);
        return;
      case 1:
        this.heartbeat(from, this.own);
        return;
      case 2:
        this.answer(from, message[1]);
        return;
      case 3:
        this.feed({ type: 'opinion', from, about: message[1], connected: message[2], heardAgoMs: message[3] });
        return;
      case 4:
        this.heartbeat(from, null);
        return;
      case 5:
        this.feed({ type: 'told-dead', id: message[1] });
        return;
      default:
        this.deps.log.debug('a membership message of an unknown kind', { peer: from });
    }
  }

  private learn(from: PeerId, version: number, attributes: Attributes | null): void {
    if (this.attributes.get(from)?.version === version) return;
    if (attributes === null) {
      this.send(from, [1]);
      return;
    }
    this.attributes.set(from, { version, value: Object.freeze(attributes) });
    this.notify();
  }

  private answer(to: PeerId, about: PeerId): void {
    const member = this.state.members.get(about);
    if (!member) return;
    const heardAgoMs = this.deps.clock.monotonicMs() - member.lastHeardMs;
    const fine = member.connected && member.liveness === 'alive';
    // A peer that is unwatched or far away is not heard regularly, and an open connection proves nothing either way.
    if (fine && (!this.watches(about) || member.slackMs > 0) && heardAgoMs >= this.timing.timeoutMs / 2) return;
    this.send(to, [3, about, fine, heardAgoMs]);
  }

  private feed(event: MembershipEvent): void {
    const actions = decide(this.state, event, this.deps.clock.monotonicMs(), this.timing);
    for (const action of actions) this.execute(action);
    if (event.type !== 'tick' && (actions.length > 0 || event.type === 'opinion')) this.planLook();
    if (actions.some((action) => action.type === 'changed')) {
      this.chooseNeighbours();
      this.notify();
    }
  }

  private execute(action: MembershipAction): void {
    switch (action.type) {
      case 'changed':
        return;
      case 'ask':
        for (const peer of action.peers) this.send(peer, [2, action.about]);
        return;
      case 'ping':
        this.send(action.id, [4]);
        return;
      case 'hang-up':
        this.transport.hangUp(action.id);
        return;
      case 'bury':
        this.deps.log.info('a peer is dead', { peer: action.id, node: this.state.members.get(action.id)?.peer.name });
        this.transport.hangUp(action.id);
        if (!this.watchAll) for (const peer of this.transport.peers()) this.send(peer.id, [5, action.id]);
        return;
      default:
        action satisfies never;
    }
  }

  /** Beyond a full mesh: the next few ids on either side of the ring. The relation is symmetric. */
  private chooseNeighbours(): void {
    for (const id of this.attributes.keys()) if (!this.state.members.has(id)) this.attributes.delete(id);
    const ids = this.alive();
    this.watchAll = ids.length <= (this.options.fullMeshUpTo ?? 30);
    if (this.watchAll) return;
    const at = ids.indexOf(this.self.id);
    const reach = this.options.neighbours ?? 4;
    const chosen = new Set<PeerId>();
    for (let step = 1; step <= reach; step++)
      for (const index of [at + step, at - step + ids.length]) {
        const id = ids[index % ids.length];
        if (id !== undefined) chosen.add(id);
      }
    // A new neighbour's silence counts from now.
    for (const id of chosen) {
      const member = this.state.members.get(id);
      if (member && !this.watched.has(id)) member.lastHeardMs = this.deps.clock.monotonicMs();
    }
    this.watched = chosen;
  }

  private notify(): void {
    for (const listener of this.listeners) listener();
  }
}
