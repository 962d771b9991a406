/**
 * Decides whether the records that a witness offers are merged. They cannot be verified, so they are taken only when
 * the witness may hold the sole copy of an acknowledged write: from this peer's start, or from when a full peer was
 * away or had to be resynchronized, until the witness has been in step together with all full peers.
 */
import { decodeRecord } from '../record.js';
import type { SyncMessage } from './messages.js';
import type { PeerRegistry } from './peer-registry.js';
import type { View } from './view.js';

const fullPeers = (registry: PeerRegistry | undefined) =>
  (registry?.peers ?? []).filter(({ witness }) => !witness).map(({ id }) => id);

export class WitnessOffers {
  /** Witnesses that hold nothing that the full peers lack. */
  private readonly redundant = new Set<string>();

  constructor(private readonly isWitness: (peer: string) => boolean) {}

  onView(view: View | undefined, registry: PeerRegistry | undefined): void {
    if (!view || !registry) return;
    const full = fullPeers(registry);
    if (!full.every((peer) => view.members.includes(peer))) this.redundant.clear();
    else if (full.every((peer) => view.voters.includes(peer))) {
      for (const peer of view.voters) if (this.isWitness(peer)) this.redundant.add(peer);
    }
  }

  /**
   * Returns the message as it should be processed; undefined when that cannot be determined yet, so that the session
   * restarts later.
   */
  screen(
    from: string,
    message: SyncMessage,
    view: View | undefined,
    registry: PeerRegistry | undefined,
  ): SyncMessage | undefined {
    if (!this.isWitness(from)) {
      if (message.t === 'sync-digest') this.redundant.clear();
      // The sequencer may have had to resynchronize this peer with a witness as its only follower.
      if (message.t === 'sync-start') this.redundant.clear();
      return message;
    }
    if (message.t !== 'sync-offer' || !this.redundant.has(from)) return message;
    const isEmpty = message.records.length + message.replies.length === 0;
    if (isEmpty) return message;
    if (!fullPeers(registry).every((peer) => view?.voters.includes(peer))) return undefined;
    const keys = message.records.map((bytes) => decodeRecord(bytes).key);
    return { ...message, records: [], replies: [], wants: [...message.wants, ...keys] };
  }
}
