/**
 * To which nodes a CSI driver's volume is to be attached (upstream's attach-detach controller). Pure.
 *
 * | attachment to a node | next |
 * |---|---|
 * | pods there have the volume, none is there | made, unless only one node may have the volume and another still does |
 * | no pod there has it | deleted, once that node has unmounted it and given up the right to write to it, or is not waited for any more |
 * | pods there have it, but another node has the right to write | deleted: they would wait for each other |
 *
 * So a lost machine's volume is free as soon as the machine has certainly stopped writing, without anybody's help.
 */
import type { Stored } from '../../../api/object.js';
import { inUseName, isForOneNode } from '../../../api/storage/attachments.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Node, PersistentVolume } from '../../../api/types/core-v1.js';
import type { VolumeAttachment } from '../../../api/types/storage-v1.js';
import { isReady } from '../../../api/readiness.js';

export interface AttachPlan {
  readonly attach: readonly string[];
  readonly detach: readonly Stored<VolumeAttachment>[];
  /** Nodes that have to wait, with the one they wait for. */
  readonly blocked: readonly { readonly node: string; readonly by: string }[];
}

/** How long to wait for a lost machine with a volume that no other node requests, in milliseconds; upstream's value. */
export const UNMOUNT_WAIT_MS = 360_000;

/**
 * Whether to revoke write access from a holder without pods, whose Lease has not changed for `idleMs`. Nothing fences a
 * writer to a device: only the deletion of its Node shows that the machine is off.
 */
export function isLeaseAbandoned(
  lease: Lease,
  volume: PersistentVolume,
  holder: Node | undefined,
  idleMs: number,
): boolean {
  if (!holder) return idleMs >= (lease.spec?.leaseDurationSeconds ?? Infinity) * 1_000;
  return volume.spec?.volumeMode !== 'Block' && idleMs >= UNMOUNT_WAIT_MS;
}

/**
 * Whether a node still has to unmount a multi-node volume after a wait of `waitedMs`. For other volumes the Lease shows
 * this.
 */
export function isUnmounting(volume: PersistentVolume | undefined, node: Node | undefined, waitedMs: number): boolean {
  const csi = volume?.spec?.csi;
  if (!csi || isForOneNode(volume) || !node?.status?.volumesInUse?.includes(inUseName(csi.driver, csi.volumeHandle)))
    return false;
  return isReady(node) || waitedMs < UNMOUNT_WAIT_MS;
}

/**
 * @param users nodes with pods that have the volume.
 * @param holder the node that may write to it; empty when none may, or nobody asks.
 * @param isMounted whether a node is to unmount it first.
 */
export function planAttachments(
  volume: PersistentVolume | undefined,
  users: ReadonlySet<string>,
  present: readonly Stored<VolumeAttachment>[],
  holder: string,
  isMounted: (node: string) => boolean = () => false,
): AttachPlan {
  const isTaken = volume !== undefined && isForOneNode(volume) && users.has(holder);
  const idle = present.filter(
    ({ metadata, spec }) => (isTaken || !users.has(spec.nodeName)) && !metadata.deletionTimestamp,
  );
  const detach = idle.filter(({ spec }) => spec.nodeName !== holder && !isMounted(spec.nodeName));
  const missing = [...users].filter((node) => !present.some(({ spec }) => spec.nodeName === node)).toSorted();
  if (!volume) return { attach: [], detach, blocked: [] };
  if (!isForOneNode(volume)) return { attach: missing, detach, blocked: [] };
  const [other] = present;
  if (other) return { attach: [], detach, blocked: missing.map((node) => ({ node, by: other.spec.nodeName })) };
  // When several nodes want the volume, the one that may write comes first.
  const first = missing.includes(holder) ? holder : missing[0];
  return { attach: first === undefined ? [] : [first], detach, blocked: [] };
}
