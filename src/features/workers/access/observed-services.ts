/** A worker reads the logs and statistics of a service only for a container of its own that observes it. */
import { hasDockerSocket, mayObserve } from '../../../api/skein/compose-networks.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { ScopeSources } from './scope.js';

/** `target` is `SERVICE.NAMESPACE`. */
export function hasObserverOf({ lookup, pods }: ScopeSources, node: string, target: string): boolean {
  const serviceAt = (name = '', namespace = '') => lookup.get({ group: '', resource: 'services', namespace, name });
  const service = serviceAt(...target.split('.'));
  if (!service) return false;
  return ([...pods.podsOn(node)] as Pod[]).filter(hasDockerSocket).some(({ metadata, spec }) =>
    [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].some(({ name }) => {
      const viewer = serviceAt(name, metadata.namespace);
      return viewer !== undefined && mayObserve(viewer, service);
    }),
  );
}
