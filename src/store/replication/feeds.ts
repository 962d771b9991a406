/**
 * How the sequencer's log reaches its members: how far each of them is, and what it is sent next. A member whose log
 * has diverged is sent nothing until it is resynchronized.
 *
 * At most `window` frames are under way to a member. What is lost with a connection is noticed by silence (`probe`),
 * and begun again from the last position that is certain.
 */
import { samePosition, type Epoch, type Position } from '../log-entry.js';
import type { Revision } from '../object-store.js';
import type { ReplicaContext } from './context.js';
import type { View } from './view.js';

interface Progress {
  /** The position up to which the log is on the peer's disk; undefined while its log has diverged. */
  match: Position | undefined;
  /** Sent up to here. */
  sent: Position;
  /** Ends of the frames sent and not acknowledged, oldest first. */
  unacked: Revision[];
  /** Monotonic time of the last message that moved things on. */
  heardMs: number;
  /** The newest acknowledged revision of which the peer was notified. */
  told: Revision;
  /** The peer was sent something since tracking began, so it knows that its log matches the sequencer's. */
  greeted: boolean;
  /** The peer has also responded. */
  confirmed: boolean;
}

export interface FeedEvents {
  /** Called when a member's log has diverged and must be resynchronized. */
  onDiverged(peer: string): void;
  /** Called when a resynchronization in progress is obsolete: the peer left, rejoined, or its log matches. */
  onSyncVoid(peer: string): void;
  /** The log does not reach back any more to where a member is: it is on no line. */
  onOutrun(): void;
}

export class Feeds {
  private readonly members = new Map<string, Progress>();

  constructor(
    private readonly context: ReplicaContext,
    private readonly epoch: Epoch,
    private readonly view: () => View,
    private readonly events: FeedEvents,
  ) {}

  has(peer: string): boolean {
    return this.members.has(peer);
  }

  /** Returns the member's last certain position in this log; undefined while its log has diverged. */
  matchOf(peer: string): Position | undefined {
    return this.members.get(peer)?.match;
  }

  /** The lowest revision that a member with a matching log has reached. */
  get neededFrom(): Revision {
    return Math.min(...[...this.members.values()].map(({ match }) => match?.revision ?? Infinity));
  }

  /** Records where a member reports that its log ends, for the first time or again. */
  track(peer: string, head: Position, confirmed = false): void {
    const match = this.context.state.log.has(head) ? head : undefined;
    const heardMs = this.context.clock.monotonicMs();
    this.members.set(peer, { match, sent: head, unacked: [], heardMs, greeted: false, told: 0, confirmed });
    if (match) this.events.onSyncVoid(peer);
  }

  drop(peer: string): void {
    this.members.delete(peer);
    this.events.onSyncVoid(peer);
  }

  /** Records that a member with a matching log has everything up to `position` on disk. */
  onAck(peer: string, position: Position): void {
    const progress = this.members.get(peer);
    if (!progress?.match) return;
    if (position.revision > progress.match.revision) progress.match = position;
    progress.unacked = progress.unacked.filter((end) => end > position.revision);
    progress.heardMs = this.context.clock.monotonicMs();
    progress.confirmed = true;
  }

  /** Sends every member what it lacks, and requests a resynchronization for those that have diverged. */
  feedAll(): void {
    for (const peer of this.members.keys()) this.feed(peer);
  }

  /** Sends a member what it lacks, as far as the window allows. */
  feed(peer: string): void {
    const { state, options } = this.context;
    const progress = this.members.get(peer);
    if (!progress?.match) return;
    if (!state.log.has(progress.sent)) progress.sent = progress.match;
    if (!state.log.has(progress.sent)) {
      progress.match = undefined;
      this.events.onOutrun();
      return;
    }
    const room = options.window - progress.unacked.length;
    if (room <= 0) return;
    if (!progress.greeted && samePosition(progress.sent, state.head)) {
      progress.greeted = this.ask(peer, progress.sent);
      return;
    }
    for (const kept of state.log.after(progress.sent, room)) {
      const sent = this.context.send(peer, {
        t: 'append',
        epoch: this.epoch,
        previous: progress.sent,
        frame: kept.bytes,
        commit: state.applied.revision,
      });
      if (!sent) return;
      progress.told = state.applied.revision;
      progress.greeted = true;
      progress.sent = kept.end;
      progress.unacked.push(kept.end.revision);
    }
  }

  /** After a change of view, resynchronizes the members whose logs have diverged, and sends frames to the others. */
  review(): void {
    for (const [peer, progress] of this.members) {
      if (!progress.match) this.events.onDiverged(peer);
      else this.feed(peer);
    }
  }

  announce(): void {
    for (const peer of this.members.keys()) this.sendView(peer);
  }

  /** Sends the acknowledged revision to every member that did not learn it from a frame, or to one member only. */
  tell(revision: Revision, only?: string): void {
    for (const [peer, progress] of this.members) {
      if (progress.told >= revision || (only !== undefined && peer !== only)) continue;
      if (this.context.send(peer, { t: 'commit', epoch: this.epoch, revision })) progress.told = revision;
    }
  }

  get isSettled(): boolean {
    return [...this.members.values()].every((progress) => this.hasAll(progress));
  }

  private hasAll({ confirmed, match }: Progress): boolean {
    return confirmed && match?.revision === this.context.state.head.revision;
  }

  /**
   * Recovers from messages lost with a connection: probes members that were silent for too long; with `all`, even those
   * that are up to date.
   */
  probe(all: boolean): void {
    const now = this.context.clock.monotonicMs();
    const { head } = this.context.state;
    for (const [peer, progress] of this.members) {
      // A probe sends the whole window again, which would put a busy member further behind.
      const waitMs = this.context.options.probeMs + (this.context.busyMs?.(peer) ?? 0);
      if (now - progress.heardMs < waitMs || (!all && this.hasAll(progress))) continue;
      progress.heardMs = now;
      this.sendView(peer);
      if (!progress.match) {
        // The response shows whether the peer's log matches by now, in case that report was lost.
        this.ask(peer, head);
        this.events.onDiverged(peer);
      } else if (!progress.confirmed || progress.match.revision < head.revision) {
        // Probe from the last certain position: the response shows where the peer really is.
        progress.sent = progress.match;
        progress.unacked = [];
        progress.greeted = false;
        this.feed(peer);
      }
    }
  }

  /** Sends an append without a frame: the peer learns that its log matches, or responds that it does not. */
  private ask(peer: string, previous: Position): boolean {
    const commit = this.context.state.applied.revision;
    return this.context.send(peer, { t: 'append', epoch: this.epoch, previous, frame: null, commit });
  }

  private sendView(peer: string): void {
    this.context.send(peer, { t: 'view', view: this.view(), commit: this.context.state.applied.revision });
  }
}
