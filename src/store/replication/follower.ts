/**
 * Follows a sequencer: accepts its views and frames, reports how far they are on disk, and is resynchronized when its
 * log has diverged.
 */
import { samePosition, type Epoch, type Position } from '../log-entry.js';
import type { Revision } from '../object-store.js';
import type { ElectionState } from './election-state.js';
import type { ReplicaContext } from './context.js';
import type { Message, SyncMessage } from './messages.js';
import { readFrame } from './storage.js';
import { SyncClient } from './sync-client.js';
import type { View } from './view.js';
import { commonUntil } from './contact-notes.js';

export class Follower {
  private readonly syncClient: SyncClient;

  constructor(
    private readonly context: ReplicaContext,
    private readonly electionState: ElectionState,
  ) {
    const { self, storage } = context;
    this.syncClient = new SyncClient(
      context,
      () => electionState.formerVoters.flatMap((peer) => context.nameOf(peer) ?? []),
      () => {
        const voters = (electionState.followedView?.voters ?? []).filter((peer) => peer !== self);
        return commonUntil(storage.current.contacts ?? {}, voters);
      },
      (from, position) => this.onInstalled(from, position),
      (error) => electionState.fail(error),
    );
  }

  /** Discards the result of any resynchronization in progress. */
  cancelSync(): void {
    this.syncClient.cancel();
  }

  /** Gives a sequencer up that died, gave up itself, or never came. */
  checkLeader(): void {
    const { electionState, context } = this;
    const { following, followedView } = electionState;
    const waited = context.clock.monotonicMs() - electionState.idleSinceMs;
    const lost = !context.alive().includes(following);
    const state = electionState.peerStates.get(following);
    const gaveUp = followedView !== undefined && state !== undefined && state.leader !== following;
    if (lost || gaveUp) electionState.becomeIdle(lost ? 'the sequencer is gone' : 'the sequencer stepped down');
    else if (!followedView && waited > context.options.inviteMs + 3 * electionState.diskDelay.ms) {
      electionState.becomeIdle('the promised view did not come');
    }
  }

  onView(from: string, view: View, commit: Revision): void {
    const { electionState } = this;
    if (!electionState.follows(from, view.epoch)) {
      this.nack(from, view.epoch);
      return;
    }
    if (electionState.onLine) this.commit(commit);
    if (electionState.followedView && electionState.followedView.version >= view.version) return;
    electionState.followedView = view;
    electionState.tookView(view);
  }

  onAppend(from: string, { epoch, previous, frame: bytes, commit }: Message & { t: 'append' }): void {
    const { context, electionState } = this;
    const { state } = context;
    if (!electionState.follows(from, epoch)) {
      this.nack(from, epoch);
      return;
    }
    if (!samePosition(previous, state.head)) {
      // A repetition of what is here already needs no second answer than where we are.
      if (state.log.has(previous) && electionState.onLine) this.acknowledge(from, epoch);
      else this.nack(from, epoch);
      return;
    }
    electionState.reachLine();
    if (!bytes) {
      this.commit(commit);
      this.acknowledge(from, epoch);
      return;
    }
    const frame = readFrame(bytes, context.storage.formats);
    if (!frame) {
      this.nack(from, epoch);
      return;
    }
    // A copy: the received buffer is larger than the frame, and the log keeps it.
    const saved = state.append(frame, new Uint8Array(bytes));
    const head = state.head;
    saved.then(
      () => context.send(from, { t: 'ack', epoch, position: head }),
      (error: unknown) => electionState.fail(error),
    );
    this.commit(commit);
  }

  onCommit(from: string, epoch: Epoch, revision: Revision): void {
    if (this.electionState.follows(from, epoch) && this.electionState.onLine) this.context.state.commitUpTo(revision);
  }

  onConfirm(from: string, { epoch, round }: Message & { t: 'confirm' }): void {
    if (!this.electionState.follows(from, epoch)) {
      this.nack(from, epoch);
      return;
    }
    this.electionState.grantLease();
    this.context.send(from, { t: 'confirmed', epoch, round });
  }

  onSync(from: string, message: SyncMessage): void {
    const { electionState } = this;
    const { followedView, onLine, lineage } = electionState;
    if (message.t === 'sync-start' && message.ends && followedView && electionState.follows(from, message.epoch)) {
      // If the rest of the log matches, the sequencer abandons the resynchronization, and watches here continue.
      if (!onLine && lineage.discardTail(followedView, message.ends)) this.nack(from, message.epoch);
    }
    this.syncClient.onMessage(from, message);
  }

  /** Commits no further than the end of the log. */
  private commit(revision: Revision): void {
    const { state } = this.context;
    state.commitUpTo(Math.min(revision, state.head.revision));
  }

  private nack(to: string, epoch: Epoch): void {
    const { promised } = this.electionState;
    this.context.send(to, { t: 'nack', epoch, promised, state: this.electionState.peerState() });
  }

  private acknowledge(to: string, epoch: Epoch): void {
    const position = this.context.state.head;
    // Everything in the log is already queued for the disk, so an empty write completes after it.
    this.context.storage.appendFrames([]).then(
      () => this.context.send(to, { t: 'ack', epoch, position }),
      (error: unknown) => this.electionState.fail(error),
    );
  }

  private onInstalled(from: string, position: Position): void {
    const { electionState } = this;
    if (electionState.mode !== 'following' || electionState.following !== from) return;
    electionState.reachLine();
    this.context.send(from, { t: 'ack', epoch: electionState.promised, position });
    electionState.broadcastState();
  }
}
