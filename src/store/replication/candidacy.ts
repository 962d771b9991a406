/**
 * One attempt to become the sequencer: which peers were asked, their responses, and the outcome. Pure; the replica
 * sends, waits and acts.
 */
import type { Cancel } from '../../base/clock.js';
import { compareEpochs, comparePositions, type Epoch, type Position } from '../log-entry.js';
import type { Component } from './view.js';

export type RefusalReason = 'promised' | 'leader-alive' | 'larger';

export interface Refusal {
  readonly why: RefusalReason;
  /** The sequencer that the refusing peer follows; empty for none. */
  readonly leader: string;
}

export type Outcome =
  | { readonly type: 'lead'; readonly heads: ReadonlyMap<string, Position> }
  /** Somebody else is ahead: its log is fuller. */
  | { readonly type: 'yield'; readonly to: string }
  /**
   * Others object. `led`: they follow a living sequencer, which will take us in. `overtaken`: they promised a higher
   * epoch. `stubborn`: they follow one that only we know to be dead; it is worth asking again soon.
   */
  | { readonly type: 'refused'; readonly why: 'led' | 'overtaken' | 'stubborn' };

export class Candidacy {
  private readonly promises = new Map<string, Position>();
  private readonly completeFrom = new Map<string, Epoch | undefined>();
  private readonly refusals = new Map<string, Refusal>();
  /** The candidate's own promise is on disk. Until then, no peer may be asked and nothing may be concluded. */
  ready = false;

  constructor(
    readonly epoch: Epoch,
    /** The group that the candidate already leads, when it runs for election to absorb another. */
    readonly component: Component | null,
    readonly asked: readonly string[],
    /** Ends the wait for answers. */
    readonly cancel: Cancel,
  ) {}

  promised(peer: string, head: Position, completeFrom?: Epoch): void {
    this.completeFrom.set(peer, completeFrom);
    this.promises.set(peer, head);
  }

  refused(peer: string, refusal: Refusal): void {
    this.refusals.set(peer, refusal);
  }

  /** Nobody alive is left to answer. */
  isComplete(alive: readonly string[]): boolean {
    const answered = (peer: string) => this.promises.has(peer) || this.refusals.has(peer);
    return this.ready && this.asked.every((peer) => !alive.includes(peer) || answered(peer));
  }

  /**
   * Decides the outcome from the responses so far. With `patient`, peers that refuse are still given time. The
   * candidate never yields to a peer that cannot lead: what that peer's log has beyond the candidate's is merged.
   */
  outcome(alive: readonly string[], head: Position, patient: boolean, mayLead: (peer: string) => boolean): Outcome {
    const refusals = [...this.refusals].filter(([peer]) => alive.includes(peer)).map(([, refusal]) => refusal);
    if (refusals.some(({ why, leader }) => why !== 'promised' && alive.includes(leader))) {
      return { type: 'refused', why: 'led' };
    }
    if (refusals.some(({ why }) => why === 'promised')) return { type: 'refused', why: 'overtaken' };
    if (patient && refusals.length > 0) return { type: 'refused', why: 'stubborn' };
    const heads = [...this.promises].filter(([peer]) => alive.includes(peer));
    // A candidate that leads a group keeps its own log, and merges what others have beyond it, unless a quorum has
    // replaced it meanwhile.
    const givesWayTo = (peer: string) => {
      const from = this.completeFrom.get(peer);
      return !this.component || (from !== undefined && compareEpochs(from, head.epoch) <= 0);
    };
    const [fullest] = heads
      .filter(([peer, other]) => mayLead(peer) && givesWayTo(peer) && comparePositions(other, head) > 0)
      .toSorted(([, a], [, b]) => comparePositions(b, a));
    if (fullest) return { type: 'yield', to: fullest[0] };
    return { type: 'lead', heads: new Map(heads) };
  }
}
