/** Defaults of a pod's own `resources` (KEP-2837). Only pods get them, not templates. */
import { containersTotal } from '../quota/pod-resources.js';
import { hasPodLevelResources } from '../skein/node-features.js';
import type { PodSpec } from '../types/core-v1.js';

/** Runs after the containers' defaults. A pod with limits requests what its containers request, or else its limits. */
export function defaultPodResources(spec: PodSpec): void {
  const { resources } = spec;
  if (!resources || !hasPodLevelResources(spec)) return;
  for (const [name, amount] of containersTotal(spec, 'limits')) {
    if (!name.startsWith('hugepages-') || resources.requests?.[name] !== undefined) continue;
    (resources.limits ??= {})[name] ??= amount.toString();
  }
  const limits = Object.entries(resources.limits ?? {});
  if (limits.length === 0) return;
  const isShared = (name: string) => name === 'cpu' || name === 'memory';
  for (const [name, amount] of containersTotal(spec, 'requests')) {
    if (isShared(name)) (resources.requests ??= {})[name] ??= amount.toString();
  }
  for (const [name, limit] of limits) {
    if (isShared(name) || name.startsWith('hugepages-')) (resources.requests ??= {})[name] ??= limit;
  }
}
