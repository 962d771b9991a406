/** Hands each message from another peer to the part of the replica that it is for. */
import type { ReplicaContext } from './context.js';
import type { Election } from './election.js';
import type { ElectionState } from './election-state.js';
import type { Follower } from './follower.js';
import { ForwardedRequests } from './forwarded-requests.js';
import type { Leader } from './leader.js';
import { decodeMessage, type Message, type SyncMessage } from './messages.js';
import type { Requests } from './requests.js';

export interface ReplicaParts {
  readonly electionState: ElectionState;
  readonly election: Election;
  readonly following: Follower;
  readonly leading: Leader;
  readonly requests: Requests;
  /** Takes the replica's next step. */
  evaluate(): void;
  /** Returns what may be used of a message; see `witness-offers.ts`. */
  screen(from: string, message: SyncMessage): SyncMessage | undefined;
}

export class MessageRouter {
  private readonly forwarded: ForwardedRequests;

  constructor(
    private readonly context: ReplicaContext,
    private readonly parts: ReplicaParts,
  ) {
    this.forwarded = new ForwardedRequests(context, () => parts.electionState.term);
  }

  receive(from: string, bytes: Uint8Array): void {
    const message = decodeMessage(bytes, this.context.storage.formats);
    if (!message) {
      this.context.log.warn('dropped a message that could not be read', { from });
      return;
    }
    this.handle(from, message);
  }

  private handle(from: string, message: Message): void {
    const { electionState, election, following, leading, requests } = this.parts;
    switch (message.t) {
      case 'state':
        electionState.onState(from, message.state);
        this.parts.evaluate();
        return;
      case 'prepare':
        if (this.context.isDiskFull()) return;
        election.onPrepare(from, message);
        return;
      case 'promise':
        if (!leading.onPromise(from, message.epoch, message.head)) {
          election.onPromise(from, message);
        }
        return;
      case 'refuse':
        electionState.onRefused(from, message.promised, message.state);
        if (!election.onRefuse(from, message)) leading.onRefuse(message);
        return;
      case 'stand':
        if (this.context.isDiskFull()) return;
        election.onStand(from, message);
        return;
      case 'view':
        following.onView(from, message.view, message.commit);
        return;
      case 'append':
        following.onAppend(from, message);
        return;
      case 'ack':
        leading.onAck(from, message.epoch, message.position);
        return;
      case 'nack':
        leading.onNack(from, message);
        return;
      case 'commit':
        following.onCommit(from, message.epoch, message.revision);
        return;
      case 'confirm':
        following.onConfirm(from, message);
        return;
      case 'confirmed':
        leading.onConfirmed(from, message);
        return;
      case 'write':
        this.forwarded.onWrite(from, message);
        return;
      case 'reply':
        requests.onReply(from, message);
        return;
      case 'read':
        this.forwarded.onRead(from, message.n);
        return;
      case 'read-at':
        requests.onReadAt(from, message.n, message.revision);
        return;
      case 'sync-start':
      case 'sync-digest':
      case 'sync-narrow':
      case 'sync-leaves':
      case 'sync-differ':
      case 'sync-offer':
      case 'sync-more':
      case 'sync-install':
        this.onSync(from, message);
    }
  }

  /**
   * Dispatches a resynchronization message to the sequencer's or the follower's side; either may request more from the
   * other.
   */
  private onSync(from: string, sent: SyncMessage): void {
    const message = this.parts.screen(from, sent);
    if (!message) return;
    const { mode, following } = this.parts.electionState;
    if (mode === 'leading') this.parts.leading.onSync(from, message);
    else if (mode === 'following' && following === from) this.parts.following.onSync(from, message);
  }
}
