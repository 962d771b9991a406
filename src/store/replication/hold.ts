/**
 * Decides when a group without a quorum may go on alone. Until then it elects no sequencer and its requests wait, so a
 * short fault leaves one history and nothing to merge. A group that has gone on alone does not wait again before it has
 * had a quorum. `hold-state.ts` has the states; this class gives them their events, and saves `leaving`.
 */
import { keyString } from '../object-store.js';
import type { ReplicaContext } from './context.js';
import { isWaitOver, nextHoldState, type HoldEvent, type HoldState } from './hold-state.js';
import { REGISTRY_KEY, registryOf, type PeerRegistry } from './peer-registry.js';
import { holdsMajority, isQuorum } from './quorum.js';
import { revokedPeerKey } from './revoked-peer.js';
import type { View } from './view.js';

/** A tick that is this late shows that this peer was paused, in milliseconds. */
const PAUSE_MS = 1_000;

export class Hold {
  private state: HoldState = { name: 'quorate' };
  /** When this peer last had to wait for others; monotonic milliseconds. */
  heldMs = -Infinity;

  constructor(
    private readonly context: ReplicaContext,
    private readonly onDiskFailure: (error: unknown) => void,
  ) {}

  start(): void {
    const { leaving, peers } = this.context.storage.current;
    if (leaving && !this.context.options.cancelsLeaving) {
      this.context.log.warn(
        'this peer was being demoted: it serves requests only with a majority, or with --safe-mode',
      );
      this.apply('removal-expected');
    } else this.apply(isQuorum(this.registry, peers) ? 'no-view' : 'minority');
  }

  /** Resolves when the state `leaving` is on disk. */
  expectRemoval(): Promise<void> {
    this.apply('removal-expected');
    return this.context.storage.setLeaving(true);
  }

  /** Must be called with every tick and every change of the view. */
  observe(view: View | undefined, registry = this.registry): void {
    const { storage } = this.context;
    const event = this.eventOf(view, registry);
    this.apply(event);
    if (event === 'leads-too-few') this.noteHeld();
    if (storage.current.leaving && this.state.name !== 'leaving') storage.setLeaving(false).catch(this.onDiskFailure);
  }

  /** Records that requests are waiting for more peers, which extends their deadlines. */
  noteHeld(): void {
    this.heldMs = this.context.clock.monotonicMs();
  }

  /** Whether these peers may serve requests without the others. */
  permits(group: readonly string[], registry = this.registry): boolean {
    const { context, state } = this;
    if (!registry) return true;
    // The other half can commit the removal of the tie-breaker.
    if (state.name === 'leaving') return holdsMajority(registry, group) || this.isBeingRemoved;
    return (
      isQuorum(registry, group) ||
      isWaitOver(state, context.clock.monotonicMs(), context.options.holdMs) ||
      registry.peers.every(({ id }) => group.includes(id) || context.isStopped(id)) ||
      this.isBeingRemoved
    );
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

  private eventOf(view: View | undefined, registry: PeerRegistry | undefined): HoldEvent {
    if (!view) return 'no-view';
    if (holdsMajority(registry, view.voters)) return 'majority';
    if (isQuorum(registry, view.voters)) return 'half';
    if (!view.strict) return 'minority';
    return view.epoch.leader === this.context.self ? 'leads-too-few' : 'follows-too-few';
  }

  private apply(event: HoldEvent): void {
    const { clock, options } = this.context;
    this.state = nextHoldState(this.state, event, clock.monotonicMs(), options.restMs + PAUSE_MS);
  }
}
