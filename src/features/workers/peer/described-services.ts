/** What a worker gets in addition when one of its pods has `docker.sock`: the whole Services that the pod may see. */
import type { KubeObject } from '../../../api/object.js';
import { NAMESPACES, SERVICES } from '../../../api/resource.js';
import { consentsTo, DESCRIPTION, isSameProject, sharedNetworks } from '../../../api/skein/compose-networks.js';
import { sealed, type TenantWork } from '../../../client/tenant-work.js';
import type { ObjectReader } from '../../../store/object-store.js';
import { keyIn } from './shared-objects.js';

export function describedServices(
  reader: Pick<ObjectReader, 'get' | 'list'>,
  viewers: readonly KubeObject[],
  tenants: TenantWork,
): [string, KubeObject][] {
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
  return results.map((service) => [keyIn(SERVICES, service), service]);
}
