/**
 * Acts as the sequencer among other peers: begins and ends the term, admits outside peers, and resynchronizes diverged
 * ones.
 */
import { compareEpochs, sameEpoch, type Epoch, type Position } from '../log-entry.js';
import type { ElectionState } from './election-state.js';
import type { ReplicaContext } from './context.js';
import { Handover } from './handover.js';
import type { Message, SyncMessage } from './messages.js';
import { LeaderTerm, type LeaderTermEvents } from './leader-term.js';
import { isRevoked } from './revoked-peer.js';
import { SyncServer } from './sync-server.js';
import { canAcknowledgeWithout, holdsMajority } from './quorum.js';
import { compareComponents, componentOf, type Component, type PeerState } from './view.js';

export class Leader {
  private syncServer: SyncServer | undefined;
  /** When a peer was last asked to join. */
  private readonly invited = new Map<string, number>();
  private readonly handover: Handover;

  constructor(
    private readonly context: ReplicaContext,
    private readonly electionState: ElectionState,
    /** Asks all living peers for a new epoch. */
    private readonly stand: (component: Component) => void,
  ) {
    this.handover = new Handover(context, electionState);
    // Otherwise a peer whose responses take longer than the log is retained would be resynchronized endlessly.
    context.state.neededFrom = () =>
      Math.min(electionState.term?.neededFrom ?? Infinity, this.syncServer?.neededFrom ?? Infinity);
    context.state.onChanged = (key) => this.syncServer?.changed(key);
  }

  begin(epoch: Epoch, heads: ReadonlyMap<string, Position>, takesIn: boolean): void {
    const { electionState, context } = this;
    electionState.mode = 'leading';
    this.invited.clear();
    const isCurrent = () => electionState.term === term;
    const events: LeaderTermEvents = {
      onView: (view) => {
        if (isCurrent()) electionState.tookView(view);
      },
      onDiverged: (peer) => {
        if (isCurrent()) this.syncServer?.start(peer);
      },
      onSyncVoid: (peer) => this.syncServer?.forget(peer),
      onUnfollowed: (peer, promised, state) => {
        if (isCurrent()) this.onUnfollowed(peer, promised, state);
      },
    };
    // What the roles decided during a hold rests on the absence of peers that may be back.
    const renewRoles = takesIn || electionState.hasHeld;
    const term: LeaderTerm = new LeaderTerm(context, epoch, heads, electionState, events, renewRoles);
    electionState.term = term;
    const namesOf = (peers: readonly string[]) => peers.flatMap((peer) => context.nameOf(peer) ?? []);
    const server = new SyncServer(context, term, {
      homes: () => namesOf(term.view.voters),
      members: () => namesOf(term.view.members),
      isInDoubt: () => electionState.isMajorityInDoubt,
      majorityUntil: () => electionState.majorityUntil,
      heardElsewhere: new Set(),
    });
    this.syncServer = server;
    context.log.info('leads', {
      epoch: epoch.n,
      members: term.view.members.length,
      revision: context.state.head.revision,
    });
    term.start();
    for (const peer of heads.keys()) if (!term.view.voters.includes(peer)) server.start(peer);
    electionState.broadcastState();
  }

  /** See {@link Handover.leave}. */
  leave(): void {
    this.handover.leave();
  }

  /** Gives up the term, if there is one. */
  abdicate(): void {
    const { term } = this.electionState;
    if (!term) return;
    this.electionState.term = undefined;
    this.syncServer = undefined;
    this.electionState.lastRoles = term.view.roles;
    term.stop();
  }

  /** Level-triggered: drops dead members, and admits live outside peers, or their whole group if this one is larger. */
  tend(): void {
    const { context, electionState } = this;
    const { term } = electionState;
    if (!term) return;
    if (isRevoked(context.state.table, context.self)) {
      electionState.becomeIdle('this peer was removed from the cluster');
      return;
    }
    const alive = context.alive();
    const remaining = term.view.members.filter((peer) => alive.includes(peer));
    if (!electionState.hold.permits(remaining, term.registry)) {
      electionState.hold.noteHeld();
      electionState.becomeIdle('too few peers are left');
      return;
    }
    term.setAlive(this.withoutBlockers(term, alive));
    term.moveDeclinedRoles();
    for (const peer of alive) {
      if (term.view.members.includes(peer)) continue;
      const state = electionState.peerStates.get(peer);
      // A peer whose disk has just recovered would be dropped again until it has reported that.
      if (!state || (state.isDiskFull && state.size === 0)) continue;
      const isLed = state.size > 0 && alive.includes(state.leader) && state.leader !== context.self;
      if (!isLed) {
        this.invite(peer, term);
        continue;
      }
      const mine = componentOf(term.view);
      if (compareComponents(mine, state) > 0) {
        context.log.info('merging with another partition', { leader: state.leader, size: state.size });
        electionState.see(state.epoch);
        this.stand(mine);
        return;
      }
    }
    if (electionState.term === term) this.handover.consider(term);
  }

  /**
   * Members that have left for want of a disk count as away if every write would wait for them, and if the others have
   * a majority. That lets a witness stand in for the second of two peers.
   */
  private withoutBlockers({ view, registry }: LeaderTerm, alive: readonly string[]): readonly string[] {
    const { context, electionState } = this;
    const stuck = view.voters.filter((peer) => electionState.peerStates.get(peer)?.isDiskFull === true);
    if (stuck.length === 0) return alive;
    if (canAcknowledgeWithout(stuck, view.voters, (peer) => context.isWitness(peer), context.options.ack)) return alive;
    const others = alive.filter((peer) => !stuck.includes(peer));
    return holdsMajority(
      registry,
      view.voters.filter((peer) => others.includes(peer)),
    )
      ? others
      : alive;
  }

  /** False when the promise is none for this term. */
  onPromise(from: string, epoch: Epoch, head: Position): boolean {
    const { term } = this.electionState;
    if (!term || !sameEpoch(term.epoch, epoch)) return false;
    term.admit(from, head);
    return true;
  }

  /** An invited peer has promised a higher epoch but has no sequencer: only a new term can admit it. */
  onRefuse({ epoch, why, state }: Message & { t: 'refuse' }): void {
    const { term } = this.electionState;
    if (!term || !sameEpoch(term.epoch, epoch)) return;
    if (why === 'promised' && state.size === 0) this.stand(componentOf(term.view));
  }

  onAck(from: string, epoch: Epoch, position: Position): void {
    const { term } = this.electionState;
    if (!term || !sameEpoch(term.epoch, epoch)) return;
    if (this.syncServer?.finished(from, position)) term.joined(from, position);
    else term.onAck(from, position);
    if (this.electionState.term === term) this.handover.proceed(term);
  }

  onConfirmed(from: string, { epoch, round }: Message & { t: 'confirmed' }): void {
    const { term } = this.electionState;
    if (term && sameEpoch(term.epoch, epoch)) term.lease.onConfirmed(from, round);
  }

  onNack(from: string, { epoch, promised, state }: Message & { t: 'nack' }): void {
    const { term } = this.electionState;
    if (term && sameEpoch(term.epoch, epoch)) term.onNack(from, promised, state);
  }

  onSync(from: string, message: SyncMessage): void {
    this.syncServer?.onMessage(from, message);
  }

  /** Handles a member that follows another epoch. */
  private onUnfollowed(peer: string, promised: Epoch, state: PeerState): void {
    const { electionState } = this;
    const { term } = electionState;
    if (!term) return;
    electionState.onRefused(peer, promised, state);
    if (compareEpochs(promised, term.epoch) <= 0) {
      this.invite(peer, term);
      return;
    }
    const mine = componentOf(term.view);
    // The peer lost its sequencer and is alone: only a new term can admit it again.
    if (state.size === 0) this.stand(mine);
    // That group took this one's members while this peer was considered dead. It continued without this peer, which
    // therefore joins it.
    else if (compareComponents({ ...mine, size: mine.size - 1 }, state) <= 0) {
      electionState.becomeIdle('a higher epoch was seen', this.context.options.inviteMs);
    } else this.stand(mine);
  }

  private invite(peer: string, { epoch, view }: LeaderTerm): void {
    const now = this.context.clock.monotonicMs();
    if (now - (this.invited.get(peer) ?? Number.NEGATIVE_INFINITY) < this.context.options.gatherMs) return;
    this.invited.set(peer, now);
    this.electionState.prepare(peer, epoch, componentOf(view));
  }
}
