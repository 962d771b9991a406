/** The kinds that travel with a namespace, in the order in which they are created. Pure. */
import * as core from '../../../../api/resource.js';
import type { KubeObject } from '../../../../api/object.js';
import { apiVersionOf, groupResourceOf, type ResourceRef } from '../../../../api/resource.js';
import type { CustomResourceDefinition } from '../../../../api/types/apiextensions-v1.js';
import type { ResourceQuota } from '../../../../api/types/core-v1.js';
import type { ClusterRole, Role, RoleBinding } from '../../../../api/types/rbac-v1.js';

const ref = <T extends KubeObject>(
  group: string,
  resource: string,
  kind: string,
  namespaced = true,
): ResourceRef<T> => ({
  group,
  version: 'v1',
  resource,
  kind,
  namespaced,
});

const RBAC = 'rbac.authorization.k8s.io';
export const ROLES = ref<Role>(RBAC, 'roles', 'Role');
export const ROLEBINDINGS = ref<RoleBinding>(RBAC, 'rolebindings', 'RoleBinding');
export const CLUSTERROLES = ref<ClusterRole>(RBAC, 'clusterroles', 'ClusterRole', false);
export const RESOURCEQUOTAS = ref<ResourceQuota>('', 'resourcequotas', 'ResourceQuota');

/** What pods depend on. Quotas and LimitRanges are each cluster's own, and Endpoints hold addresses of one cluster. */
const SUPPORTING = [
  core.NETWORKPOLICIES,
  core.SERVICEACCOUNTS,
  core.SECRETS,
  core.CONFIGMAPS,
  ROLES,
  ROLEBINDINGS,
  core.PERSISTENTVOLUMECLAIMS,
  core.RESOURCECLAIMTEMPLATES,
  core.SERVICES,
  core.INGRESSES,
  core.PODDISRUPTIONBUDGETS,
];

/** Kinds that run pods, each before what it creates. */
const WORKLOADS: readonly ResourceRef[] = [
  core.STATEFULSETS,
  core.DEPLOYMENTS,
  core.DAEMONSETS,
  core.REPLICASETS,
  core.REPLICATION_CONTROLLERS,
  core.CRONJOBS,
  core.JOBS,
  core.PODS,
];

export const BUILT_IN: readonly ResourceRef[] = [...SUPPORTING, ...WORKLOADS, core.HORIZONTALPODAUTOSCALERS];

/**
 * Groups whose definitions skein installs itself. Their objects need no acceptance, and the definitions are not sent.
 */
const OWN_GROUPS = ['gateway.networking.k8s.io', 'multicluster.x-k8s.io'];
/** API groups that describe the data or state of one cluster. */
const LOCAL_GROUPS = ['snapshot.storage.k8s.io', 'groupsnapshot.storage.k8s.io'];
const LOCAL_KINDS = ['serviceimports.multicluster.x-k8s.io', 'clusterprofiles.multicluster.x-k8s.io'];

export const isOwnKind = ({ group }: ResourceRef): boolean => OWN_GROUPS.includes(group);
export const isWorkload = (kind: ResourceRef): boolean => WORKLOADS.includes(kind);
export const isCustom = (kind: ResourceRef): boolean => !BUILT_IN.includes(kind);

/** Undefined if the definition's objects never travel. */
export function kindOfDefinition({ spec }: CustomResourceDefinition): ResourceRef | undefined {
  const served = spec.versions.filter((one) => one.served);
  const version = served.find(({ storage }) => storage) ?? served[0];
  const { group, names, scope } = spec;
  if (!version || scope !== 'Namespaced' || LOCAL_GROUPS.includes(group) || group.endsWith('skein.dev'))
    return undefined;
  const kind = { group, version: version.name, resource: names.plural, kind: names.kind, namespaced: true };
  return LOCAL_KINDS.includes(groupResourceOf(kind)) ? undefined : kind;
}

export const groupOf = (apiVersion = ''): string => apiVersion.slice(0, Math.max(0, apiVersion.indexOf('/')));

export const isOfKind = (object: Pick<KubeObject, 'apiVersion' | 'kind'>, { group, kind }: ResourceRef): boolean =>
  object.kind === kind && groupOf(object.apiVersion) === group;

export const builtInKindOf = (object: KubeObject): ResourceRef | undefined =>
  BUILT_IN.find((kind) => object.kind === kind.kind && object.apiVersion === apiVersionOf(kind));

/** Identifies an object within its namespace. */
export const identityOf = (apiVersion: string | undefined, kind = '', name = ''): string =>
  `${groupOf(apiVersion)}/${kind}/${name}`;
export const objectKey = ({ apiVersion, kind, metadata }: KubeObject): string =>
  identityOf(apiVersion, kind, metadata.name);

/** Formats the name as kubectl does: `deployment/web`. */
export const displayName = ({ kind = '', metadata }: KubeObject): string =>
  `${kind.toLowerCase()}/${metadata.name ?? ''}`;
