/**
 * The objects to create for the restore of a namespace or of one claim, in order. What controllers make again is left
 * out. Pure.
 */
import type { Manifest, SavedVolume } from './catalog.js';
import { claimClassifier, isOf, objectsOf, type StoredObject } from './contents.js';
import { planCopy } from './copy-plan.js';
import { copyRecordFor, isCopyRecord } from './copy-record.js';
import { claimFor, withClaimsForPaths } from './host-paths.js';
import type { BackupRestoreSpec, SavedPath } from './resources.js';
import { unboundClaim } from './restored-claims.js';
import { controllerOf, type KubeObject, type OwnerReference } from '../object.js';
import { CLUSTER_REGISTRY } from '../registry/names.js';
import { CONFIGMAPS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, SERVICES, type ResourceRef } from '../resource.js';
import type { Job } from '../types/batch-v1.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod, Secret, Service } from '../types/core-v1.js';
import type { ManagedFieldsEntry } from '../types/meta-v1.js';
import type { RoleBinding } from '../types/rbac-v1.js';
import { isRecord } from '../../base/is-record.js';

export interface PlannedObject {
  readonly resource: ResourceRef;
  readonly object: KubeObject;
  /** The uid in the backup. Owners are set once all objects have their new uids. */
  readonly uid: string;
  readonly owners: readonly OwnerReference[];
  /** The field managers. Without them, a later apply would not remove the fields that it no longer sets. */
  readonly managers: readonly ManagedFieldsEntry[];
  /** The saved volume of a claim that gets data. */
  readonly volume?: SavedVolume | undefined;
}

export interface NamespacePlan {
  readonly objects: readonly PlannedObject[];
  readonly warnings: readonly string[];
}

const NEVER_RESTORED = new Set([
  // A migration makes it again, without the operation that was running.
  'compose.skein.dev/projects',
  '/events',
  'events.k8s.io/events',
  'coordination.k8s.io/leases',
  'apps/controllerrevisions',
  'snapshot.storage.k8s.io/volumesnapshots',
]);
const MADE_BY_THEIR_CONTROLLER = new Set([
  '/pods',
  'apps/replicasets',
  'batch/jobs',
  'discovery.k8s.io/endpointslices',
  'resource.k8s.io/resourceclaims',
]);
/**
 * The dependencies of pods are restored before the objects that create pods, so a StatefulSet finds its claims. A new
 * quota briefly rejects everything.
 */
const FIRST = [
  'networkpolicies',
  'serviceaccounts',
  'secrets',
  'configmaps',
  'persistentvolumeclaims',
  'limitranges',
  'services',
];
/** A pod without its Service does no harm. */
export const isPrerequisite = ({ resource }: ResourceRef): boolean =>
  FIRST.includes(resource) && resource !== 'services';
const rankOf = ({ resource }: ResourceRef) =>
  FIRST.includes(resource) ? FIRST.indexOf(resource) : FIRST.length + Number(resource === 'resourcequotas');

/** `stored` has the namespace's objects and the cluster's PersistentVolumes. */
export function planNamespace(
  stored: readonly StoredObject[],
  manifest: Manifest,
  restore: string,
  names: Omit<BackupRestoreSpec, 'target'>,
): NamespacePlan {
  const dataOf = claimClassifier(objectsOf<PersistentVolume>(stored, PERSISTENTVOLUMES));
  const saved = new Map(
    manifest.volumes.filter((one) => one.namespace === names.namespace).map((one) => [one.claim, one]),
  );
  const warnings: string[] = [];
  const objects = planObjects(stored, names, (claim) => {
    const { name = '', deletionTimestamp } = claim.metadata;
    const data = dataOf(claim);
    const volume = saved.get(name);
    if (data === 'transient' || (data === 'unbound' && deletionTimestamp)) return undefined;
    if (data === 'foreign' || data === 'restoring' || data === 'lost' || (data === 'saved' && !volume)) {
      warnings.push(`claim ${name} was not restored: the backup does not have its data`);
      return undefined;
    }
    return { object: unboundClaim(claim, volume && restore), volume };
  });
  const { namespace = '', claim, toNamespace = namespace, toClaim } = names;
  const paths = (manifest.paths ?? []).filter((one) => one.namespace === namespace);
  const asClaim = (one: SavedPath) => claimFor(one, toNamespace, toClaim ?? one.claim, restore);
  if (claim !== undefined)
    return { objects: [...objects, ...paths.filter((one) => one.claim === claim).map(asClaim)], warnings };
  if (toNamespace === namespace) return { objects, warnings };
  const moved = objects.map((one) => ({
    ...one,
    object: withClaimsForPaths(`${one.resource.group}/${one.resource.resource}`, one.object, paths),
  }));
  const record = copyRecordFor(
    objects.map(({ object }) => object),
    { from: namespace, to: toNamespace },
    paths,
  );
  // The record comes first, so that an `up` during the restore finds it.
  const first = record ? [{ resource: CONFIGMAPS, object: record, uid: '', owners: [], managers: [] }] : [];
  const rest = moved.filter(({ object }) => !isCopyRecord(object));
  const copy = planCopy<PlannedObject>([...first, ...paths.map(asClaim), ...rest], [namespace]);
  const notes = paths.map(({ path, node, claim: name }) => `the files of ${path} on ${node} are in the claim ${name}`);
  return { objects: copy.objects, warnings: [...warnings, ...notes, ...copy.warnings] };
}

/** @param planClaim returns the claim to create in place of a stored one, or undefined to leave it out. */
export function planObjects(
  stored: readonly StoredObject[],
  { namespace = '', claim, toNamespace = namespace, toClaim }: Omit<BackupRestoreSpec, 'target'>,
  planClaim: (claim: PersistentVolumeClaim) => Pick<PlannedObject, 'object' | 'volume'> | undefined,
): PlannedObject[] {
  const own = stored.filter(
    (one) =>
      one.object.metadata.namespace === namespace &&
      (!one.object.metadata.deletionTimestamp || isOf(one, PERSISTENTVOLUMECLAIMS)),
  );
  const selecting = new Set(
    objectsOf<Service>(own, SERVICES).flatMap(({ metadata, spec }) => (spec?.selector ? [metadata.name] : [])),
  );
  const objects: PlannedObject[] = [];
  for (const one of own) {
    const { name = '' } = one.object.metadata;
    const isClaim = isOf(one, PERSISTENTVOLUMECLAIMS);
    if ((claim !== undefined && !(isClaim && name === claim)) || isDerived(one, selecting)) continue;
    const changed = isClaim
      ? planClaim(one.object as PersistentVolumeClaim)
      : { object: renewed(one, namespace, toNamespace) };
    if (!changed) continue;
    const object = placed(changed.object, toNamespace, toClaim ?? name);
    objects.push({ ...planned(one, object), volume: changed.volume });
  }
  return objects.sort(byRank);
}

/** Plans objects of any namespace, or of none, to be created again in their places. None of them may be a claim. */
export function planAsNew(stored: readonly StoredObject[]): PlannedObject[] {
  const wanted = stored.filter((one) => !one.object.metadata.deletionTimestamp && !isDerived(one, new Set()));
  const objects = wanted.map((one) => {
    const { namespace, name = '' } = one.object.metadata;
    return planned(one, placed(renewed(one, namespace ?? '', namespace ?? ''), namespace, name));
  });
  return objects.sort(byRank);
}

const byRank = (a: PlannedObject, b: PlannedObject) => rankOf(a.resource) - rankOf(b.resource);

function planned(from: StoredObject, object: KubeObject): PlannedObject {
  const { uid = '', ownerReferences: owners = [] } = from.object.metadata;
  const version = object.apiVersion?.split('/').at(-1) ?? '';
  const namespaced = object.metadata.namespace !== undefined;
  const resource = { group: from.group, version, resource: from.resource, kind: object.kind ?? '', namespaced };
  return { resource, object, uid, owners, managers: managersOf(from.object) };
}

/** The owners that have a new uid, under that. */
export const ownersAmong = (owners: PlannedObject['owners'], uids: ReadonlyMap<string, string>): OwnerReference[] =>
  owners.flatMap((owner) => {
    const uid = uids.get(owner.uid);
    return uid === undefined ? [] : [{ ...owner, uid }];
  });

/** The patches that give a created object its owners, under their new uids, and its field managers. */
export function laterMetadata(
  owners: PlannedObject['owners'],
  managedFields: PlannedObject['managers'],
  uids: ReadonlyMap<string, string>,
): object[] {
  const ownerReferences = ownersAmong(owners, uids);
  return [{ ownerReferences }, { managedFields }].filter((patch) => Object.values(patch).flat().length > 0);
}

/** Whether the objects of `group/resource` usually need no restore. */
export const isMadeAgain = (kind: string): boolean => NEVER_RESTORED.has(kind) || MADE_BY_THEIR_CONTROLLER.has(kind);

function isDerived(
  { group, resource, object }: StoredObject,
  selectingServices: ReadonlySet<string | undefined>,
): boolean {
  const kind = `${group}/${resource}`;
  if (NEVER_RESTORED.has(kind) || (MADE_BY_THEIR_CONTROLLER.has(kind) && controllerOf(object))) return true;
  if (kind === '/pods') return ['Succeeded', 'Failed'].includes((object as Pod).status?.phase ?? '');
  if (kind === '/endpoints') return selectingServices.has(object.metadata.name);
  if (kind === '/configmaps') return object.metadata.name === 'kube-root-ca.crt';
  // A finished Job would run again.
  const conditions = kind === 'batch/jobs' ? (object as Job).status?.conditions : undefined;
  return conditions?.some(({ type, status }) => ['Complete', 'Failed'].includes(type) && status === 'True') ?? false;
}

/** The status is not restored, so its field managers are dropped. */
export const managersOf = ({ metadata }: KubeObject): ManagedFieldsEntry[] =>
  (metadata.managedFields ?? []).filter(({ subresource }) => subresource !== 'status');

/** A new object with the content of an old one. */
export function placed(original: KubeObject, namespace: string | undefined, name: string): KubeObject {
  const { status: _, ...object } = original;
  const { labels, annotations } = object.metadata;
  const place = namespace === undefined ? {} : { namespace };
  return { ...object, metadata: { ...place, name, ...(labels && { labels }), ...(annotations && { annotations }) } };
}

const without = <T extends object>(value: T | undefined, ...keys: readonly string[]): T =>
  Object.fromEntries(Object.entries(value ?? {}).filter(([key]) => !keys.includes(key))) as T;

const JOB_UID_LABELS = ['controller-uid', 'batch.kubernetes.io/controller-uid'];

/** Returns the object without what the old cluster had allocated to it. */
function renewed({ group, resource, object: original }: StoredObject, from: string, to: string): KubeObject {
  const object = from === to ? original : (withImagesMoved(original, from, to) as KubeObject);
  switch (`${group}/${resource}`) {
    case '/pods':
      return {
        ...object,
        spec: without((object as Pod).spec, 'nodeName', 'ephemeralContainers', 'priority', 'overhead'),
      };
    case '/services':
      return { ...object, spec: serviceSpec(object as Service, from === to) };
    case '/secrets': {
      if ((object as Secret).type !== 'kubernetes.io/service-account-token') return object;
      const annotations = without(object.metadata.annotations, 'kubernetes.io/service-account.uid');
      return { ...without(object, 'data'), metadata: { ...object.metadata, annotations } };
    }
    case 'batch/jobs': {
      const { spec, metadata } = object as Job;
      if (!spec || spec.manualSelector) return object;
      const pod = { ...spec.template.metadata, labels: without(spec.template.metadata?.labels, ...JOB_UID_LABELS) };
      return {
        ...object,
        metadata: { ...metadata, labels: without(metadata.labels, ...JOB_UID_LABELS) },
        spec: { ...without(spec, 'selector'), template: { ...spec.template, metadata: pod } },
      };
    }
    case 'rbac.authorization.k8s.io/rolebindings': {
      const subjects = (object as RoleBinding).subjects?.map((one) =>
        one.namespace === from ? { ...one, namespace: to } : one,
      );
      return { ...object, ...(subjects && { subjects }) };
    }
    default:
      return object;
  }
}

/** A copy under another name must not take the node ports of the original. */
function serviceSpec({ spec }: Service, keepsPorts: boolean): Service['spec'] {
  const unaddressed = spec?.clusterIP === 'None' ? spec : without(spec, 'clusterIP', 'clusterIPs');
  if (keepsPorts) return unaddressed;
  const ports = spec?.ports?.map((port) => without(port, 'nodePort'));
  return { ...without(unaddressed, 'healthCheckNodePort', 'loadBalancerIP', 'externalIPs'), ...(ports && { ports }) };
}

/** Pods may use only their own namespace's images of the cluster's registry. */
function withImagesMoved(value: unknown, from: string, to: string, key = ''): unknown {
  const prefix = `${CLUSTER_REGISTRY}/${from}/`;
  if (typeof value === 'string') {
    const isImage = (key === 'image' || key === 'reference') && value.startsWith(prefix);
    return isImage ? `${CLUSTER_REGISTRY}/${to}/${value.slice(prefix.length)}` : value;
  }
  if (Array.isArray(value)) return value.map((item) => withImagesMoved(item, from, to));
  if (!isRecord(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, withImagesMoved(item, from, to, name)]));
}
