/**
 * WorkerRestriction: what a worker may change beyond NodeRestriction's rules, and what it may not although a kubelet
 * may. The authorizer has decided which existing objects are its own; this decides about new objects and about fields.
 */
import { asksForProvider, CLOUD_PROVIDER, INTERNAL_IPS } from '../../../api/cloud-nodes.js';
import { forbidden } from '../../../api/errors.js';
import { FENCING_NAMESPACE, PERMIT_REQUEST, permitLeaseName, PERMITS } from '../../../api/federation/fencing.js';
import { MAINTENANCE } from '../../../api/skein/maintenance.js';
import { KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import { LAN_ANNOTATION, LAN_NETWORKS_ANNOTATION } from '../../../api/skein/node-lans.js';
import type { KubeObject } from '../../../api/object.js';
import {
  ANNOTATION,
  BEHIND,
  capacityOf,
  claimNamesOf,
  COPIES,
  DATA_FINALIZER,
  isReservedFor,
  requestOf,
  SKEIN_DRIVER,
} from '../../../api/storage/claims.js';
import { HOLDERS, reportsOf } from '../../../api/storage/holder-reports.js';
import { semanticEqual } from '../../../api/strategy/equality.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import {
  CA_ANNOTATION,
  isInPodRange,
  MESH_ANNOTATION,
  JOINING_GROUP,
  workerIdOf,
  PROTECTED_PREFIX,
  WORKER_ID,
  WORKER_KUBELET,
  workerOf,
  type WorkerName,
} from '../../../api/workers/nodes.js';
import { nodeNameOf } from '../../../security/authz/node/node-identity.js';
import { homesOfVolume, provisionerOf, volumeOfLease } from './assignments.js';
import type { AdmissionAttributes, AdmissionLookups, AdmissionPlugin } from '../../../security/admission/admission.js';

/** Why the write is refused; undefined if it is not. */
type Check = (attributes: AdmissionAttributes, worker: WorkerName, lookups: AdmissionLookups) => string | undefined;

const HOSTNAME_LABEL = 'kubernetes.io/hostname';

function changedKeys(next: object = {}, old: object = {}): string[] {
  const [now, before] = [new Map(Object.entries(next)), new Map(Object.entries(old))];
  return [...new Set([...now.keys(), ...before.keys()])].filter((key) => !semanticEqual(now.get(key), before.get(key)));
}

interface Changeable {
  readonly labels?: readonly string[];
  readonly annotations?: readonly string[];
  readonly spec?: readonly string[];
  readonly finalizers?: boolean;
}

/** Finalizers may only be removed. */
function onlyChanges({ object, oldObject }: AdmissionAttributes, may: Changeable): string | undefined {
  if (!object || !oldObject) return undefined;
  const [next, old] = [object.metadata, oldObject.metadata];
  const specOf = (one: KubeObject) => (one as { spec?: object }).spec;
  const isReleased = may.finalizers === true && (next.finalizers ?? []).every((one) => old.finalizers?.includes(one));
  const [field] = [
    ...changedKeys(next.labels, old.labels).filter((key) => !may.labels?.includes(key)),
    ...changedKeys(next.annotations, old.annotations).filter((key) => !may.annotations?.includes(key)),
    ...changedKeys(specOf(object), specOf(oldObject)).filter((key) => !may.spec?.includes(key)),
    ...(semanticEqual(next.ownerReferences, old.ownerReferences) ? [] : ['ownerReferences']),
    ...(isReleased || semanticEqual(next.finalizers, old.finalizers) ? [] : ['finalizers']),
  ];
  return field === undefined ? undefined : `may not change ${field}`;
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
/**
 * The annotations that a worker reports about itself. skein's other labels and annotations are written by peers, which
 * act on them.
 */
const OWN_ANNOTATIONS = new Set([
  MESH_ANNOTATION,
  CA_ANNOTATION,
  LAN_ANNOTATION,
  LAN_NETWORKS_ANNOTATION,
  CLOUD_PROVIDER,
  INTERNAL_IPS,
  MAINTENANCE,
]);

const checkNode: Check = ({ object, oldObject }, { name }, lookups) => {
  const [next, old] = [object as Node | undefined, oldObject as Node | undefined];
  if (!next) return undefined;
  const [reserved] = [
    ...changedKeys(next.metadata.labels, old?.metadata.labels),
    ...changedKeys(next.metadata.annotations, old?.metadata.annotations).filter((key) => !OWN_ANNOTATIONS.has(key)),
  ].filter((key) => SKEIN_KEY.test(key));
  if (reserved !== undefined) return `may not change ${reserved}`;
  // Volumes are tied to their machine by this label.
  const hostname = next.metadata.labels?.[HOSTNAME_LABEL];
  if (hostname !== name && hostname !== old?.metadata.labels?.[HOSTNAME_LABEL])
    return `may not change ${HOSTNAME_LABEL}`;
  // A finalizer would keep it registered after its removal.
  if (!semanticEqual(next.metadata.finalizers, old?.metadata.finalizers)) return 'may not change finalizers';
  // The first such node hands the cluster's load balancers to the provider.
  if (
    old &&
    asksForProvider(next) &&
    !asksForProvider(old) &&
    !(lookups.list('', 'nodes') as readonly Node[]).some(asksForProvider)
  )
    return `may not be the first to set ${CLOUD_PROVIDER}: an administrator can annotate its Node`;
  const may = old ? ['providerID'] : ['providerID', 'taints'];
  const field = changedKeys(next.spec, old?.spec).find((key) => !may.includes(key));
  return field === undefined ? undefined : `may not change spec.${field}`;
};

/**
 * NetworkPolicies know a pod by its address. Pods of a runtime without a pod network have addresses of no node's range.
 */
const checkPodStatus: Check = ({ object, oldObject }, { name }, lookups) => {
  const addressesOf = ({ status }: Pod) => [status?.podIP ?? [], ...(status?.podIPs ?? []).map(({ ip }) => ip)].flat();
  const own = lookups.get('', 'nodes', '', name) as Node | undefined;
  const before = addressesOf(oldObject as Pod);
  const foreign = addressesOf(object as Pod)
    .filter((ip) => !before.includes(ip) && !isInPodRange(own, ip))
    .find((ip) => (lookups.list('', 'nodes') as readonly Node[]).some((node) => isInPodRange(node, ip)));
  return foreign === undefined ? undefined : `may not give a pod the address ${foreign}, which is another node's`;
};

const VOLUME_FIELDS = new Set([
  'accessModes',
  'capacity',
  'claimRef',
  'csi',
  'mountOptions',
  'nodeAffinity',
  'persistentVolumeReclaimPolicy',
  'storageClassName',
  'volumeMode',
]);
const CSI_FIELDS = new Set(['driver', 'volumeHandle', 'volumeAttributes']);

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

const checkVolume: Check = (attributes, { name: node }, lookups) => {
  const { operation, object, oldObject } = attributes;
  if (operation === 'UPDATE')
    return (
      onlyChanges(attributes, { annotations: [COPIES, BEHIND, HOLDERS], spec: ['capacity'], finalizers: true }) ??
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
    Object.keys(spec).every((field) => VOLUME_FIELDS.has(field)) &&
    Object.keys(spec.csi).every((field) => CSI_FIELDS.has(field)) &&
    metadata.finalizers?.includes(DATA_FINALIZER) === true;
  if (!isAsked || !isOwn) return 'may only create the volume of a claim that was assigned to it';
  const blank = { metadata: { finalizers: metadata.finalizers }, spec } as KubeObject;
  return (
    onlyChanges({ ...attributes, oldObject: blank }, { annotations: [ANNOTATION.provisionedBy, COPIES] }) ??
    checkCapacity(attributes, lookups)
  );
};

/** A worker hands a claim back when it has no room. */
const checkClaim: Check = (attributes, { name }) => {
  const isHandedBack =
    provisionerOf(attributes.oldObject as PersistentVolumeClaim) === name &&
    attributes.object?.metadata.annotations?.[ANNOTATION.selectedNode] === undefined;
  if (!isHandedBack) return 'may only hand back a claim that was assigned to it';
  return onlyChanges(attributes, { annotations: [ANNOTATION.selectedNode] });
};

function usesVolume(node: string, volume: PersistentVolume, lookups: AdmissionLookups): boolean {
  const { namespace = '', name = '' } = volume.spec?.claimRef ?? {};
  const claim = lookups.get('', 'persistentvolumeclaims', namespace, name) as PersistentVolumeClaim | undefined;
  if (!claim || !isReservedFor(volume, claim)) return false;
  const pods = lookups.list('', 'pods', namespace) as readonly Pod[];
  return pods.some((pod) => pod.spec?.nodeName === node && claimNamesOf(pod).includes(name));
}

const isPermitLease = ({ namespace, object }: AdmissionAttributes, node: string) =>
  namespace === FENCING_NAMESPACE && object?.metadata.name === permitLeaseName(node);

const checkLease: Check = (attributes, { name: node }, lookups) => {
  const { operation, namespace, object, oldObject } = attributes;
  if (isPermitLease(attributes, node)) {
    const may = { labels: [PERMITS], annotations: [PERMIT_REQUEST], spec: ['holderIdentity'] };
    return onlyChanges({ ...attributes, oldObject: oldObject ?? { metadata: {} } }, may);
  }
  const name = volumeOfLease(namespace, object?.metadata.name);
  // NodeRestriction decides about all others.
  if (name === undefined) return undefined;
  // Controllers find other Leases of this namespace by their labels.
  const [label] = changedKeys(object?.metadata.labels, oldObject?.metadata.labels);
  if (label !== undefined) return `may not change ${label}`;
  // Others decide how the store treats the Lease. A release removes them all.
  const notes = object?.metadata.annotations ?? {};
  const note = changedKeys(notes, oldObject?.metadata.annotations).find(
    (key) => Object.hasOwn(notes, key) && !key.startsWith(`${SKEIN_DRIVER}/`),
  );
  if (note !== undefined) return `may not change ${note}`;
  const holder = (object as Lease).spec?.holderIdentity;
  if (holder && holder !== node && holder !== (oldObject as Lease | undefined)?.spec?.holderIdentity)
    return 'may not give a volume to another node';
  if (operation !== 'CREATE') return undefined;
  const volume = lookups.get('', 'persistentvolumes', '', name) as PersistentVolume | undefined;
  const isOwn = volume && (homesOfVolume(volume).includes(node) || usesVolume(node, volume, lookups));
  return isOwn ? undefined : 'may only take the write lease of a volume that it has or mounts';
};

const checkSnapshot: Check = (attributes) => {
  if (attributes.subresource === '') return onlyChanges(attributes, { annotations: [COPIES], finalizers: true });
  // Another handle would make a restore of this snapshot read a different snapshot's data.
  const handleOf = (one: KubeObject | undefined) =>
    (one as { status?: { snapshotHandle?: string } }).status?.snapshotHandle;
  const handle = handleOf(attributes.object);
  const isOwn = handle === undefined || handle === attributes.name || handle === handleOf(attributes.oldObject);
  return isOwn ? undefined : 'may not change status.snapshotHandle';
};

const CHECKS: ReadonlyMap<string, Check> = new Map([
  ['/nodes/', checkNode],
  ['/nodes/status', checkNode],
  ['/pods/status', checkPodStatus],
  ['/persistentvolumes/', checkVolume],
  ['/persistentvolumeclaims/', checkClaim],
  ['coordination.k8s.io/leases/', checkLease],
  ['snapshot.storage.k8s.io/volumesnapshotcontents/', checkSnapshot],
  ['snapshot.storage.k8s.io/volumesnapshotcontents/status', checkSnapshot],
]);

/** Writes that NodeRestriction would refuse, and leaves to this plugin. */
export function isLeftToWorkerRestriction(attributes: AdmissionAttributes): boolean {
  const { user, operation, resource, subresource, namespace, object } = attributes;
  const worker = workerOf(user);
  if (!worker) return false;
  if (resource === 'leases')
    return isPermitLease(attributes, worker.name) || volumeOfLease(namespace, object?.metadata.name) !== undefined;
  return resource === 'persistentvolumeclaims' && subresource === '' && operation === 'UPDATE';
}

export const workerRestriction: AdmissionPlugin = {
  name: 'WorkerRestriction',
  handles: ({ user }) => nodeNameOf(user) !== undefined,
  admit(attributes, lookups) {
    const { user, group, resource, subresource, operation, object } = attributes;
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
      (isNode ? protectedChange(attributes) : undefined) ??
      (worker && CHECKS.get(`${group}/${resource}/${subresource}`)?.(attributes, worker, lookups));
    if (problem !== undefined)
      throw forbidden(attributes, attributes.name, `node ${JSON.stringify(nodeNameOf(user))} ${problem}`);
    if (!isJoin || !object) return;
    object.metadata.labels = { ...object.metadata.labels, [KUBELET_LABEL]: WORKER_KUBELET };
    object.metadata.annotations = { ...object.metadata.annotations, [WORKER_ID]: worker.id };
  },
};
