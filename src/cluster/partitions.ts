/**
 * What a part of the cluster without a majority of the registered peers may do to each object: by kind, and by the
 * annotation `skein.dev/partition` on the object or on what controls it. The annotation on a Namespace or a
 * CustomResourceDefinition makes the policy of its objects stricter, never weaker.
 *
 * | objects | policy |
 * |---|---|
 * | Leases | `majority`: programs elect leaders by them |
 * | the Leases `skein-*` in kube-system, those in kube-node-lease | `replicate`: each tells of one part, or of one node |
 * | ConfigMaps and Endpoints that are leader locks | `majority` |
 * | StatefulSets, the pods they control, the claims their templates name | `majority`: their names are identities |
 * | everything else | `replicate` |
 */
import { ownValue } from '../base/own-value.js';
import type { KubeObject } from '../api/object.js';
import type { Partition } from '../store/kind-policy.js';
import type { ObjectKey } from '../store/object-store.js';
import { isLeaderLock } from './leader-locks.js';

export const PARTITION_ANNOTATION = 'skein.dev/partition';

const BY_KIND: Readonly<Record<string, Partition>> = {
  'coordination.k8s.io/leases': 'majority',
  'apps/statefulsets': 'majority',
};

/** Leases that each have a single writer, which reports on itself. */
const OWN_LEASES = new Set(['kube-system/skein-api', 'kube-system/skein-scheduler', 'kube-system/skein-controllers']);
const NODE_LEASES = 'kube-node-lease';

/** Namespaces that pass on no policy: the agents of every partition must be able to write there. */
const SYSTEM_NAMESPACES = new Set(['kube-system', NODE_LEASES]);

/** Kinds that inherit no policy: a partition must go on reporting, and routing to the pods that it can reach. */
const OBSERVATIONS = new Set(['/events', 'events.k8s.io/events', '/endpoints', 'discovery.k8s.io/endpointslices']);

const STRICTNESS: readonly Partition[] = ['replicate', 'hold', 'majority'];

export const stricter = (a: Partition, b: Partition): Partition =>
  STRICTNESS.indexOf(a) >= STRICTNESS.indexOf(b) ? a : b;

/** What controls pods, and is controlled itself. */
const CONTROLLERS: Readonly<Record<string, { readonly group: string; readonly resource: string }>> = {
  StatefulSet: { group: 'apps', resource: 'statefulsets' },
  ReplicaSet: { group: 'apps', resource: 'replicasets' },
  Deployment: { group: 'apps', resource: 'deployments' },
  DaemonSet: { group: 'apps', resource: 'daemonsets' },
  Job: { group: 'batch', resource: 'jobs' },
  CronJob: { group: 'batch', resource: 'cronjobs' },
  ReplicationController: { group: '', resource: 'replicationcontrollers' },
};
/** A Deployment's ReplicaSet's pod; a CronJob's Job's pod. */
const MAX_OWNERS = 3;

const DEFINITIONS = { group: 'apiextensions.k8s.io', resource: 'customresourcedefinitions', namespace: '' };

type Get = (key: ObjectKey) => KubeObject | undefined;

/** Pure except for `get`, which reads the state that contains the object. */
export function partitionOf(key: ObjectKey, object: KubeObject, get: Get): Partition {
  const chosen = annotated(object);
  if (chosen) return chosen;
  const kind = `${key.group}/${key.resource}`;
  const inherited = OBSERVATIONS.has(kind) ? 'replicate' : inheritedBy(key, get);
  if (kind === '/pods') return ofControlled(object, key.namespace, inherited, get);
  if (kind === '/persistentvolumeclaims') return ofClaim(key, get) ?? inherited;
  const own = ofKind(kind, key, object);
  // A Deployment or CronJob that opts out of its Namespace's policy takes its ReplicaSets or Jobs along.
  const isControlled = inherited !== 'replicate' && (kind === 'apps/replicasets' || kind === 'batch/jobs');
  return isControlled ? ofControlled(object, key.namespace, inherited, get) : stricter(own, inherited);
}

/** Like a `majority` policy, but without StatefulSets and whatever has that policy only from its controller. */
export function isLockOrMarked(key: ObjectKey, object: KubeObject, get: Get): boolean {
  if (partitionOf(key, object, get) !== 'majority') return false;
  const isLock = key.resource !== 'statefulsets' && ofKind(`${key.group}/${key.resource}`, key, object) === 'majority';
  return isLock || (annotated(object) ?? inheritedBy(key, get)) === 'majority';
}

function ofKind(kind: string, { resource, namespace, name }: ObjectKey, object: KubeObject): Partition {
  if (kind === '/configmaps' || kind === '/endpoints') return isLeaderLock(name, object) ? 'majority' : 'replicate';
  if (resource === 'leases' && (namespace === NODE_LEASES || OWN_LEASES.has(`${namespace}/${name}`)))
    return 'replicate';
  return BY_KIND[kind] ?? 'replicate';
}

function annotated(object: KubeObject | undefined): Partition | undefined {
  const text = object?.metadata.annotations?.[PARTITION_ANNOTATION];
  return text === 'replicate' || text === 'hold' || text === 'majority' ? text : undefined;
}

/** The stricter of the policies that the object's Namespace and CustomResourceDefinition carry. */
function inheritedBy({ group, resource, namespace }: ObjectKey, get: Get): Partition {
  const hasHome = namespace !== '' && !SYSTEM_NAMESPACES.has(namespace);
  const home = hasHome ? get({ group: '', resource: 'namespaces', namespace: '', name: namespace }) : undefined;
  // The group of a custom resource always contains a dot.
  const definition = group.includes('.') ? get({ ...DEFINITIONS, name: `${resource}.${group}` }) : undefined;
  return stricter(annotated(home) ?? 'replicate', annotated(definition) ?? 'replicate');
}

/** Returns the policy of the object's controller, or of that one's controller; `inherited` if none of them sets one. */
function ofControlled(object: KubeObject, namespace: string, inherited: Partition, get: Get): Partition {
  let owned = object;
  let kind = inherited;
  for (let i = 0; i < MAX_OWNERS; i++) {
    const owner = owned.metadata.ownerReferences?.find(({ controller }) => controller);
    const place = owner && ownValue(CONTROLLERS, owner.kind);
    if (!owner || !place) return kind;
    kind = BY_KIND[`${place.group}/${place.resource}`] ?? kind;
    const present = get({ ...place, namespace, name: owner.name });
    if (!present) return kind;
    const chosen = annotated(present);
    if (chosen) return chosen;
    owned = present;
  }
  return kind;
}

/**
 * For a claim named `<template>-<set>-<ordinal>`, the existing StatefulSet with the longest matching name decides.
 * Returns undefined for any other claim.
 */
function ofClaim({ namespace, name }: ObjectKey, get: Get): Partition | undefined {
  const parts = name.split('-');
  if (parts.length < 3 || !/^\d+$/.test(parts.at(-1) ?? '')) return undefined;
  for (let i = 1; i < parts.length - 1; i++) {
    const set = get({ group: 'apps', resource: 'statefulsets', namespace, name: parts.slice(i, -1).join('-') });
    const templates = (set?.spec as { volumeClaimTemplates?: readonly KubeObject[] } | undefined)?.volumeClaimTemplates;
    if (!set || !templates?.some(({ metadata }) => metadata.name === parts.slice(0, i).join('-'))) continue;
    return annotated(set) ?? 'majority';
  }
  return undefined;
}
