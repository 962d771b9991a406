/** Decides whether the node has the memory to wake a pod, from what the pods that may sleep hold and will need. */
import type { Clock } from '../../base/clock.js';
import type { NodeMemory } from '../../node/kubelet/eviction/node-memory.js';
import type { Entry } from './entry.js';
import { canGoBack, deafContainerOf } from './plan.js';

export interface Lack {
  /** The pod may wake if this is not positive. */
  readonly nowBytes: number;
  /** What is still lacking when the pods that stop now have stopped. */
  readonly laterBytes: number;
  /** Whether all that may sleep would free enough. If not, none is put to sleep in vain. */
  readonly canBeFreed: boolean;
}

/** For so long after it was ready, a pod counts as starting: its memory may still grow. */
const STARTING_MS = 30_000;
/** How long evictions wait for a pod that was sent back to sleep. */
const GOING_BACK_MS = 30_000;
/** Such a pod needs more than it had by then. */
const GROWTH = 1.25;

const isDown = ({ phase }: Entry) => phase === 'asleep' || phase === 'wanted';

export class Room {
  private goingBack: { readonly entry: Entry; readonly sinceMs: number } | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly memory: NodeMemory },
    private readonly entries: ReadonlyMap<string, Entry>,
  ) {}

  heldBy({ synced }: Entry): number {
    return this.deps.memory.heldBy(synced.observed.containers);
  }

  notePeak(entry: Entry): void {
    if (this.isStarting(entry)) entry.peakBytes = Math.max(entry.peakBytes, this.heldBy(entry));
  }

  lackFor(entry: Entry): Lack {
    // Nothing is known of the first, and the second has not stopped.
    if (entry.neededBytes === 0 || deafContainerOf(entry.synced))
      return { nowBytes: 0, laterBytes: 0, canBeFreed: true };
    let nowBytes = entry.neededBytes - this.heldBy(entry) - this.deps.memory.free();
    let stoppingBytes = 0;
    let awakeBytes = 0;
    for (const other of this.entries.values()) {
      if (other === entry) continue;
      const heldBytes = this.heldBy(other);
      const promisedBytes = this.isStarting(other) ? Math.max(0, other.neededBytes - heldBytes) : 0;
      nowBytes += promisedBytes;
      if (isDown(other)) stoppingBytes += heldBytes;
      else awakeBytes += heldBytes + promisedBytes;
    }
    const laterBytes = nowBytes - stoppingBytes;
    return { nowBytes, laterBytes, canBeFreed: laterBytes <= awakeBytes };
  }

  /** Whether the pod that {@link chooseToGoBack} has chosen is still stopping. */
  isBeingFreed(): boolean {
    if (!this.goingBack) return false;
    const { entry, sinceMs } = this.goingBack;
    return isDown(entry) && this.heldBy(entry) > 0 && this.deps.clock.monotonicMs() - sinceMs < GOING_BACK_MS;
  }

  /** Chooses the pod that woke last among those that are still starting, and raises its need. */
  chooseToGoBack(): Entry | undefined {
    const sinceMs = this.deps.clock.monotonicMs();
    const wokeAtMs = ({ phase, awakeAtMs }: Entry) => (phase === 'waking' ? sinceMs : awakeAtMs);
    const [entry] = [...this.entries.values()]
      .filter((one) => one.wakes > 0 && this.isStarting(one) && canGoBack(one.synced))
      .toSorted((a, b) => wokeAtMs(b) - wokeAtMs(a));
    if (!entry) return undefined;
    entry.neededBytes = Math.max(entry.neededBytes, Math.ceil(GROWTH * this.heldBy(entry)));
    this.goingBack = { entry, sinceMs };
    return entry;
  }

  private isStarting(entry: Entry): boolean {
    if (isDown(entry)) return false;
    return entry.phase === 'waking' || this.deps.clock.monotonicMs() - entry.awakeAtMs < STARTING_MS;
  }
}
