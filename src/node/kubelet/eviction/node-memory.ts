/** The memory of this machine, as a feature sees it that starts and stops pods by itself. All amounts are bytes. */
import type { Pod } from '../../../api/types/core-v1.js';
import type { Container } from '../../runtime/runtime.js';
import type { Cgroups } from './cgroups.js';
import { sum } from './kernel-files.js';
import { readMemory } from './machine-readings.js';
import type { MeteredPod } from './pod-meter.js';
import { limitOf, type Threshold } from './thresholds.js';

export interface MemoryHolder {
  readonly pod: Pod;
  readonly heldBytes: number;
}

export interface NodeMemory {
  /** What pods may take before one is evicted; `Infinity` if that is unknown. */
  free(): number;
  /** Without caches; 0 for a container that has no memory cgroup. */
  heldBy(containers: readonly Container[]): number;
  largest(): MemoryHolder | undefined;
  /** Is asked before a pod is evicted for memory. True says that memory is about to be freed in another way. */
  relieve?: (() => boolean) | undefined;
}

export function nodeMemory(
  cgroups: Cgroups,
  pods: () => readonly MeteredPod[],
  threshold: Threshold | undefined,
): NodeMemory {
  const heldBy = (containers: readonly Container[]) => sum(containers.map((one) => cgroups.memory(one) || 0));
  return {
    heldBy,
    free() {
      const room = readMemory(cgroups)['memory.available'];
      return room ? room.available - (threshold ? limitOf(threshold, room.capacity) : 0) : Infinity;
    },
    largest: () =>
      pods()
        .map(({ pod, containers }) => ({ pod, heldBytes: heldBy(containers) }))
        .filter(({ heldBytes }) => heldBytes > 0)
        .toSorted((a, b) => b.heldBytes - a.heldBytes)[0],
  };
}
