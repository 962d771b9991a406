/**
 * A network's label lets a namespace reach, and pose as, the services of all others that have it. The right to create
 * a namespace, or to change one's own, is therefore not enough to set it. Anybody who may change it may remove it.
 */
import { forbidden } from '../../api/errors.js';
import { isNetworkLabel } from '../../api/skein/compose-networks.js';
import { MASTERS_GROUP } from '../authz/authorizer.js';
import { RbacAuthorizer } from '../authz/rbac/rbac-authorizer.js';
import type { AdmissionPlugin } from './admission.js';
import { sourceOf } from './rbac-escalation.js';

const ALL_NAMESPACES = { group: '', version: 'v1', resource: 'namespaces', subresource: '', namespace: '', name: '' };

export const sharedNetworkAdmission: AdmissionPlugin = {
  name: 'SharedNetworks',

  handles: ({ operation, group, resource }) => operation !== 'DELETE' && group === '' && resource === 'namespaces',

  validate(attributes, lookups) {
    const { object, oldObject, user } = attributes;
    const added = Object.entries(object?.metadata.labels ?? {}).find(
      ([key, value]) => isNetworkLabel(key) && oldObject?.metadata.labels?.[key] !== value,
    );
    if (!added || user.groups.includes(MASTERS_GROUP)) return;
    const { decision } = new RbacAuthorizer(sourceOf(lookups)).authorize({ user, verb: 'patch', ...ALL_NAMESPACES });
    if (decision !== 'allow')
      throw forbidden(attributes, attributes.name, `the label ${added[0]} needs the right to patch all namespaces`);
  },
};
