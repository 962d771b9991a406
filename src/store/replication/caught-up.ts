/**
 * Tracks which voters have caught up with this peer, and this peer with them. A peer votes as soon as its log is a
 * prefix of the sequencer's, although it may lack weeks of writes. A peer that recorded it as in sync then would later
 * treat those writes as deleted.
 */
import { sameEpoch, type Epoch, type Position } from '../log-entry.js';
import type { Revision } from '../object-store.js';

export class CaughtUp {
  private epoch: Epoch | undefined;
  /** By peer: the end of the longer of the two logs when both were first seen in this epoch. */
  private goals = new Map<string, Revision>();

  /** @param heads the end of each other voter's log, as it last reported it. */
  among(
    epoch: Epoch,
    own: Position,
    heads: readonly (readonly [peer: string, head: Position | undefined])[],
  ): string[] {
    const known = this.epoch && sameEpoch(this.epoch, epoch) ? this.goals : undefined;
    this.epoch = epoch;
    this.goals = new Map();
    const caughtUp: string[] = [];
    for (const [peer, head] of heads) {
      // Only revisions of one epoch belong to the same history.
      if (!head || !sameEpoch(head.epoch, epoch) || !sameEpoch(own.epoch, epoch)) continue;
      const goal = known?.get(peer) ?? Math.max(own.revision, head.revision);
      this.goals.set(peer, goal);
      if (Math.min(own.revision, head.revision) >= goal) caughtUp.push(peer);
    }
    return caughtUp;
  }
}
