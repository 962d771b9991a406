/**
 * Whom this peer obeys: the state that election, following and leading share, the one way out of each mode, and what
 * other peers are told of it.
 *
 * | mode | meaning | leaves when |
 * |---|---|---|
 * | idle | no sequencer | one invites it, or it is its turn to stand |
 * | candidate | asked the living peers for their promise | enough answered, or somebody with a higher claim asks |
 * | leading | is the sequencer | a higher epoch shows up, it loses its quorum, or it hands over |
 * | following | promised an epoch | its sequencer dies, or a higher claim asks |
 */
import { CONFIRMS_READS } from '../../api/previous-release.js';
import { compareEpochs, NO_EPOCH, sameEpoch, type Epoch } from '../log-entry.js';
import { laterStamp, NO_STAMP, type Stamp } from '../stamp.js';
import { CaughtUp } from './caught-up.js';
import { commonUntil, ContactNotes } from './contact-notes.js';
import type { ReplicaContext } from './context.js';
import { DiskDelay } from './disk-delay.js';
import { Hold } from './hold.js';
import type { LeaderTerm } from './leader-term.js';
import { Lineage } from './lineage.js';
import { MAJORITY_SETTLE_MS, REGISTRY_KEY, registryOf } from './peer-registry.js';
import { acknowledgersOf, holdsMajority } from './quorum.js';
import { READ_LEASE_MS } from './read-lease.js';
import { isRevoked } from './revoked-peer.js';
import { majorityRtt } from './placement.js';
import type { Component, PeerState, RoleHolder, View } from './view.js';

export type ReplicaMode = 'idle' | 'candidate' | 'leading' | 'following';

export interface ElectionStateEvents {
  /** The mode that the peer is in ends: what belongs to it means nothing any more. */
  onLeave(): void;
  /** The view changed, or there is none any more. */
  onView(): void;
  /** There is a sequencer to ask: see {@link ElectionState.answering}. */
  onSequencer(): void;
  /** The disk failed. */
  onFailure(error: unknown): void;
}

export class ElectionState {
  mode: ReplicaMode = 'idle';
  readonly diskDelay: DiskDelay;
  readonly hold: Hold;
  readonly lineage: Lineage;
  /** This peer reaches too few others to elect a sequencer, and waits for them. */
  isHolding = false;
  /** It has done so since its last view. */
  hasHeld = false;
  /** The sequencer whose term this peer last confirmed, and until when no other gets its promise. */
  private lease: { readonly holder: string; readonly untilMs: number } | undefined;
  /** The last view that was taken in the present mode. */
  private taken: View | undefined;
  /** The highest epoch that this peer promised to follow; lower ones are refused. */
  promised: Epoch = NO_EPOCH;
  highestSeen: Epoch = NO_EPOCH;
  /** The peer promised to; empty unless following. */
  following = '';
  private isOnLine = false;
  /** Set while this peer is the sequencer. */
  term: LeaderTerm | undefined;
  /** The view of the sequencer that is followed. */
  followedView: View | undefined;
  /** The peers that were in sync with this one before it joined its current group. */
  formerVoters: readonly string[] = [];
  lastRoles: Readonly<Record<string, RoleHolder>> = {};
  /** When this peer lost its sequencer, or last promised to follow one; monotonic milliseconds. */
  idleSinceMs = 0;
  /** The earliest time to run for election again after a failed candidacy. */
  standFromMs = 0;
  /** Whether this run has had a view; until then, this peer waits for the peers of the last one. */
  hadView = false;
  /** A majority had everything up to this stamp when this peer last left a view in which that was not in doubt. */
  majorityUntil: Stamp = NO_STAMP;
  /** The last state that each live peer reported. */
  readonly peerStates = new Map<string, PeerState>();
  /**
   * Sequencers that were reported to this peer as removed. The set covers only this run: the record of the removal
   * arrives with the next sequencer.
   */
  private readonly barred = new Set<string>();
  private lastAlive: readonly string[] = [];
  private statesSentMs = 0;
  /** The voters of the last view; undefined before the first. */
  private lastVoters: readonly string[] | undefined;
  /** When this peer last left a view without a majority; monotonic milliseconds. */
  private minorityMs = -Infinity;
  private readonly caughtUp = new CaughtUp();
  private readonly contacts: ContactNotes;

  constructor(
    private readonly context: ReplicaContext,
    /** An empty replica may found the state. */
    public mayFound: boolean,
    private readonly events: ElectionStateEvents,
  ) {
    this.diskDelay = new DiskDelay(context.clock);
    this.contacts = new ContactNotes(context);
    this.hold = new Hold(context, (error) => this.fail(error));
    this.lineage = new Lineage(context.state);
  }

  /** Restores the state that earlier runs left on disk. */
  start(): void {
    this.noteMajority();
    this.contacts.start();
    this.hold.start();
    this.lineage.note(undefined);
    this.promised = this.context.storage.current.promised;
    this.highestSeen = this.promised;
    this.idleSinceMs = this.context.clock.monotonicMs();
  }

  /** The view this peer takes part in; undefined while it has no sequencer. */
  get view(): View | undefined {
    return this.mode === 'leading' ? this.term?.view : this.followedView;
  }

  /** The sequencer's peer id; empty without one. */
  get leader(): string {
    return this.mode === 'leading' ? this.context.self : this.mode === 'following' ? this.following : '';
  }

  /** Whether the log is known to match the history of the sequencer that this peer follows. */
  get onLine(): boolean {
    return this.isOnLine;
  }

  /** Called with every frame. */
  reachLine(): void {
    if (this.isOnLine) return;
    this.isOnLine = true;
    this.events.onSequencer();
  }

  /**
   * The term that this peer's requests go to, led by `leader`; undefined while there is none. While this peer is being
   * resynchronized it sends no requests: the sequencer does not know yet what was acknowledged here, and its responses
   * would not be visible here.
   */
  get answering(): Epoch | undefined {
    if (this.mode === 'leading') return this.term?.epoch;
    return this.isOnLine ? this.promised : undefined;
  }

  /** Whether a message of that sequencer and epoch is to be obeyed. */
  follows(from: string, epoch: Epoch): boolean {
    return this.mode === 'following' && this.following === from && sameEpoch(epoch, this.promised);
  }

  see(epoch: Epoch): void {
    if (compareEpochs(epoch, this.highestSeen) > 0) this.highestSeen = epoch;
  }

  /** Resolves once the promise is on disk and breaks no read lease. Until then, no peer may be notified of it. */
  async promise(epoch: Epoch): Promise<void> {
    this.promised = epoch;
    this.see(epoch);
    await this.diskDelay.measure(this.context.storage.promise(epoch));
    const { lease, context } = this;
    if (!lease || lease.holder === epoch.leader || context.isStopped(lease.holder)) return;
    const leftMs = lease.untilMs - context.clock.monotonicMs();
    if (leftMs > 0) await context.clock.sleep(leftMs);
  }

  /** See `read-lease.ts`. */
  grantLease(): void {
    this.lease = { holder: this.following, untilMs: this.context.clock.monotonicMs() + READ_LEASE_MS };
  }

  /** The sequencer has ended its term itself. */
  endLease(): void {
    this.lease = undefined;
  }

  /** Level-triggered: keeps the count of the hold, and reports when this peer begins or ceases to wait. */
  reviewHold(): void {
    const { view, hold, context } = this;
    hold.observe(view, this.term?.registry);
    const isHolding = !view && !hold.permits(context.alive());
    if (isHolding) hold.noteHeld();
    if (isHolding === this.isHolding) return;
    this.isHolding = isHolding;
    this.hasHeld ||= isHolding;
    if (isHolding) context.log.info('holds requests until more peers are reachable', { ms: context.options.holdMs });
    if (!view) this.events.onView();
  }

  /** The way from one mode to another: remembers the group that is left, unless this peer had not come up to it. */
  enter(mode: ReplicaMode, following = ''): void {
    const { view } = this;
    if (view && (this.mode === 'leading' || this.isOnLine)) this.formerVoters = view.voters;
    if (this.mode === 'leading' || this.isOnLine) this.lineage.note(view);
    this.taken = undefined;
    this.events.onLeave();
    this.mode = mode;
    this.following = following;
    this.isOnLine = false;
    this.followedView = undefined;
  }

  becomeIdle(why: string, waitMs = 0): void {
    this.context.log.info('has no sequencer', { why });
    this.enter('idle');
    this.idleSinceMs = this.context.clock.monotonicMs();
    this.standFromMs = this.idleSinceMs + waitMs;
    this.broadcastState();
    this.events.onView();
  }

  /**
   * Ends this peer's term after a handover. Followers are not notified yet, because they would start an election of
   * their own.
   */
  retire(): void {
    this.enter('idle');
    this.idleSinceMs = this.context.clock.monotonicMs();
    this.statesSentMs = this.idleSinceMs;
    this.standFromMs = this.idleSinceMs + this.context.options.inviteMs;
  }

  /** See {@link PeerState.majorityRttMs}. */
  get majorityRttMs(): number | undefined {
    const { view, context } = this;
    if (!view || context.isWitness(context.self)) return undefined;
    const { peers } = acknowledgersOf(view.voters, (peer) => context.isWitness(peer), 'majority');
    const others = peers.filter((peer) => peer !== context.self);
    return majorityRtt(others.map((peer) => context.rttMs?.(peer)));
  }

  /** This peer's group has no majority, or has had one for less than {@link MAJORITY_SETTLE_MS}. */
  get isMajorityInDoubt(): boolean {
    return this.wasMinority || this.context.clock.monotonicMs() - this.minorityMs < MAJORITY_SETTLE_MS;
  }

  private get wasMinority(): boolean {
    const registry = registryOf(this.context.state.table.record(REGISTRY_KEY));
    return registry !== undefined && this.lastVoters !== undefined && !holdsMajority(registry, this.lastVoters);
  }

  private noteMajority(): void {
    const { self, state, storage } = this.context;
    const registry = registryOf(state.table.record(REGISTRY_KEY));
    const contacts = storage.current.contacts ?? {};
    const peers = Object.keys(contacts);
    const sharing = (stamp: Stamp) => peers.filter((peer) => commonUntil(contacts, [peer]) >= stamp);
    this.majorityUntil = peers
      .map((peer) => commonUntil(contacts, [peer]))
      .filter((stamp) => holdsMajority(registry, [self, ...sharing(stamp)]))
      .reduce(laterStamp, NO_STAMP);
  }

  /** The group this peer is in has another view. */
  tookView(view: View): void {
    const { storage, clock } = this.context;
    if (this.isOnLine || (this.mode === 'leading' && this.taken)) this.lineage.note(this.taken);
    this.taken = view;
    this.hasHeld = false;
    this.reviewHold();
    if (this.hadView && !this.isMajorityInDoubt) this.noteMajority();
    if (this.wasMinority) this.minorityMs = clock.monotonicMs();
    this.lastVoters = view.voters;
    this.lastRoles = view.roles;
    if (!sameMembers(storage.current.peers, view.members)) {
      storage.setPeers(view.members).catch((error: unknown) => this.events.onFailure(error));
    }
    if (!storage.current.rebuilding) this.mayFound = true;
    this.hadView = true;
    this.broadcastState();
    this.events.onView();
  }

  /** Asks a peer to follow that epoch. */
  prepare(peer: string, epoch: Epoch, component: Component | null, succeeds?: Epoch): void {
    const leader = this.peerStates.get(peer)?.leader ?? '';
    const removed = leader !== '' && isRevoked(this.context.state.table, leader) ? { removed: leader } : {};
    this.context.send(peer, { t: 'prepare', epoch, component, ...removed, ...(succeeds && { succeeds }) });
  }

  /**
   * Handles a report that this peer's sequencer was removed. No peer that knows of the removal talks to that sequencer,
   * so this partition would stay separate as long as it was the larger.
   */
  bar(removed: string): void {
    if (this.mode !== 'following' || this.following !== removed) return;
    this.barred.add(removed);
    this.becomeIdle('the sequencer was removed from the cluster');
  }

  isBarred(peer: string): boolean {
    return this.barred.has(peer);
  }

  fail(error: unknown): void {
    this.events.onFailure(error);
  }

  /** Handles a peer's report of which sequencer it follows. */
  onState(from: string, state: PeerState): void {
    const known = this.peerStates.has(from);
    this.peerStates.set(from, state);
    this.see(state.epoch);
    if (!known) this.sendState(from);
  }

  /** Handles a refusal, in which the peer reports which sequencer it follows. */
  onRefused(from: string, promised: Epoch, state: PeerState): void {
    this.peerStates.set(from, state);
    this.see(promised);
  }

  onAliveChange(): void {
    const alive = this.context.alive();
    for (const peer of this.peerStates.keys()) if (!alive.includes(peer)) this.peerStates.delete(peer);
    for (const peer of alive) if (!this.lastAlive.includes(peer)) this.sendState(peer);
    this.lastAlive = alive;
  }

  /** Returns true when it has broadcast which sequencer this peer follows. */
  tick(): boolean {
    if (this.context.clock.monotonicMs() - this.statesSentMs < this.context.options.stateMs) return false;
    this.broadcastState();
    return true;
  }

  peerState(): PeerState {
    const { view, context } = this;
    const majorityRttMs = context.declinesRoles?.(context.self) ? undefined : this.majorityRttMs;
    return {
      epoch: view?.epoch ?? this.promised,
      leader: this.leader,
      size: view?.members.length ?? 0,
      head: context.state.head,
      ...CONFIRMS_READS,
      ...(context.isDiskFull() ? { isDiskFull: true } : {}),
      ...(context.isDiskSlow?.() ? { isDiskSlow: true } : {}),
      ...(majorityRttMs === undefined ? {} : { majorityRttMs }),
    };
  }

  broadcastState(): void {
    this.statesSentMs = this.context.clock.monotonicMs();
    this.noteContacts();
    const state = this.peerState();
    for (const peer of this.context.alive()) this.sendState(peer, state);
  }

  private sendState(peer: string, state = this.peerState()): void {
    if (peer !== this.context.self) this.context.send(peer, { t: 'state', state });
  }

  /** A peer that is in sync with this one has the same data. */
  private noteContacts(): void {
    const { view } = this;
    const { self, state } = this.context;
    if (!view?.voters.includes(self) || (this.mode !== 'leading' && !this.isOnLine)) return;
    const alive = this.context.alive();
    const others = view.voters.filter((peer) => peer !== self && alive.includes(peer));
    const heads = others.map((peer) => [peer, this.peerStates.get(peer)?.head] as const);
    const inStep = this.caughtUp.among(view.epoch, state.head, heads);
    if (inStep.length > 0) this.contacts.note(inStep).catch((error: unknown) => this.fail(error));
  }
}

const sameMembers = (a: readonly string[], b: readonly string[]) =>
  a.length === b.length && a.every((peer, i) => peer === b[i]);
