/**
 * The objects of a grant: a ServiceAccount, and bindings that name it. Its tokens are valid only while it exists, and a
 * later account of the same name does not bring them back. Pure.
 */
import type { KubeObject } from '../../api/object.js';
import type { ResourceRef } from '../../api/resource.js';
import { BUILD_LIMITS, BUILD_SUBRESOURCE, type BuildLimits } from '../../api/skein/builds.js';
import { ACCESS_NAMESPACE } from '../../api/skein/grants.js';
import type { ServiceAccount } from '../../api/types/core-v1.js';
import type { ClusterRole, RoleBinding } from '../../api/types/rbac-v1.js';

export { ACCESS_NAMESPACE };
/** On each binding of a grant, with its name. */
export const GRANT_LABEL = 'access.skein.dev/grant';
export const EXPIRES = 'access.skein.dev/expires';

const RBAC = 'rbac.authorization.k8s.io';
const bindingRef = (kind: string, namespaced: boolean): ResourceRef<RoleBinding> => ({
  group: RBAC,
  version: 'v1',
  resource: `${kind.toLowerCase()}s`,
  kind,
  namespaced,
});
export const ROLE_BINDINGS = bindingRef('RoleBinding', true);
export const CLUSTER_ROLE_BINDINGS = bindingRef('ClusterRoleBinding', false);

export const CLUSTER_ROLES: ResourceRef<ClusterRole> = {
  group: RBAC,
  version: 'v1',
  resource: 'clusterroles',
  kind: 'ClusterRole',
  namespaced: false,
};
/** Followed by a node's name. All grants share that role. */
export const BUILD_ROLE = 'skein:build:';

export const ROLES = { view: 'view', deploy: 'edit' } as const;

export interface Grant {
  readonly name: string;
  readonly right: keyof typeof ROLES;
  /** The namespaces of the projects; empty for all. */
  readonly namespaces: readonly string[];
  /** The node on which the holder may build. */
  readonly builder?: string | undefined;
  readonly buildLimits?: BuildLimits;
}

export const accountOf = ({ name, buildLimits }: Grant, expires: string): ServiceAccount => ({
  metadata: {
    namespace: ACCESS_NAMESPACE,
    name,
    annotations: { [EXPIRES]: expires, ...(buildLimits && { [BUILD_LIMITS]: JSON.stringify(buildLimits) }) },
  },
  automountServiceAccountToken: false,
});

export const buildRoleOf = (node: string): ClusterRole => ({
  metadata: { name: BUILD_ROLE + node },
  rules: [{ apiGroups: [''], resources: [`nodes/${BUILD_SUBRESOURCE}`], resourceNames: [node], verbs: ['create'] }],
});

export function bindingsOf({ name, right, namespaces, builder }: Grant): RoleBinding[] {
  const metadata = { name: `skein:access:${name}`, labels: { [GRANT_LABEL]: name } };
  const binding = {
    roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: ROLES[right] },
    subjects: [{ kind: 'ServiceAccount', namespace: ACCESS_NAMESPACE, name }],
  };
  const build = {
    ...binding,
    metadata: { ...metadata, name: `${metadata.name}:build` },
    roleRef: { ...binding.roleRef, name: BUILD_ROLE + builder },
  };
  const projects = namespaces.map((namespace) => ({ metadata: { ...metadata, namespace }, ...binding }));
  return [...(projects.length > 0 ? projects : [{ metadata, ...binding }]), ...(builder ? [build] : [])];
}

export const resourceOf = ({ metadata }: KubeObject): ResourceRef<RoleBinding> =>
  metadata.namespace ? ROLE_BINDINGS : CLUSTER_ROLE_BINDINGS;
