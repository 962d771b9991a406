/**
 * Decides which frames at the end of this peer's log were certainly never acknowledged. They are discarded as in Raft,
 * because their requests are retried and a merge would execute them twice. All other frames are merged.
 *
 * A frame is discarded if only a quorum could have committed it ({@link View.strict}), and a sequencer that has
 * everything that a quorum committed ({@link View.completeFrom}) lacks it. This knowledge is kept in memory only, so
 * frames from before a restart are merged.
 */
import { compareEpochs, comparePositions, sameEpoch, samePosition, type Epoch, type Position } from '../log-entry.js';
import type { Revision } from '../object-store.js';
import { REGISTRY_KEY, registryOf } from './peer-registry.js';
import { isQuorum } from './quorum.js';
import type { ReplicaState } from './replica-state.js';
import type { View } from './view.js';

export class Lineage {
  /** Frames up to here may have been acknowledged without a quorum. */
  private keptUpTo: Revision = 0;
  private known: { readonly head: Position; readonly completeFrom: Epoch | undefined } | undefined;

  constructor(private readonly state: ReplicaState) {}

  /** Records that the log came to its present end under that view, or under an unknown one. */
  note(view: View | undefined): void {
    const { head } = this.state;
    if (!view?.strict) this.keptUpTo = head.revision;
    this.known = { head, completeFrom: view?.completeFrom };
  }

  /** {@link View.completeFrom} of this peer's log, while it is in no view. */
  get completeFrom(): Epoch {
    const { head } = this.state;
    const from = this.known && samePosition(this.known.head, head) ? this.known.completeFrom : undefined;
    return from && compareEpochs(from, head.epoch) < 0 ? from : head.epoch;
  }

  /** {@link View.completeFrom} of a term that this peer begins with the promises of peers whose logs end at `heads`. */
  completeFromFor(epoch: Epoch, heads: ReadonlyMap<string, Position>): Epoch {
    const { head, table } = this.state;
    // An empty peer may have lost what it acknowledged.
    const covered = [...heads].filter(([, other]) => other.revision > 0 && comparePositions(other, head) <= 0);
    const electors = [epoch.leader, ...covered.map(([peer]) => peer)];
    return isQuorum(registryOf(table.record(REGISTRY_KEY)), electors) ? this.completeFrom : epoch;
  }

  /** @param ends where the terms end in the log of that view's sequencer. Returns whether anything was discarded. */
  discardTail({ completeFrom, epoch }: View, ends: readonly Position[]): boolean {
    if (!completeFrom) return false;
    const { state } = this;
    const isVoid = (position: Position) =>
      position.revision > this.keptUpTo &&
      compareEpochs(position.epoch, completeFrom) >= 0 &&
      compareEpochs(position.epoch, epoch) < 0 &&
      !ends.some((end) => sameEpoch(end.epoch, position.epoch) && end.revision >= position.revision);
    const head = state.log.since(state.applied.revision).findLast(({ end }) => !isVoid(end))?.end ?? state.applied;
    if (samePosition(head, state.head)) return false;
    this.known = { head, completeFrom: this.completeFrom };
    state.truncate(head);
    return true;
  }
}
