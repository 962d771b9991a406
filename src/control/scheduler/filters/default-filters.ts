import type { Filter } from './filter.js';
import { nodeAffinity } from './node-affinity.js';
import { nodeFeatures } from './node-features.js';
import { nodeName } from './node-name.js';
import { nodePorts } from './node-ports.js';
import { nodeResources } from './node-resources.js';
import { podAffinity } from './pod-affinity.js';
import { taintToleration } from './taint-toleration.js';
import { topologySpread } from './topology-spread.js';
import { unschedulable } from './unschedulable.js';

/** The filters in upstream's order: the first that rejects a node gives the reason. */
export const DEFAULT_FILTERS: readonly Filter[] = [
  unschedulable,
  nodeName,
  taintToleration,
  nodeAffinity,
  nodeFeatures,
  nodePorts,
  nodeResources,
  topologySpread,
  podAffinity,
];

/** Adds the filters that need to see volumes, in upstream's position: before topology spreading. */
export function filtersWith(...volumes: readonly Filter[]): readonly Filter[] {
  const at = DEFAULT_FILTERS.indexOf(topologySpread);
  return [...DEFAULT_FILTERS.slice(0, at), ...volumes, ...DEFAULT_FILTERS.slice(at)];
}
