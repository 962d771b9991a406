/**
 * A network's label lets a namespace reach, and pose as, the services of all others that have it. The right to create
 * a namespace, or to change one's own, is therefore not enough to set it. Anybody who may change it may remove it.
 * The same holds for the exceptions to Pod Security, which a policy that guards its labels would not know.
 */
import { forbidden } from '../../api/errors.js';
import { isNetworkLabel } from '../../api/skein/compose-networks.js';
import { ALLOWED_ADDRESSES, ALLOWED_PATHS, ALLOWED_PORTS } from '../../api/skein/machine-access.js';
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
    const exception = [ALLOWED_PATHS, ALLOWED_PORTS, ALLOWED_ADDRESSES].find((key) => {
      const value = object?.metadata.annotations?.[key];
      return value !== undefined && value !== oldObject?.metadata.annotations?.[key];
    });
    const what = added ? `label ${added[0]}` : exception && `annotation ${exception}`;
    if (!what || user.groups.includes(MASTERS_GROUP)) return;
    const { decision } = new RbacAuthorizer(sourceOf(lookups)).authorize({ user, verb: 'patch', ...ALL_NAMESPACES });
    if (decision !== 'allow')
      throw forbidden(attributes, attributes.name, `the ${what} needs the right to patch all namespaces`);
  },
};
