/** Which node serves a volume that is shared over NFS, and at which loopback address. Pure. */
import { createHash } from 'node:crypto';
import { isShuttingDown } from '../../api/skein/maintenance.js';
import { isReady } from '../../api/readiness.js';
import { annotationOf, COPIES, nodesOfVolume, usableCopies } from '../../api/storage/claims.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, Pod } from '../../api/types/core-v1.js';
import { mountsNfs, workerIdOf, type WorkerName } from '../../api/workers/nodes.js';
import { lastHolderOf } from '../replicated/lease-plan.js';

/** Only root can listen on these ports, and the kernel's NFS client takes its own from 665 up. */
export const SERVER_PORT = 648;
export const TUNNEL_PORT = 649;
export const CLIENT_PORTS = { first: 665, last: 1023 } as const;

/** The same after a restart of the agent: the kernel reconnects to the address that it mounted. */
export function loopbackAddressOf(volume: string): string {
  const hash = createHash('sha256').update(volume).digest();
  return `127.${hash.readUInt8(0) | 0x80}.${hash.readUInt8(1)}.${(hash.readUInt8(2) % 254) + 1}`;
}

/** Whether the worker of a certificate is still registered, and trusted with NFS. */
export const mayMount = ({ id }: WorkerName, node: Node | undefined): boolean =>
  workerIdOf(node) === id && mountsNfs(node);

/** The time that killed containers get to send their last writes. */
const FLUSH_MS = 30_000;

/** Whether a pod's containers should have ended. The time of a deletion is the end of its grace period. */
export const isOverdue = (pod: Pod | undefined, nowMs: number): boolean =>
  !pod || nowMs > Date.parse(pod.metadata.deletionTimestamp ?? '') + FLUSH_MS;

export interface Placement {
  readonly volume: PersistentVolume;
  readonly lease: Lease | undefined;
  readonly nodeNamed: (name: string) => Node | undefined;
  readonly self: string;
}

/**
 * All nodes make the same choice, so that they ask the same node to take over. Returns undefined if no node with the
 * data is alive.
 */
export function serverOf({ volume, lease, nodeNamed, self }: Placement): string | undefined {
  if (annotationOf(volume, COPIES) === undefined) return nodesOfVolume(volume)[0];
  const isAlive = (name: string) => name === self || isReady(nodeNamed(name));
  const holder = lease?.spec?.holderIdentity;
  if (holder && isAlive(holder)) return holder;
  const candidates = [lastHolderOf(lease) ?? '', ...usableCopies(volume, isAlive).toSorted()].filter(isAlive);
  return candidates.find((name) => nodeNamed(name)?.spec?.unschedulable !== true) ?? candidates[0];
}

/** Whether this node is cordoned or shuts down, and another can take the volume: then it moves without loss. */
export function shouldHandOver({ volume, nodeNamed, self }: Omit<Placement, 'lease'>): boolean {
  const isLeaving = (name: string) => nodeNamed(name)?.spec?.unschedulable === true || isShuttingDown(nodeNamed(name));
  if (!isLeaving(self)) return false;
  const isAlive = (name: string) => name === self || isReady(nodeNamed(name));
  return usableCopies(volume, isAlive).some((name) => isAlive(name) && !isLeaving(name));
}

/**
 * Whether this node shuts down and has no client to wait for. Pods on nodes that shut down with it still have to flush
 * their writes, but other pods would keep it for ever.
 */
export function shutsDownAlone(nodes: readonly Node[], self: string): boolean {
  const leaving = nodes.filter(isShuttingDown);
  return leaving.length === 1 && leaving[0]?.metadata.name === self;
}
