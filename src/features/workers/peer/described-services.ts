/**
 * What a worker gets in addition when one of its pods has `docker.sock`: the whole Services that the pod may see, and
 * the Secrets with their labels.
 */
import type { KubeObject } from '../../../api/object.js';
import { NAMESPACES, SECRETS, SERVICES } from '../../../api/resource.js';
import {
  consentsTo,
  DESCRIPTION,
  descriptionOf,
  detailsIn,
  isSameProject,
  sharedNetworks,
} from '../../../api/skein/compose-networks.js';
import { sealed, type TenantWork } from '../../../client/tenant-work.js';
import type { ObjectReader } from '../../../store/object-store.js';
import { keyIn } from './shared-objects.js';

/** An object that is missing is sent when it appears. */
type Entry = [key: string, object: KubeObject | undefined];

export function describedServices(
  reader: Pick<ObjectReader, 'get' | 'list'>,
  viewers: readonly KubeObject[],
  tenants: TenantWork,
): Entry[] {
  const namespaceOf = (name: string) => reader.get({ group: '', resource: NAMESPACES.resource, namespace: '', name });
  const isSeen = (service: KubeObject) =>
    viewers.some(
      (pod) =>
        isSameProject(pod, service) || consentsTo(service, pod) || sharedNetworks(pod, service, namespaceOf).length > 0,
    );
  const lists = { own: sealed(reader.list(SERVICES)) };
  const { results } = tenants.scan(lists, ({ own }) =>
    own.filter((service) => service.metadata.annotations?.[DESCRIPTION] !== undefined && isSeen(service)),
  );
  return results.flatMap((service): Entry[] => {
    const [namespace, name] = [service.metadata.namespace, descriptionOf(service)?.secret];
    const whole: Entry = [keyIn(SERVICES, service), service];
    if (!name) return [whole];
    const secret = reader.get({ group: '', resource: SECRETS.resource, namespace, name });
    const key = keyIn(SECRETS, { metadata: { namespace, name } });
    return [[key, secret && detailsIn(secret) ? secret : undefined], whole];
  });
}
