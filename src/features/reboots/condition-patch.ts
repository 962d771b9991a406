/** The Node conditions of reboots are either true or absent. Pure. */
import { withCondition } from '../../api/conditions.js';
import type { Node, NodeCondition } from '../../api/types/core-v1.js';

/** Returns the merge patch of the Node's status that sets or removes a true condition, if it needs one. */
export function conditionPatch(
  { metadata, status }: Node,
  type: string,
  wanted: { readonly reason: string; readonly message: string } | undefined,
  nowMs: number,
): object | undefined {
  const all = status?.conditions ?? [];
  const present = all.find((one) => one.type === type);
  const isSame = present?.status === 'True' && present.reason === wanted?.reason && present.message === wanted?.message;
  if (wanted ? isSame : !present) return undefined;
  const conditions = wanted
    ? withCondition<NodeCondition>(all, { type, status: 'True', reason: wanted.reason, message: wanted.message }, nowMs)
    : all.filter((one) => one !== present);
  return { metadata: { resourceVersion: metadata.resourceVersion }, status: { conditions } };
}
