/** The kinds of a project's objects. */
import type { KubeObject } from '../../api/object.js';
import * as resources from '../../api/resource.js';

export const WORKLOADS = [
  resources.DEPLOYMENTS,
  resources.STATEFULSETS,
  resources.DAEMONSETS,
  resources.CRONJOBS,
  resources.JOBS,
];
/** They can be deleted in this order. */
export const KINDS = [
  resources.INGRESSES,
  ...WORKLOADS,
  resources.SERVICES,
  resources.NETWORKPOLICIES,
  resources.CONFIGMAPS,
  resources.SECRETS,
  resources.PERSISTENTVOLUMECLAIMS,
];

export function resourceOf({ kind }: KubeObject): resources.ResourceRef {
  const resource = [...KINDS, resources.PODS, resources.REPLICASETS].find((one) => one.kind === kind);
  if (!resource) throw new Error(`a project has no objects of the kind ${kind}`);
  return resource;
}
