/**
 * This peer's reasons to doubt that a machine which it does not hear is lost (ADR 66). Every peer keeps count by its
 * own monotonic clock, so that the one that takes over the controllers knows what came before.
 */
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import { NO_DELAYS, type Delays } from '../control/controllers/nodelifecycle/eviction-limits.js';
import type { MachineWatch } from '../p2p/machine-watch.js';
import type { MembershipView } from '../p2p/membership-view.js';
import type { PeerRegistry } from '../store/replication/peer-registry.js';
import { holdsMajority } from '../store/replication/quorum.js';

const SAMPLE_MS = 500;
/** The machines of a healed partition return one by one. This is longer than the longest pause between two probes. */
const REJOIN_MS = 12_000;
const FLAP_WINDOW_MS = 5 * 60_000;
/** The delay after as many returns within the window. Two may be a reboot and an update. */
const FLAP_DELAYS_MS = [0, 0, 0, 15_000, 30_000, 60_000];

/** Whether the peers that are not dead are a majority of the registered ones. */
export function hearsMajority(membership: MembershipView, registry: PeerRegistry | undefined): boolean {
  const heard = membership.members().flatMap(({ id, liveness }) => (liveness === 'dead' ? [] : [id]));
  return holdsMajority(registry, heard);
}

interface Deps {
  readonly clock: Clock;
  readonly watch: Pick<MachineWatch, 'traceOf' | 'onChange'>;
  /** Whether the peers that this one hears are a majority. The store's view says so later. */
  readonly hearsMajority: () => boolean;
  readonly hasLink: () => boolean;
}

export class EvictionDelays implements Service {
  readonly name = 'eviction-delays';
  private lastMinorityMs = -Infinity;
  private lastLinkDownMs = -Infinity;
  /** The machines that do not answer, and since when. */
  private readonly down = new Map<string, number>();
  /** When each machine came back, newest last. */
  private readonly returns = new Map<string, readonly number[]>();
  private cancels: Cancel[] = [];

  /** @param minorityMs how long a minority waits. No other delay is longer, so 0 turns all of them off. */
  constructor(
    private readonly deps: Deps,
    private readonly minorityMs: number,
  ) {}

  start(): Promise<void> {
    const { clock, watch } = this.deps;
    this.cancels = [
      clock.interval(SAMPLE_MS, () => {
        this.noteOwnSide();
        this.noteReturns();
      }),
      watch.onChange((name) => {
        if (watch.traceOf(name)?.answers === false) this.down.set(name, clock.monotonicMs());
      }),
    ];
    return Promise.resolve();
  }

  stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    return Promise.resolve();
  }

  of(node: string): Delays {
    const { clock, watch } = this.deps;
    const trace = watch.traceOf(node);
    if (!trace) return NO_DELAYS;
    const isMinority = this.noteOwnSide();
    const nowMs = clock.monotonicMs();
    const leftMs = nowMs - trace.forMs;
    // What ended before the machine left says nothing about its absence.
    const after = (sinceMs: number, delayMs: number) =>
      sinceMs < leftMs ? 0 : Math.max(0, sinceMs + Math.min(delayMs, this.minorityMs) - nowMs);
    return {
      ownFaultMs: isMinority ? after(this.lastLinkDownMs, this.minorityMs) : after(this.lastMinorityMs, REJOIN_MS),
      minorityMs: isMinority ? after(leftMs, this.minorityMs) : 0,
      flappingMs: after(leftMs, FLAP_DELAYS_MS[this.returns.get(node)?.length ?? 0] ?? 0),
    };
  }

  /** Returns whether this peer is in a minority. */
  private noteOwnSide(): boolean {
    const { clock, hearsMajority, hasLink } = this.deps;
    if (hearsMajority()) return false;
    this.lastMinorityMs = clock.monotonicMs();
    if (!hasLink()) this.lastLinkDownMs = this.lastMinorityMs;
    return true;
  }

  private noteReturns(): void {
    const nowMs = this.deps.clock.monotonicMs();
    for (const [name, sinceMs] of this.down) {
      if (this.deps.watch.traceOf(name)?.answers === false) continue;
      this.down.delete(name);
      // To a peer that is itself cut off again and again, all the others seem to flap.
      if (this.lastMinorityMs >= sinceMs - SAMPLE_MS) continue;
      this.returns.set(name, [...(this.returns.get(name) ?? []), nowMs].slice(1 - FLAP_DELAYS_MS.length));
    }
    for (const [name, times] of this.returns) {
      const recent = times.filter((atMs) => nowMs - atMs < FLAP_WINDOW_MS);
      if (recent.length > 0) this.returns.set(name, recent);
      else this.returns.delete(name);
    }
  }
}
