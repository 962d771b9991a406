/**
 * Guards the ConfigMaps of OIDC sign-in. Whoever writes the issuers or their keys can be any user, so it takes all of
 * cluster-admin's permissions, not only the one to write ConfigMaps in kube-system. A configuration that cannot be used
 * is refused.
 */
import {
  readAuthenticators,
  readLoginSettings,
  CONFIG_KEY,
  LOGIN_KEY,
} from '../../api/authentication/configuration.js';
import { AUTHENTICATION_NAME, AUTHENTICATION_NAMESPACE, ISSUER_KEYS_NAME } from '../../api/authentication/login.js';
import { forbidden, invalid } from '../../api/errors.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import { FieldErrors } from '../../api/validation/field-errors.js';
import { sameJson } from '../../base/same-json.js';
import { escalationText, FULL_AUTHORITY, isMaster } from '../authz/rbac/escalation.js';
import type { AdmissionPlugin } from './admission.js';
import { sourceOf } from './rbac-escalation.js';

export const authenticationConfiguration: AdmissionPlugin = {
  name: 'AuthenticationConfiguration',
  handles: ({ group, resource, namespace, name }) =>
    resource === 'configmaps' &&
    group === '' &&
    namespace === AUTHENTICATION_NAMESPACE &&
    (name === AUTHENTICATION_NAME || name === ISSUER_KEYS_NAME),
  validate(attributes, lookups) {
    const { user, name, object, oldObject } = attributes;
    if (!isMaster(user) && escalationText(sourceOf(lookups), user, '', FULL_AUTHORITY) !== undefined) {
      throw forbidden(attributes, name, 'must have cluster-admin privileges to change how users are authenticated');
    }
    if (object === undefined || name !== AUTHENTICATION_NAME) return;
    const { data = {} } = object as ConfigMap;
    if (oldObject && sameJson(data, (oldObject as ConfigMap).data ?? {})) return;
    const errors = new FieldErrors();
    for (const key of Object.keys(data)) errors.oneOf('data', key, [CONFIG_KEY, LOGIN_KEY]);
    const authenticators = readAuthenticators(errors, data[CONFIG_KEY]);
    if (errors.list.length === 0) readLoginSettings(errors, data[LOGIN_KEY], authenticators);
    if (errors.list.length > 0) throw invalid({ group: '', kind: 'ConfigMap' }, name, errors.list);
  },
};
