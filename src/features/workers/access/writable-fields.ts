/**
 * Everything that a worker may write. A kind, an operation or a field that is not listed is refused, so whatever peers
 * learn to act on later is out of a worker's reach by default. Workers are upgraded last, so a field
 * stays listed for one release after they stop writing it. Pure.
 *
 * A trailing `*` stands for any rest of a name, and a leading `-` allows only the field's removal.
 */
import { CLOUD_PROVIDER, INTERNAL_IPS, PROVIDED_NODE_IP } from '../../../api/cloud-nodes.js';
import { PERMIT_REQUEST, PERMITS } from '../../../api/federation/fencing.js';
import type { KubeObject } from '../../../api/object.js';
import { MAINTENANCE } from '../../../api/skein/maintenance.js';
import { LAN_ANNOTATION, LAN_NETWORKS_ANNOTATION, NETWORK_ANNOTATION } from '../../../api/skein/node-lans.js';
import { ANNOTATION, BEHIND, COPIES, POOL_BYTES, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import { HOLDERS } from '../../../api/storage/holder-reports.js';
import { semanticEqual } from '../../../api/strategy/equality.js';
import { CA_ANNOTATION, MESH_ANNOTATION } from '../../../api/workers/nodes.js';
import { isRecord } from '../../../base/is-record.js';
import type { AdmissionAttributes } from '../../../security/admission/admission.js';

type Writable = Readonly<Partial<Record<AdmissionAttributes['operation'], readonly string[]>>>;

const below =
  (parent: string) =>
  (...names: string[]) =>
    names.map((name) => `${parent}.${name}`);
const [labels, annotations] = [below('metadata.labels'), below('metadata.annotations')];
const [spec, status] = [below('spec'), below('status')];
const [OWNERS, FINALIZERS] = ['metadata.ownerReferences', 'metadata.finalizers'];
const createOrUpdate = (...fields: string[]): Writable => ({ CREATE: fields, UPDATE: fields });

const NODE = [
  ...labels('*'),
  ...annotations(MESH_ANNOTATION, CA_ANNOTATION, MAINTENANCE),
  ...annotations(LAN_ANNOTATION, LAN_NETWORKS_ANNOTATION, NETWORK_ANNOTATION),
  ...annotations(CLOUD_PROVIDER, INTERNAL_IPS, PROVIDED_NODE_IP, 'csi.volume.kubernetes.io/nodeid'),
  ...spec('providerID'),
];
const LEASE = spec('holderIdentity', 'leaseDurationSeconds', 'acquireTime', 'renewTime', 'leaseTransitions');
const REPEATED_EVENT = ['count', 'lastTimestamp', 'message'];

export const WRITABLE = {
  nodes: { CREATE: [...NODE, ...spec('taints'), ...status('*')], UPDATE: NODE, DELETE: [] },
  'nodes/status': { UPDATE: [...NODE, ...status('*')] },
  pods: { DELETE: [] },
  'pods/status': { UPDATE: status('*') },
  events: {
    CREATE: [...REPEATED_EVENT, 'involvedObject', 'type', 'reason', 'firstTimestamp', 'source', 'reporting*'],
    UPDATE: REPEATED_EVENT,
  },
  'node Lease': { ...createOrUpdate(...LEASE, OWNERS), DELETE: [] },
  'permit Lease': createOrUpdate(...labels(PERMITS), ...annotations(PERMIT_REQUEST), ...spec('holderIdentity')),
  // A release removes all annotations.
  'volume Lease': createOrUpdate(...LEASE, OWNERS, ...annotations(`${SKEIN_DRIVER}/*`), '-metadata.annotations.*'),
  persistentvolumes: {
    CREATE: [
      FINALIZERS,
      ...annotations(ANNOTATION.provisionedBy, COPIES),
      ...spec('accessModes', 'capacity', 'claimRef', 'mountOptions', 'nodeAffinity', 'storageClassName', 'volumeMode'),
      ...spec('persistentVolumeReclaimPolicy', 'csi.driver', 'csi.volumeHandle', 'csi.volumeAttributes'),
      ...status('phase', 'lastPhaseTransitionTime'),
    ],
    UPDATE: [`-${FINALIZERS}`, ...annotations(COPIES, BEHIND, HOLDERS), ...spec('capacity')],
    DELETE: [],
  },
  persistentvolumeclaims: { UPDATE: annotations(ANNOTATION.selectedNode, POOL_BYTES) },
  'persistentvolumeclaims/status': {
    UPDATE: status('capacity', 'conditions', 'allocatedResources', 'allocatedResourceStatuses'),
  },
  'volumesnapshotcontents.snapshot.storage.k8s.io': { UPDATE: [`-${FINALIZERS}`, ...annotations(COPIES)] },
  'volumesnapshotcontents/status.snapshot.storage.k8s.io': {
    UPDATE: status('readyToUse', 'snapshotHandle', 'creationTime', 'restoreSize', 'error'),
  },
  'csinodes.storage.k8s.io': { ...createOrUpdate(OWNERS, ...spec('drivers')), DELETE: [] },
  'resourceslices.resource.k8s.io': { DELETE: [] },
} as const satisfies Record<string, Writable>;

export type Target = keyof typeof WRITABLE;

export const isTarget = (name: string): name is Target => Object.hasOwn(WRITABLE, name);

/** The request's path or the API server determines these. */
const BOOKKEEPING = [
  'apiVersion',
  'kind',
  ...below('metadata')(
    'name',
    'namespace',
    'uid',
    'resourceVersion',
    'generation',
    'creationTimestamp',
    'managedFields',
  ),
];
/** The fields whose members are judged one by one. */
const PARENTS = new Set(['metadata', 'metadata.labels', 'metadata.annotations', 'spec', 'spec.csi', 'status']);

/** Yields the paths of the fields that differ. Those that were only removed or shortened have a leading `-`. */
function* changes(next: unknown, old: unknown, parent = ''): Generator<string> {
  const membersOf = (value: unknown) => new Map(isRecord(value) ? Object.entries(value) : []);
  const [now, before] = [membersOf(next), membersOf(old)];
  for (const key of new Set([...now.keys(), ...before.keys()])) {
    const [path, is, was] = [parent + key, now.get(key), before.get(key)];
    if (PARENTS.has(path)) yield* changes(is, was, `${path}.`);
    else if (!BOOKKEEPING.includes(path) && !semanticEqual(is, was)) yield isRemoval(is, was) ? `-${path}` : path;
  }
}

function isRemoval(is: unknown, was: unknown): boolean {
  if (!Array.isArray(is) || !Array.isArray(was)) return is === undefined;
  const former = new Set(was);
  return is.every((item) => former.has(item));
}

/** Returns why the list does not allow the write. */
export function unlistedChange(
  target: Target,
  operation: AdmissionAttributes['operation'],
  object: KubeObject | undefined,
  oldObject: KubeObject | undefined,
): string | undefined {
  const allowed = (WRITABLE[target] as Writable)[operation];
  if (!allowed) return `may not ${operation.toLowerCase()} it`;
  const isListed = (path: string) =>
    allowed.some((one) => (one.endsWith('*') ? path.startsWith(one.slice(0, -1)) : one === path));
  for (const change of object ? changes(object, oldObject) : []) {
    const path = change.replace(/^-/, '');
    if (!isListed(change) && !isListed(path)) return `may not change ${path}`;
  }
  return undefined;
}
