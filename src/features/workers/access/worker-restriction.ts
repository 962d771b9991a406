/**
 * WorkerRestriction: what a worker may change beyond NodeRestriction's rules, and what it may not although a kubelet
 * may. The authorizer has decided which existing objects are its own; `writable-fields.ts` lists the fields, and this
 * decides about their values and about new objects.
 */
import { asksForProvider, CLOUD_PROVIDER, INTERNAL_IPS } from '../../../api/cloud-nodes.js';
import { forbidden } from '../../../api/errors.js';
import { FENCING_NAMESPACE, permitLeaseName } from '../../../api/federation/fencing.js';
import { MAINTENANCE, maintenanceOf } from '../../../api/skein/maintenance.js';
import { KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import { LAN_NETWORKS_ANNOTATION } from '../../../api/skein/node-lans.js';
import type { KubeObject, OwnerReference } from '../../../api/object.js';
import {
  ANNOTATION,
  BEHIND,
  capacityOf,
  COPIES,
  DATA_FINALIZER,
  isReservedFor,
  requestOf,
  SKEIN_DRIVER,
} from '../../../api/storage/claims.js';
import { HOLDERS, reportsOf } from '../../../api/storage/holder-reports.js';
import { semanticEqual } from '../../../api/strategy/equality.js';
import { membersOf } from '../../../api/storage/volume-groups.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import {
  isInPodRange,
  JOINING_GROUP,
  workerIdOf,
  PROTECTED_PREFIX,
  WORKER_ID,
  WORKER_KUBELET,
  workerOf,
} from '../../../api/workers/nodes.js';
import { nodeNameOf } from '../../../security/authz/node/node-identity.js';
import { homesOfVolume, provisionerOf, volumeOfLease } from './assignments.js';
import type { AdmissionAttributes, AdmissionLookups, AdmissionPlugin } from '../../../security/admission/admission.js';
import { checkEvent, hasOrMounts } from './worker-events.js';
import { isTarget, unlistedChange, type Target } from './writable-fields.js';

/** Why the write is refused; undefined if it is not. */
type Check = (attributes: AdmissionAttributes, node: string, lookups: AdmissionLookups) => string | undefined;

const HOSTNAME_LABEL = 'kubernetes.io/hostname';

function changedKeys(next: object = {}, old: object = {}): string[] {
  const [now, before] = [new Map(Object.entries(next)), new Map(Object.entries(old))];
  return [...new Set([...now.keys(), ...before.keys()])].filter((key) => !semanticEqual(now.get(key), before.get(key)));
}

/** Every worker gets the labels and addresses of all nodes, and peers compare the lists of a volume's homes. */
const MAX_NODE_ENTRIES = 1_000;
const MAX_HOMES = 100;

/** Refuses a write that makes one of the lists longer than `max`. */
function checkLengths<T extends KubeObject>(
  { object, oldObject }: AdmissionAttributes,
  max: number,
  listsOf: (object: T) => readonly (readonly unknown[] | undefined)[],
): string | undefined {
  const before = oldObject ? listsOf(oldObject as T) : [];
  const grows = listsOf(object as T).some((list = [], i) => list.length > Math.max(max, before[i]?.length ?? 0));
  return grows ? `may not write a list of more than ${max} entries` : undefined;
}

const checkHomes = (attributes: AdmissionAttributes) =>
  checkLengths(attributes, MAX_HOMES, ({ metadata }) =>
    [COPIES, BEHIND, HOLDERS].map((key) => metadata.annotations?.[key]?.split(',')),
  );

/**
 * An object takes its partition policy from its owner, and can hold up that owner's deletion. `others` may only keep
 * it from being collected.
 */
function checkOwner(
  { object, oldObject }: AdmissionAttributes,
  kind: string,
  name: string,
  others: readonly string[] = [],
): string | undefined {
  const owners = object?.metadata.ownerReferences ?? [];
  const isPassive = (one: OwnerReference) => others.includes(one.name) && !one.controller && !one.blockOwnerDeletion;
  const isOwn = owners.every(
    (one) => one.apiVersion === 'v1' && one.kind === kind && (one.name === name || isPassive(one)),
  );
  if (isOwn || semanticEqual(owners, oldObject?.metadata.ownerReferences)) return undefined;
  return `may only name ${kind} ${name} as the owner`;
}

/**
 * This applies to every kubelet: only administrators decide which nodes are workers, and what a worker is trusted with.
 */
function protectedChange({ object, oldObject }: AdmissionAttributes): string | undefined {
  const [next, old] = [object?.metadata, oldObject?.metadata];
  if (!next) return undefined;
  const changed = [...changedKeys(next.labels, old?.labels), ...changedKeys(next.annotations, old?.annotations)];
  const isRole = [next, old].some((one) => one?.labels?.[KUBELET_LABEL] === WORKER_KUBELET);
  const key = changed.find((one) => one.startsWith(PROTECTED_PREFIX) || (one === KUBELET_LABEL && isRole));
  return key === undefined ? undefined : `may not change ${key}`;
}

const SKEIN_KEY = /^(?:[^/]*\.)?skein\.dev\//;

const checkNode: Check = (attributes, name, lookups) => {
  const [next, old] = [attributes.object as Node | undefined, attributes.oldObject as Node | undefined];
  if (!next) return undefined;
  const reserved = changedKeys(next.metadata.labels, old?.metadata.labels).find((key) => SKEIN_KEY.test(key));
  if (reserved !== undefined) return `may not change ${reserved}`;
  // Volumes are tied to their machine by this label.
  const hostname = next.metadata.labels?.[HOSTNAME_LABEL];
  if (hostname !== name && hostname !== old?.metadata.labels?.[HOSTNAME_LABEL])
    return `may not change ${HOSTNAME_LABEL}`;
  // Alerts trust the marks of reboots and upgrades, which only peers and administrators set.
  const mark = next.metadata.annotations?.[MAINTENANCE];
  if (mark && mark !== old?.metadata.annotations?.[MAINTENANCE] && maintenanceOf(next)?.reason !== 'shutdown')
    return `may only set ${MAINTENANCE} for a shutdown`;
  // The first such node hands the cluster's load balancers to the provider.
  if (
    old &&
    asksForProvider(next) &&
    !asksForProvider(old) &&
    !(lookups.list('', 'nodes') as readonly Node[]).some(asksForProvider)
  )
    return `may not be the first to set ${CLOUD_PROVIDER}: an administrator can annotate its Node`;
  return checkLengths<Node>(attributes, MAX_NODE_ENTRIES, ({ metadata, spec, status }) => [
    Object.keys(metadata.labels ?? {}),
    ...[LAN_NETWORKS_ANNOTATION, INTERNAL_IPS].map((key) => metadata.annotations?.[key]?.split(',')),
    spec?.taints,
    status?.addresses,
    status?.conditions,
  ]);
};

/**
 * NetworkPolicies know a pod by its address. Pods of a runtime without a pod network have addresses of no node's range.
 */
const checkPodStatus: Check = ({ object, oldObject }, name, lookups) => {
  const addressesOf = ({ status }: Pod) => [status?.podIP ?? [], ...(status?.podIPs ?? []).map(({ ip }) => ip)].flat();
  const own = lookups.get('', 'nodes', '', name) as Node | undefined;
  const before = addressesOf(oldObject as Pod);
  const foreign = addressesOf(object as Pod)
    .filter((ip) => !before.includes(ip) && !isInPodRange(own, ip))
    .find((ip) => (lookups.list('', 'nodes') as readonly Node[]).some((node) => isInPodRange(node, ip)));
  return foreign === undefined ? undefined : `may not give a pod the address ${foreign}, which is another node's`;
};

/** The capacity bounds the copies that other machines take from a worker. */
function checkCapacity({ object, oldObject }: AdmissionAttributes, lookups: AdmissionLookups): string | undefined {
  const volume = object as PersistentVolume;
  const capacity = capacityOf(volume);
  if (oldObject && capacity.compare(capacityOf(oldObject as PersistentVolume)) <= 0) return undefined;
  const { namespace = '', name = '' } = volume.spec?.claimRef ?? {};
  const claim = lookups.get('', 'persistentvolumeclaims', namespace, name) as PersistentVolumeClaim | undefined;
  const isAsked = claim && isReservedFor(volume, claim) && capacity.compare(requestOf(claim)) <= 0;
  return isAsked ? undefined : 'may not make a volume larger than its claim asks for';
}

function checkReports(volume: PersistentVolume, before: PersistentVolume, node: string): string | undefined {
  const [next, old] = [reportsOf(volume), reportsOf(before)];
  const other = [...next.keys(), ...homesOfVolume(before)].find(
    (one) => one !== node && !semanticEqual(next.get(one), old.get(one)),
  );
  return other === undefined ? undefined : `may not report for node ${other}`;
}

const checkVolume: Check = (attributes, node, lookups) => {
  const { operation, object, oldObject } = attributes;
  if (operation === 'UPDATE')
    return (
      checkHomes(attributes) ??
      checkReports(object as PersistentVolume, oldObject as PersistentVolume, node) ??
      checkCapacity(attributes, lookups)
    );
  if (operation === 'DELETE') {
    const { spec, status } = oldObject as PersistentVolume;
    const isDue = spec?.persistentVolumeReclaimPolicy === 'Delete' && status?.phase === 'Released';
    return isDue ? undefined : 'may only delete a released volume whose reclaim policy is Delete';
  }
  const volume = object as PersistentVolume;
  const { metadata, spec } = volume;
  // A second attempt, from before the worker has seen the first, fails as AlreadyExists.
  if (lookups.get('', 'persistentvolumes', '', metadata.name ?? '')) return undefined;
  const { namespace = '', name = '', uid } = spec?.claimRef ?? {};
  const claim = lookups.get('', 'persistentvolumeclaims', namespace, name) as PersistentVolumeClaim | undefined;
  const isAsked = claim && claim.metadata.uid === uid && provisionerOf(claim) === node && !claim.spec?.volumeName;
  const storageClass = lookups.get('storage.k8s.io', 'storageclasses', '', spec?.storageClassName ?? '') as
    { readonly provisioner?: string; readonly mountOptions?: readonly string[] } | undefined;
  const isOwn =
    metadata.name === `pvc-${uid}` &&
    spec?.csi !== undefined &&
    spec.csi.volumeHandle === metadata.name &&
    storageClass?.provisioner === SKEIN_DRIVER &&
    semanticEqual(spec.mountOptions, storageClass.mountOptions) &&
    homesOfVolume(volume).join() === node &&
    metadata.finalizers?.includes(DATA_FINALIZER) === true;
  if (!isAsked || !isOwn) return 'may only create the volume of a claim that was assigned to it';
  return checkHomes(attributes) ?? checkCapacity(attributes, lookups);
};

/** A worker hands a claim back when it has no room. */
const checkClaim: Check = (attributes, name) => {
  const isHandedBack =
    provisionerOf(attributes.oldObject as PersistentVolumeClaim) === name &&
    attributes.object?.metadata.annotations?.[ANNOTATION.selectedNode] === undefined;
  return isHandedBack ? undefined : 'may only hand back a claim that was assigned to it';
};

const checkVolumeLease: Check = (attributes, node, lookups) => {
  const { operation, namespace, object, oldObject } = attributes;
  const name = volumeOfLease(namespace, attributes.name) ?? '';
  const holder = (object as Lease).spec?.holderIdentity;
  if (holder && holder !== node && holder !== (oldObject as Lease | undefined)?.spec?.holderIdentity)
    return 'may not give a volume to another node';
  const volume = lookups.get('', 'persistentvolumes', '', name) as PersistentVolume | undefined;
  if (operation === 'CREATE' && !(volume && hasOrMounts(node, volume, lookups)))
    return 'may only take the write lease of a volume that it has or mounts';
  return checkOwner(attributes, 'PersistentVolume', name, membersOf(object as Lease));
};

const checkSnapshotStatus: Check = (attributes) => {
  // Another handle would make a restore of this snapshot read a different snapshot's data.
  const handleOf = (one: KubeObject | undefined) =>
    (one as { status?: { snapshotHandle?: string } }).status?.snapshotHandle;
  const handle = handleOf(attributes.object);
  const isOwn = handle === undefined || handle === attributes.name || handle === handleOf(attributes.oldObject);
  return isOwn ? undefined : 'may not change status.snapshotHandle';
};

const checkOwnedByNode: Check = (attributes, node) => checkOwner(attributes, 'Node', node);

const CHECKS: Readonly<Partial<Record<Target, Check>>> = {
  nodes: checkNode,
  'nodes/status': checkNode,
  'pods/status': checkPodStatus,
  events: checkEvent,
  'node Lease': checkOwnedByNode,
  'volume Lease': checkVolumeLease,
  persistentvolumes: checkVolume,
  persistentvolumeclaims: checkClaim,
  'volumesnapshotcontents.snapshot.storage.k8s.io': checkHomes,
  'volumesnapshotcontents/status.snapshot.storage.k8s.io': checkSnapshotStatus,
  'csinodes.storage.k8s.io': checkOwnedByNode,
};

function targetOf({ group, resource, subresource, namespace, name }: AdmissionAttributes, node: string): string {
  const path = `${resource}${subresource && `/${subresource}`}${group && `.${group}`}`;
  if (path !== 'leases.coordination.k8s.io') return path;
  if (namespace === FENCING_NAMESPACE && name === permitLeaseName(node)) return 'permit Lease';
  // NodeRestriction refuses any other Lease than the node's own.
  return volumeOfLease(namespace, name) === undefined ? 'node Lease' : 'volume Lease';
}

const checkWrite: Check = (attributes, node, lookups) => {
  const { operation, object, oldObject, isReinvocation } = attributes;
  const target = targetOf(attributes, node);
  if (!isTarget(target)) return `may not write ${target}`;
  // The worker's own fields were checked before the webhooks added theirs.
  const unlisted = isReinvocation ? undefined : unlistedChange(target, operation, object, oldObject);
  return unlisted ?? CHECKS[target]?.(attributes, node, lookups);
};

/** Writes that NodeRestriction would refuse, and leaves to this plugin. */
export function isLeftToWorkerRestriction(attributes: AdmissionAttributes): boolean {
  const worker = workerOf(attributes.user);
  const left: readonly string[] = ['permit Lease', 'volume Lease', 'persistentvolumeclaims'] satisfies Target[];
  return worker !== undefined && left.includes(targetOf(attributes, worker.name));
}

export const workerRestriction: AdmissionPlugin = {
  name: 'WorkerRestriction',
  handles: ({ user }) => nodeNameOf(user) !== undefined,
  admit(attributes, lookups) {
    const { user, group, resource, operation, object } = attributes;
    const worker = workerOf(user);
    const isNode = group === '' && resource === 'nodes';
    const isJoin = worker !== undefined && isNode && operation === 'CREATE' && user.groups.includes(JOINING_GROUP);
    // Again, on the newest state: an apply that was authorized just before the removal would create the Node again.
    if (worker && !isJoin && workerIdOf(lookups.get('', 'nodes', '', worker.name)) !== worker.id)
      throw forbidden(attributes, attributes.name, `the worker ${worker.name} is not registered`);
    if (isJoin && object) {
      // A plugin may be run twice.
      delete object.metadata.labels?.[KUBELET_LABEL];
      delete object.metadata.annotations?.[WORKER_ID];
    }
    const problem =
      (isNode ? protectedChange(attributes) : undefined) ?? (worker && checkWrite(attributes, worker.name, lookups));
    if (problem !== undefined)
      throw forbidden(attributes, attributes.name, `node ${JSON.stringify(nodeNameOf(user))} ${problem}`);
    if (!isJoin || !object) return;
    object.metadata.labels = { ...object.metadata.labels, [KUBELET_LABEL]: WORKER_KUBELET };
    object.metadata.annotations = { ...object.metadata.annotations, [WORKER_ID]: worker.id };
  },
};
