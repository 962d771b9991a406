/**
 * Keeps pods from taking the machine's last memory. Without any, the agent and the runtime wait for the kernel at every
 * allocation, and can neither renew a Lease nor evict the pod.
 *
 * The cgroup of all pods is limited to what they hold plus what is available, less half of the eviction threshold. Pods
 * therefore reach that ceiling only when one of them is due for eviction. A limit that somebody else has set stays.
 */
import { writeFile } from 'node:fs/promises';
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import { asCeiling, CEILING_STEP, isCeiling, type Cgroups, type PodsMemory } from './cgroups.js';
import { readMemory } from './machine-readings.js';
import { limitOf, type Reading, type Threshold } from './thresholds.js';

const INTERVAL_MS = 2_000;

/** The new limit of all pods in bytes, or undefined if it stays. */
export function planCeiling(
  { held, limit }: Pick<PodsMemory, 'held' | 'limit'>,
  { available, capacity }: Reading,
  thresholdBytes: number,
): number | undefined {
  if (limit !== Infinity && !isCeiling(limit)) return undefined;
  // A program outside the pods may take most of the memory for a while, and the agent may die meanwhile.
  const wanted = asCeiling(Math.max(capacity / 2, held + available - thresholdBytes / 2));
  // On a machine that is short already, a lower limit would have the kernel kill a process at once.
  if (wanted < limit && available < thresholdBytes) return undefined;
  return Math.abs(wanted - limit) > CEILING_STEP ? wanted : undefined;
}

export class MemoryCeiling implements Service {
  readonly name = 'kubelet/memory-ceiling';
  private cancel: Cancel | undefined;
  private adjusting: Promise<void> | undefined;
  private lastFailure: string | undefined;

  /** Without a threshold there is no ceiling. */
  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger; readonly cgroups: Cgroups },
    private readonly threshold: Threshold | undefined,
  ) {}

  start(): Promise<void> {
    if (this.threshold) this.cancel = this.deps.clock.interval(INTERVAL_MS, () => void this.adjust());
    return Promise.resolve();
  }

  /** Lifts the ceiling, because nothing would raise it when memory becomes free. */
  async stop(): Promise<void> {
    this.cancel?.();
    await this.adjusting;
    await this.set(({ limit }) => (isCeiling(limit) ? Infinity : undefined));
  }

  /** Never rejects. */
  adjust(): Promise<void> {
    const plan = (pods: PodsMemory) => {
      const room = readMemory(this.deps.cgroups)['memory.available'];
      return room && this.threshold && planCeiling(pods, room, limitOf(this.threshold, room.capacity));
    };
    return (this.adjusting ??= this.set(plan).finally(() => (this.adjusting = undefined)));
  }

  private async set(plan: (pods: PodsMemory) => number | undefined): Promise<void> {
    for (const pods of this.deps.cgroups.podsMemory()) {
      const limit = plan(pods);
      if (limit === undefined) continue;
      const none = pods.file.endsWith('.max') ? 'max' : '-1';
      // The kernel reclaims the pods' file cache during this write.
      await writeFile(pods.file, limit === Infinity ? none : String(limit)).catch((error: unknown) => {
        const text = errorText(error);
        if (text !== this.lastFailure) this.deps.log.warn('failed to limit the memory of pods', { error: text });
        this.lastFailure = text;
      });
    }
  }
}
