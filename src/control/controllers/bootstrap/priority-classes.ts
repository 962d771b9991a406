/**
 * The priority classes of what the cluster itself needs, as upstream's `scheduling/bootstrap-system-priority-classes`
 * makes them.
 */
import type { ResourceRef } from '../../../api/resource.js';
import type { PriorityClass } from '../../../api/types/scheduling-v1.js';

export const PRIORITYCLASSES: ResourceRef<PriorityClass> = Object.freeze({
  group: 'scheduling.k8s.io',
  version: 'v1',
  resource: 'priorityclasses',
  kind: 'PriorityClass',
  namespaced: false,
});

const systemClass = (name: string, value: number, description: string): PriorityClass => ({
  apiVersion: 'scheduling.k8s.io/v1',
  kind: 'PriorityClass',
  metadata: { name },
  value,
  description,
});

export const SYSTEM_PRIORITY_CLASSES: readonly PriorityClass[] = [
  systemClass(
    'system-node-critical',
    2_000_001_000,
    'Used for system critical pods that must not be moved from their current node.',
  ),
  systemClass(
    'system-cluster-critical',
    2_000_000_000,
    'Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.',
  ),
];
