/** How fast the agent handles a pod's output. That work is not in the pod's cgroup, so its CPU limit sets the pace. */
import { podLimits } from '../../api/quota/pod-resources.js';
import type { Pod } from '../../api/types/core-v1.js';

const MIB = 2 ** 20;

/** Bytes a second, by the size of the runtime's log file. One MiB a second costs about 3 % of a core. */
export const OUTPUT_RATES = { least: MIB, perCore: 4 * MIB, pod: 4 * MIB, node: 8 * MIB } as const;
/** The bytes that are handled at full speed after a quiet time. */
export const OUTPUT_BURST = 16 * MIB;
/** What a line takes in the runtime's file beside its text. */
export const LINE_OVERHEAD = 70;

export function outputRate(pod: Pod | undefined): number {
  const cores = (podLimits(pod?.spec).get('cpu')?.milliValue || Infinity) / 1000;
  return Math.max(OUTPUT_RATES.least, Math.min(OUTPUT_RATES.pod, cores * OUTPUT_RATES.perCore));
}
