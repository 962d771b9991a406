/** How the Node conditions of reboots and drains are written. Pure. */
import { withCondition } from '../../api/conditions.js';
import type { Node, NodeCondition } from '../../api/types/core-v1.js';

/** Returns the merge patch of the Node's status that sets or removes a condition, if it needs one. */
export function conditionPatch(
  { metadata, status }: Node,
  type: string,
  wanted: { readonly status?: string; readonly reason: string; readonly message: string } | undefined,
  nowMs: number,
): object | undefined {
  const all = status?.conditions ?? [];
  const present = all.find((one) => one.type === type);
  const next = wanted && { type, status: wanted.status ?? 'True', reason: wanted.reason, message: wanted.message };
  const isSame = present?.status === next?.status && present?.reason === next?.reason;
  if (isSame && (present?.message ?? '') === (next?.message ?? '')) return undefined;
  const conditions = next ? withCondition<NodeCondition>(all, next, nowMs) : all.filter((one) => one !== present);
  return { metadata: { resourceVersion: metadata.resourceVersion }, status: { conditions } };
}
