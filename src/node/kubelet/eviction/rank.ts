/** Which pods a node under pressure evicts first, and with which message: upstream's order and wording. */
import type { Stored } from '../../../api/object.js';
import { Quantity } from '../../../api/quantity.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { sum } from './kernel-files.js';
import { limitOf, resourceOf, type Reading, type Threshold } from './thresholds.js';
import { bytesOf, diskOf, podDisk, podMemory, requested, type PodUse } from './usage.js';

export interface Candidate {
  readonly pod: Stored<Pod>;
  /** Undefined when it could not be measured. */
  readonly use: PodUse | undefined;
}

/** Pods of this priority and above keep the cluster alive. */
const SYSTEM_CRITICAL = 2_000_000_000;

export function isCritical({ metadata, spec }: Pod): boolean {
  const source = metadata.annotations?.['kubernetes.io/config.source'];
  const mirror = metadata.annotations?.['kubernetes.io/config.mirror'] !== undefined;
  return mirror || (source !== undefined && source !== 'api') || (spec?.priority ?? 0) >= SYSTEM_CRITICAL;
}

/** What a pod uses of the threshold's resource; 0 if that is unknown. */
export function amountOf({ use }: Candidate, { signal }: Threshold): number {
  if (!use) return 0;
  return use.count ?? (resourceOf(signal) === 'memory' ? podMemory(use) : podDisk(use));
}

/** A pod that uses less than this share of what the largest uses is not the cause, whatever its priority. */
const LEAST_SHARE = 0.1;

/** Pods that together use less than this cannot relieve the machine. Any memory that is freed helps. */
export function leastRelief(threshold: Threshold, { capacity }: Reading): number {
  const resource = resourceOf(threshold.signal);
  if (resource === 'memory') return 1;
  return resource === 'pids' ? capacity / 10 : Math.min(limitOf(threshold, capacity) / 2, capacity / 10);
}

/** The pods whose eviction would free enough to matter. */
export function culprits(candidates: readonly Candidate[], threshold: Threshold, reading: Reading): Candidate[] {
  const amounts = candidates.map((one) => amountOf(one, threshold));
  if (sum(amounts) < leastRelief(threshold, reading)) return [];
  const least = LEAST_SHARE * Math.max(...amounts);
  return candidates.filter((one) => amountOf(one, threshold) >= least);
}

/** Sorts in eviction order: pods whose usage exceeds their request, then by lower priority, then by larger excess. */
export function ranked(candidates: readonly Candidate[], threshold: Threshold): Candidate[] {
  const resource = resourceOf(threshold.signal);
  const isRequested = resource === 'memory' || resource === 'ephemeral-storage';
  const excess = (one: Candidate) => amountOf(one, threshold) - (isRequested ? requested(one.pod, resource) : 0);
  const priority = ({ pod }: Candidate) => pod.spec?.priority ?? 0;
  // Processes and inodes cannot be requested: only the priority counts, then the usage.
  const exceeds = (one: Candidate) => Number(isRequested && excess(one) > 0);
  return candidates.toSorted(
    (a, b) => exceeds(b) - exceeds(a) || priority(a) - priority(b) || compare(excess(b), excess(a)),
  );
}

const compare = (a: number, b: number) => (a === b ? 0 : a < b ? -1 : 1);

/** Why this pod is evicted, as `kubectl describe pod` shows it. */
export function evictionMessage({ pod, use }: Candidate, threshold: Threshold, reading: Reading): string {
  const resource = resourceOf(threshold.signal);
  const limit = Math.floor(limitOf(threshold, reading.capacity));
  let text =
    `The node was low on resource: ${resource}. ` +
    `Threshold quantity: ${binary(limit)}, available: ${binary(reading.available)}. `;
  if (!use || (resource !== 'memory' && resource !== 'ephemeral-storage')) return text;
  for (const { name, resources } of pod.spec?.containers ?? []) {
    const container = use.containers.get(name);
    if (!container) continue;
    const used = resource === 'memory' ? container.memoryBytes : diskOf(container);
    const request = resources?.requests?.[resource] ?? '0';
    if (used <= bytesOf(request) || used === Infinity) continue;
    text += `Container ${name} was using ${binary(used)}, request is ${request}, has larger consumption of ${resource}. `;
  }
  return text;
}

const binary = (value: number) => Quantity.of(Math.max(0, Math.round(value)), 'BinarySI').toString();
