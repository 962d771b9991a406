/**
 * Which Roles and RoleBindings cross a link: those that give the namespace's own ServiceAccounts no more than the
 * ClusterRole `admin` has. Users and groups of the same name are other people in the other cluster. Pure.
 */
import type { KubeObject } from '../../../../api/object.js';
import { uncovered } from '../../../../api/rbac/coverage.js';
import type { ResourceRef } from '../../../../api/resource.js';
import type { PolicyRule, Role, RoleBinding } from '../../../../api/types/rbac-v1.js';
import { ROLEBINDINGS, ROLES } from './kinds.js';

/** Single permissions in one role. */
const MAX_PERMISSIONS = 5_000;

export interface RoleLookup {
  readonly clusterRoles: ReadonlyMap<string, Pick<Role, 'rules'>>;
  readonly roles: ReadonlyMap<string, Pick<Role, 'rules'>>;
}

export const byName = <T extends KubeObject>(objects: readonly T[]): Map<string, T> =>
  new Map(objects.map((object) => [object.metadata.name ?? '', object]));

const permissionsIn = ({ apiGroups, resources, verbs, resourceNames, nonResourceURLs }: PolicyRule) =>
  [apiGroups, resources, verbs, resourceNames, nonResourceURLs].reduce((count, list) => count * (list?.length || 1), 1);

function excessOf({ rules = [] }: Pick<Role, 'rules'>, { clusterRoles }: RoleLookup): string | undefined {
  if (rules.reduce((count, rule) => count + permissionsIn(rule), 0) > MAX_PERMISSIONS)
    return 'has too many permissions';
  const isCovered = uncovered(clusterRoles.get('admin')?.rules ?? [], rules).length === 0;
  return isCovered ? undefined : 'grants more than the ClusterRole admin';
}

/** Why the object may not cross; undefined if it may, or is of another kind. */
export function rbacRefusal(kind: ResourceRef, object: KubeObject, lookup: RoleLookup): string | undefined {
  if (kind === ROLES) return excessOf(object as Role, lookup);
  if (kind !== ROLEBINDINGS) return undefined;
  const { metadata, roleRef, subjects = [] } = object as RoleBinding;
  const isOwn = subjects.every(
    (one) => one.kind === 'ServiceAccount' && (one.namespace || metadata.namespace) === metadata.namespace,
  );
  if (!isOwn) return 'has subjects other than ServiceAccounts of this namespace';
  const role = (roleRef.kind === 'Role' ? lookup.roles : lookup.clusterRoles).get(roleRef.name);
  return role ? excessOf(role, lookup) : `refers to the missing ${roleRef.kind} ${roleRef.name}`;
}
