/** How fast the agent handles a pod's output. That work is not in the pod's cgroup, so its CPU limit sets the pace. */
import { podLimits } from '../../api/quota/pod-resources.js';
import type { Pod } from '../../api/types/core-v1.js';

const MIB = 2 ** 20;

/** Bytes a second, by the size of the runtime's log file. */
export const OUTPUT_RATES = { least: MIB, perCore: 8 * MIB, pod: 8 * MIB, node: 16 * MIB } as const;
/** The bytes that are handled at full speed after a quiet time. */
export const OUTPUT_BURST = 16 * MIB;
/** What a line takes in the runtime's file beside its text. */
export const LINE_OVERHEAD = 70;

export function outputRate(pod: Pod | undefined): number {
  const cores = podLimits(pod?.spec).get('cpu')?.value || Infinity;
  return Math.max(OUTPUT_RATES.least, Math.min(OUTPUT_RATES.pod, cores * OUTPUT_RATES.perCore));
}
