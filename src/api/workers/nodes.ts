/**
 * How a worker shows in the API: its Node is its registration, and its certificate names the id that the Node holds.
 * Pure.
 */
import { isRecord } from '../../base/is-record.js';
import { KUBELET_LABEL } from '../skein/node-kinds.js';
import type { KubeObject } from '../object.js';
import { isReady } from '../readiness.js';
import type { Node } from '../types/core-v1.js';
import { inNetwork, parseAddress, parseNetwork } from '../../base/ip-address.js';

/** The value of {@link KUBELET_LABEL}. */
export const WORKER_KUBELET = 'worker';
/** No node may set labels or annotations with this prefix. */
export const PROTECTED_PREFIX = 'worker.skein.dev/';
/** Annotation: the hash of the key that the worker joined with. Its certificates count only while its Node has it. */
export const WORKER_ID = `${PROTECTED_PREFIX}id`;
/** Label: the worker serves Ingresses and Gateways, and gets their TLS keys. */
export const INGRESS_LABEL = `${PROTECTED_PREFIX}ingress`;
/** Label: the worker may keep copies of volumes whose pods run elsewhere. */
export const COPIES_LABEL = `${PROTECTED_PREFIX}volume-copies`;
/** Label: the worker may mount volumes over NFS, and so reach the whole file system that each of them is on. */
export const NFS_LABEL = `${PROTECTED_PREFIX}nfs`;
/** Annotation by the worker: its attributes for the pod network, as JSON. */
export const MESH_ANNOTATION = 'skein.dev/worker-mesh';
/** Annotation by the worker: the hash of the CA certificate that signed its own. */
export const CA_ANNOTATION = 'skein.dev/ca-hash';

export const WORKERS_GROUP = 'skein:workers';
/** No certificate has this group: a peer adds it to the one write that registers a worker. */
export const JOINING_GROUP = 'skein:joining-worker';
const ID_GROUP_PREFIX = 'skein:worker:';
const NODE_USER_PREFIX = 'system:node:';

type Described = Pick<KubeObject, 'metadata'> | undefined;

export const workerIdOf = (node: Described): string | undefined => node?.metadata.annotations?.[WORKER_ID];
export const isWorkerNode = (node: Described): boolean => node?.metadata.labels?.[KUBELET_LABEL] === WORKER_KUBELET;

/**
 * A demoted peer's Node is still ready from before. Only the running worker annotates it, and by then it has deleted
 * the cluster's keys.
 */
export const isReadyWorker = (node: Node | undefined): boolean =>
  isReady(node) && node?.metadata.annotations?.[CA_ANNOTATION] !== undefined;

/** Whether the Node is a worker's whose certificate another CA signed. */
export const isOfOtherCa = (node: Described, caHash: string): boolean =>
  isWorkerNode(node) && (node?.metadata.annotations?.[CA_ANNOTATION] ?? caHash) !== caHash;

const isAllowedBy = (label: string) => (node: Described) =>
  (!isWorkerNode(node) && workerIdOf(node) === undefined) || node?.metadata.labels?.[label] === 'true';

export const servesIngresses = isAllowedBy(INGRESS_LABEL);
export const takesVolumeCopies = isAllowedBy(COPIES_LABEL);
export const mountsNfs = isAllowedBy(NFS_LABEL);

export function isInPodRange(node: Node | undefined, text: string): boolean {
  const address = parseAddress(text);
  const ranges = [node?.spec?.podCIDR ?? '', ...(node?.spec?.podCIDRs ?? [])].flatMap(
    (cidr) => parseNetwork(cidr) ?? [],
  );
  return address !== undefined && ranges.some((range) => inNetwork(address, range));
}

export interface WorkerName {
  readonly name: string;
  readonly id: string;
}

/** The id is a group, so that it stays with a session token made from the certificate. */
export const workerUser = ({ name, id }: WorkerName) => ({
  name: NODE_USER_PREFIX + name,
  groups: ['system:nodes', WORKERS_GROUP, ID_GROUP_PREFIX + id],
});

/** The inverse. Undefined for other users; a user of the group that is malformed gets a name that no Node has. */
export function workerOf({
  name,
  groups,
}: {
  readonly name: string;
  readonly groups: readonly string[];
}): WorkerName | undefined {
  if (!groups.includes(WORKERS_GROUP)) return undefined;
  const isNode = name.startsWith(NODE_USER_PREFIX) && groups.includes('system:nodes');
  const id = groups.find((group) => group.startsWith(ID_GROUP_PREFIX))?.slice(ID_GROUP_PREFIX.length) ?? '';
  return { name: isNode ? name.slice(NODE_USER_PREFIX.length) : '', id };
}

const MAX_ANNOTATION_LENGTH = 4_096;

/** Returns the attributes that a worker has written to its Node. */
export function meshAttributesOf({ metadata }: Node): Readonly<Record<string, unknown>> {
  const text = metadata.annotations?.[MESH_ANNOTATION] ?? '';
  try {
    const value: unknown = text.length <= MAX_ANNOTATION_LENGTH && JSON.parse(text);
    return isRecord(value) ? value : {};
  } catch {
    return {};
  }
}
