/** The quality-of-service class of a pod (`core/v1/helper/qos`). */
import { hasPodLevelResources } from '../skein/node-features.js';
import type { DeepReadonly } from '../object.js';
import { parseQuantity } from '../quantity.js';
import type { Container, PodSpec } from '../types/core-v1.js';

export type QosClass = 'Guaranteed' | 'Burstable' | 'BestEffort';

const COUNTED = ['cpu', 'memory'] as const;

/**
 * Guaranteed: every container limits CPU and memory and requests the same. BestEffort: no container has requests or
 * limits.
 */
export function qosClassOf(spec: DeepReadonly<PodSpec> | undefined): QosClass {
  // Pod-level resources alone decide, where there are any.
  const containers: DeepReadonly<Pick<Container, 'resources'>>[] =
    spec?.resources && hasPodLevelResources(spec)
      ? [{ resources: spec.resources }]
      : [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])];
  let anything = false;
  let guaranteed = containers.length > 0;
  for (const { resources } of containers) {
    for (const name of COUNTED) {
      const limit = parseQuantity(resources?.limits?.[name] ?? '0');
      const stated = resources?.requests?.[name];
      const request = stated === undefined ? limit : parseQuantity(stated);
      if (!limit.isZero || !request.isZero) anything = true;
      if (limit.isZero || !request.equals(limit)) guaranteed = false;
    }
  }
  if (!anything) return 'BestEffort';
  return guaranteed ? 'Guaranteed' : 'Burstable';
}
