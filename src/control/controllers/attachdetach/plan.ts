/**
 * To which nodes a CSI driver's volume is to be attached (upstream's attach-detach controller). Pure.
 *
 * | attachment to a node | next |
 * |---|---|
 * | pods there have the volume, none is there | made, unless only one node may have the volume and another still does |
 * | no pod there has it | deleted, once that node has given up the right to write to it |
 * | pods there have it, but another node has the right to write | deleted: they would wait for each other |
 *
 * So a lost machine's volume is free as soon as the machine has certainly stopped writing, without anybody's help.
 */
import { isForOneNode } from '../../../api/storage/attachments.js';
import type { PersistentVolume } from '../../../api/types/core-v1.js';
import type { VolumeAttachment } from '../../../api/types/storage-v1.js';

export interface AttachPlan {
  readonly attach: readonly string[];
  readonly detach: readonly VolumeAttachment[];
  /** Nodes that have to wait, with the one they wait for. */
  readonly blocked: readonly { readonly node: string; readonly by: string }[];
}

/**
 * @param users nodes with pods that have the volume.
 * @param holder the node that may write to it; empty when none may, or nobody asks.
 */
export function planAttachments(
  volume: PersistentVolume | undefined,
  users: ReadonlySet<string>,
  present: readonly VolumeAttachment[],
  holder: string,
): AttachPlan {
  const isTaken = volume !== undefined && isForOneNode(volume) && users.has(holder);
  const idle = present.filter(
    ({ metadata, spec }) => (isTaken || !users.has(spec.nodeName)) && !metadata.deletionTimestamp,
  );
  const detach = idle.filter(({ spec }) => spec.nodeName !== holder);
  const missing = [...users].filter((node) => !present.some(({ spec }) => spec.nodeName === node)).toSorted();
  if (!volume) return { attach: [], detach, blocked: [] };
  if (!isForOneNode(volume)) return { attach: missing, detach, blocked: [] };
  const [other] = present;
  if (other) return { attach: [], detach, blocked: missing.map((node) => ({ node, by: other.spec.nodeName })) };
  // Of several that want it the one goes first that may write.
  const first = missing.includes(holder) ? holder : missing[0];
  return { attach: first === undefined ? [] : [first], detach, blocked: [] };
}
