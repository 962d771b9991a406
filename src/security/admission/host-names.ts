/**
 * HostNames: an object may not add a host name that belongs to another namespace. The proxy checks again, for stored
 * objects and for the merge after a partition.
 *
 * A wildcard keeps others from the names below it. So a namespace that Pod Security confines gets none above a name of
 * another namespace.
 */
import { forbidden } from '../../api/errors.js';
import { HostClaims, hostOwnersOf, ROUTE_RESOURCES, type ListObjects } from '../../api/gateway/host-claims.js';
import { admits, HOST_RECORD, namesCovering, ownerOf, recordedOwners } from '../../api/gateway/host-record.js';
import { GATEWAYS } from '../../api/gateway/resources.js';
import { INGRESSES } from '../../api/resource.js';
import { SHARED_WITH } from '../../api/skein/ingress-annotations.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import type { AdmissionPlugin } from './admission.js';
import { policyOf } from './pod-security/policy.js';

const RESOURCES = [INGRESSES, GATEWAYS, ...ROUTE_RESOURCES];

export const hostNames: AdmissionPlugin = {
  name: 'HostNames',
  handles: ({ object, group, resource, subresource }) =>
    object !== undefined &&
    subresource === '' &&
    RESOURCES.some((one) => one.resource === resource && one.group === group),
  validate(attributes, lookups) {
    const { object, oldObject, kind, namespace, name } = attributes;
    const lists = new Map<unknown, unknown>();
    const list = ((of) => {
      if (!lists.has(of)) lists.set(of, lookups.list(of.group, of.resource));
      return lists.get(of);
    }) as ListObjects;
    const claims = new HostClaims(list);
    const old = new Set((oldObject ? claims.of(kind, oldObject) : []).map(({ site }) => site));
    const added = (object ? claims.of(kind, object) : []).filter(({ site }) => !old.has(site));
    if (added.length === 0) return;
    const namespaceOf = (one: string) => lookups.get('', 'namespaces', '', one)?.metadata;
    const record = lookups.get('', 'configmaps', HOST_RECORD.namespace, HOST_RECORD.name) as ConfigMap | undefined;
    const recorded = recordedOwners(record);
    const isLeft = (one: string) => (namespaceOf(one) ?? { deletionTimestamp: '' }).deletionTimestamp !== undefined;
    const standing = recorded && new Map([...recorded].filter(([, owner]) => !isLeft(owner.namespace)));
    const owners = hostOwnersOf(standing, claims.all());
    const isConfined = policyOf(namespaceOf(namespace)?.labels).enforce.level !== 'privileged';
    for (const claim of added) {
      const { site } = claim;
      if (!admits(ownerOf(owners, site), claim)) {
        const way = `its owner can share it (x-skein.shared_with, ${SHARED_WITH}), or an administrator can run skein host move ${site} ${namespace}`;
        throw forbidden(attributes, name, `the host ${site} belongs to another namespace; ${way}`);
      }
      if (!isConfined || !site.startsWith('*') || owners.has(site)) continue;
      if ([...owners].some(([other, owner]) => owner.namespace !== namespace && namesCovering(other).includes(site)))
        throw forbidden(attributes, name, `the host ${site} covers a name of another namespace; name each host`);
    }
  },
};
