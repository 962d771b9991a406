/**
 * Decides when a group without a quorum may go on alone. Until then it elects no sequencer and its requests wait, so a
 * short fault leaves one history and nothing to merge. A group that has gone on alone does not wait again before it has
 * had a quorum.
 */
import { keyString } from '../object-store.js';
import type { ReplicaContext } from './context.js';
import { holdsMajority, REGISTRY_KEY, registryOf, type PeerRegistry } from './peer-registry.js';
import { isQuorum } from './quorum.js';
import { revokedPeerKey } from './revoked-peer.js';
import type { View } from './view.js';

/** A tick that is this late shows that this peer was paused, in milliseconds. */
const PAUSE_MS = 1_000;

export class Hold {
  private isAlone = false;
  /** Since when this peer has been running without a quorum; monotonic milliseconds. */
  private sinceMs: number | undefined;
  private awakeMs = -Infinity;
  /** When this peer last had to wait for others; monotonic milliseconds. */
  heldMs = -Infinity;
  /** This peer expects to be removed, after which no peer would accept what it has written alone. */
  isLeaving = false;

  constructor(private readonly context: ReplicaContext) {}

  start(): void {
    this.isAlone = !isQuorum(this.registry, this.context.storage.current.peers);
    this.observe(undefined);
  }

  /** Must be called with every tick and every change of the view. */
  observe(view: View | undefined, registry = this.registry): void {
    const nowMs = this.wake();
    const hasQuorum = view !== undefined && isQuorum(registry, view.voters);
    if (view) this.isAlone = !hasQuorum && !view.strict;
    // A follower leaves the counting to its sequencer.
    const isCounting = !view || (!hasQuorum && view.epoch.leader === this.context.self);
    this.sinceMs = isCounting ? (this.sinceMs ?? nowMs) : undefined;
  }

  /** Whether these peers may serve requests without the others. */
  permits(group: readonly string[], registry = this.registry): boolean {
    const { context } = this;
    const { holdMs } = context.options;
    // The other half can commit the removal of the tie-breaker.
    if (this.isLeaving && registry) return holdsMajority(registry, group) || this.isBeingRemoved;
    if (holdMs === 0 || this.isAlone || !registry || isQuorum(registry, group)) return true;
    if (registry.peers.every(({ id }) => group.includes(id) || context.isStopped(id))) return true;
    if (this.isBeingRemoved) return true;
    const nowMs = this.wake();
    if (nowMs - (this.sinceMs ?? nowMs) >= holdMs) return true;
    this.heldMs = nowMs;
    return false;
  }

  /** See {@link View.strict}. */
  isStrict(voters: readonly string[], registry: PeerRegistry | undefined): boolean {
    const { holdMs, ack } = this.context.options;
    return holdMs > 0 && ack !== 'one' && (isQuorum(registry, voters) || !this.permits(voters, registry));
  }

  /** The others hang up as they commit this peer's removal, so it has to commit that itself in order to end. */
  private get isBeingRemoved(): boolean {
    const { state, self } = this.context;
    const key = keyString(revokedPeerKey(self));
    const tail = state.log.since(state.applied.revision);
    return tail.some(({ frame }) => frame.entries.some((entry) => entry.op === 'put' && entry.key === key));
  }

  private get registry(): PeerRegistry | undefined {
    return registryOf(this.context.state.table.record(REGISTRY_KEY));
  }

  /** Returns the time. A peer that was paused has not looked for the others, so it starts counting again. */
  private wake(): number {
    const { clock, options } = this.context;
    const nowMs = clock.monotonicMs();
    if (this.sinceMs !== undefined && nowMs - this.awakeMs > options.restMs + PAUSE_MS) this.sinceMs = nowMs;
    return (this.awakeMs = nowMs);
  }
}
