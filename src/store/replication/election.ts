/**
 * How a group of peers gets its sequencer: who stands when, whom a peer gives its promise, and what comes of a
 * candidacy.
 *
 * Any group of peers that reach each other gets a sequencer, down to a single one; when two groups meet, the larger
 * takes the other in (`compareComponents`), object by object (`sync-server.ts`). A peer only ever obeys the highest
 * epoch it promised, and the promise is on disk before it is given.
 */
import { compareEpochs, sameEpoch, type Epoch, type Position } from '../log-entry.js';
import type { ElectionState } from './election-state.js';
import { Candidacy } from './candidacy.js';
import type { ReplicaContext } from './context.js';
import type { Message } from './messages.js';
import { isRevoked } from './revoked-peer.js';
import { compareComponents, componentOf, nextEpoch, successionOrder, type Component } from './view.js';

/** How often a candidate asks peers again that still believe in the old sequencer, and how long it waits between. */
const STUBBORN_RETRIES = 10;
const STUBBORN_MS = 20;

/** A candidacy that succeeded: begin the term. `takesIn`: over another group's peers as well. */
export type Lead = (epoch: Epoch, heads: ReadonlyMap<string, Position>, takesIn: boolean) => void;

export class Election {
  private candidacy: Candidacy | undefined;
  private stubborn = 0;
  private startedMs = 0;

  constructor(
    private readonly context: ReplicaContext,
    private readonly electionState: ElectionState,
    private readonly lead: Lead,
  ) {}

  start(): void {
    this.startedMs = this.context.clock.monotonicMs();
  }

  /** Without a sequencer, runs for election when it is this peer's turn. */
  consider(): void {
    const { electionState, context } = this;
    const { options, state, storage, self } = context;
    if (context.isWitness(self)) return;
    const now = context.clock.monotonicMs();
    if (!electionState.mayFound && state.head.revision === 0) return;
    if (now < electionState.standFromMs) return;
    const alive = this.participants();
    if (!electionState.hold.permits(this.electorsAmong(alive))) {
      electionState.hold.noteHeld();
      // The order of succession counts from when an election becomes possible.
      electionState.idleSinceMs = now;
      return;
    }
    const waited = now - electionState.idleSinceMs;
    const led = [...electionState.peerStates.values()].some(
      ({ size, leader }) => size > 0 && leader !== self && alive.includes(leader),
    );
    // Somebody leads already: it will take us in.
    const diskMs = electionState.diskDelay.ms;
    if (led && waited < options.inviteMs + diskMs) return;
    const complete = storage.current.peers.every((peer) => alive.includes(peer));
    if (!complete && !electionState.hadView && now - this.startedMs < options.bootGraceMs) return;
    const order = successionOrder(
      alive.filter((peer) => !context.isWitness(peer)),
      (peer) => (peer === self ? state.head : electionState.peerStates.get(peer)?.head),
    );
    if (waited >= order.indexOf(self) * (options.successionMs + 2 * diskMs)) this.stand(null);
  }

  /**
   * The peers that might promise. Like Raft's pre-vote, this keeps a returning peer from raising the epoch and thereby
   * ending a healthy term.
   */
  private electorsAmong(alive: readonly string[]): string[] {
    const { context, electionState } = this;
    return alive.filter((peer) => {
      const state = electionState.peerStates.get(peer);
      if (!state) return peer === context.self;
      return state.size === 0 || alive.includes(state.leader) || context.isStopped(state.leader);
    });
  }

  /**
   * Asks all live peers to follow a new epoch of this peer. Pending requests are retried in the next term. A peer that
   * knows that it was removed does not run: alone, it would acknowledge writes that no peer will ever accept from it.
   */
  stand(component: Component | null, succeeds?: Epoch): void {
    const { electionState, context } = this;
    if (context.isWitness(context.self) || isRevoked(context.state.table, context.self)) return;
    electionState.enter('candidate');
    const epoch = nextEpoch(context.self, electionState.promised, electionState.highestSeen);
    const asked = context.alive().filter((peer) => peer !== context.self);
    // A peer that knows its disk to be slow has already given way, and no other has taken over.
    const isSlow = electionState.diskDelay.ms > 0;
    const gather = (moreMs = 0) =>
      context.clock.timer(context.options.gatherMs + moreMs, () => {
        // Giving up for a slow disk only helps if another peer can lead. A new candidacy would have to write again.
        if (candidacy.ready || (this.hasRival() && !isSlow)) this.conclude(candidacy);
        else cancel = gather();
      });
    let cancel = gather();
    const candidacy = new Candidacy(epoch, component, asked, () => cancel());
    this.candidacy = candidacy;
    electionState.promise(epoch).then(
      () => {
        if (this.candidacy !== candidacy) return;
        candidacy.ready = true;
        const diskMs = electionState.diskDelay.ms;
        if (!this.hasRival() || diskMs > 0) {
          // The others get the full time to answer, however long this disk took, and time for their own.
          cancel();
          cancel = gather(2 * diskMs);
        }
        for (const peer of asked) electionState.prepare(peer, epoch, component, succeeds);
        this.check();
      },
      (error: unknown) => electionState.fail(error),
    );
  }

  /** Concludes the candidacy when no live peer is left to respond. */
  check(): void {
    if (this.candidacy?.isComplete(this.context.alive())) this.conclude(this.candidacy);
  }

  cancel(): void {
    this.candidacy?.cancel();
    this.candidacy = undefined;
  }

  /** Another peer asks for this one's promise. */
  onPrepare(from: string, { epoch, component, removed, succeeds }: Message & { t: 'prepare' }): void {
    const { electionState, context } = this;
    if (electionState.isBarred(from)) return;
    if (removed !== undefined) electionState.bar(removed);
    electionState.see(epoch);
    const order = compareEpochs(epoch, electionState.promised);
    const refuse = (why: 'promised' | 'leader-alive' | 'larger') => {
      const { promised } = electionState;
      context.send(from, { t: 'refuse', epoch, promised, why, state: electionState.peerState() });
    };
    if (order < 0) {
      refuse('promised');
      return;
    }
    const { view, mode } = electionState;
    const leaderAlive =
      mode === 'leading' || (mode === 'following' && context.alive().includes(electionState.following));
    const isHandedOver = view !== undefined && succeeds !== undefined && sameEpoch(succeeds, view.epoch);
    if (order > 0 && view && leaderAlive && electionState.leader !== from && !isHandedOver) {
      if (!component || compareComponents(component, componentOf(view)) <= 0) {
        refuse(component ? 'larger' : 'leader-alive');
        return;
      }
    }
    if (order === 0 && epoch.leader !== from) return;
    if (isHandedOver) electionState.endLease();
    this.follow(from, epoch);
  }

  /** A fuller log than the candidate's asks this peer to stand in its place, or its sequencer hands over to it. */
  onStand(from: string, { epoch, handover }: Message & { t: 'stand' }): void {
    const { mode, promised } = this.electionState;
    if (handover) {
      if (!this.electionState.follows(from, epoch)) return;
      this.electionState.endLease();
      this.stand(null, epoch);
    } else if (mode !== 'leading' && compareEpochs(epoch, promised) >= 0) this.stand(null);
  }

  onPromise(from: string, { epoch, head, completeFrom }: Message & { t: 'promise' }): void {
    if (!this.candidacy || !sameEpoch(this.candidacy.epoch, epoch)) return;
    this.candidacy.promised(from, head, completeFrom);
    this.check();
  }

  /** False when the refusal is none of a candidacy. */
  onRefuse(from: string, { epoch, why, state }: Message & { t: 'refuse' }): boolean {
    if (!this.candidacy || !sameEpoch(this.candidacy.epoch, epoch)) return false;
    this.candidacy.refused(from, { why, leader: state.leader });
    this.check();
    return true;
  }

  /** A barred sequencer may lead on, but this peer would never follow it, so it must not wait for it either. */
  private participants(): string[] {
    return this.context.alive().filter((peer) => !this.electionState.isBarred(peer));
  }

  /** Whether another living peer could become the sequencer. */
  private hasRival(): boolean {
    const { context } = this;
    return this.participants().some((peer) => peer !== context.self && !context.isWitness(peer));
  }

  private follow(leader: string, epoch: Epoch): void {
    const { electionState, context } = this;
    electionState.enter('following', leader);
    // The leader's earlier report does not apply to this epoch.
    electionState.peerStates.delete(leader);
    electionState.idleSinceMs = context.clock.monotonicMs();
    electionState.promise(epoch).then(
      () => {
        if (!electionState.follows(leader, epoch)) return;
        const { completeFrom } = electionState.lineage;
        context.send(leader, { t: 'promise', epoch, head: context.state.head, completeFrom });
      },
      (error: unknown) => electionState.fail(error),
    );
  }

  private conclude(candidacy: Candidacy): void {
    if (this.candidacy !== candidacy) return;
    const { electionState, context } = this;
    this.cancel();
    if (!candidacy.ready) {
      electionState.becomeIdle('the disk is slow');
      return;
    }
    const patient = this.stubborn < STUBBORN_RETRIES;
    const mayLead = (peer: string) => !context.isWitness(peer);
    const outcome = candidacy.outcome(this.participants(), context.state.head, patient, mayLead);
    this.stubborn = outcome.type === 'refused' && outcome.why === 'stubborn' ? this.stubborn + 1 : 0;
    switch (outcome.type) {
      case 'refused':
        electionState.becomeIdle('others object', this.waitAfterRefusal(outcome.why));
        return;
      case 'yield':
        context.send(outcome.to, { t: 'stand', epoch: candidacy.epoch });
        electionState.becomeIdle('another log is longer', context.options.gatherMs);
        return;
      case 'lead':
        if (electionState.hold.permits([context.self, ...outcome.heads.keys()])) {
          this.lead(candidacy.epoch, outcome.heads, candidacy.component !== null);
        } else {
          electionState.hold.noteHeld();
          electionState.becomeIdle('too few peers answered', this.waitAfterRefusal('overtaken'));
        }
    }
  }

  /** Milliseconds. Not all at once again: the others may be trying as well. */
  private waitAfterRefusal(why: 'led' | 'overtaken' | 'stubborn'): number {
    const { random, options } = this.context;
    const jitter = random.int(options.successionMs);
    switch (why) {
      case 'led':
        return options.inviteMs / 4;
      case 'overtaken':
        return jitter;
      case 'stubborn':
        return STUBBORN_MS + jitter / 4;
    }
  }
}
