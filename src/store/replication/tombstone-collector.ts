/**
 * Moves the watermark during one term. A tombstone is collected when every registered peer has it on disk. While a peer
 * is away, only those are collected that are past their retention and also exceed their share of memory.
 */
import type { Revision } from '../object-store.js';
import type { Stamp } from '../stamp.js';
import type { LogWriter } from './log-writer.js';
import type { PeerRegistry } from './peer-registry.js';
import { reachedBy } from './quorum.js';
import type { ReplicaState } from './replica-state.js';
import type { View } from './view.js';
import { collectedOf, watermark, WATERMARK_KEY, WATERMARK_OBJECT, type Checkpoint } from './watermark.js';

export class TombstoneCollector {
  /** The next checkpoint. It is written when all peers of that view have the log up to `revision`. */
  private proposed: { readonly upTo: Stamp; readonly revision: Revision; readonly view: View } | undefined;

  constructor(
    private readonly state: ReplicaState,
    private readonly writer: LogWriter,
    private readonly persistedBy: (peer: string) => Revision,
  ) {}

  tick(view: View, registry: PeerRegistry | undefined): void {
    const { state, writer } = this;
    if (!registry || writer.isPending(WATERMARK_KEY)) return;
    const peers = view.voters;
    const isComplete = peers.length === view.members.length && registry.peers.every(({ id }) => peers.includes(id));
    if (this.proposed?.view !== view) {
      const upTo = isComplete ? state.nextWatermark(false) : undefined;
      this.proposed = upTo && { upTo, revision: state.applied.revision, view };
    }
    const { proposed } = this;
    if (proposed && reachedBy({ peers, needed: peers.length }, this.persistedBy) >= proposed.revision) {
      this.write(proposed.upTo, { upTo: proposed.upTo, peers });
      return;
    }
    const forced = state.nextWatermark(true);
    if (forced) this.write(forced, collectedOf(writer.get(WATERMARK_KEY)).checkpoint);
  }

  private write(upTo: Stamp, checkpoint: Checkpoint | undefined): void {
    this.proposed = undefined;
    this.writer.put(WATERMARK_OBJECT, watermark(upTo, checkpoint));
    this.writer.flush();
  }
}
