/** Which node a user is: kubelets are `system:node:NAME` in the group `system:nodes`. */
import type { Subject } from '../authorizer.js';

export const NODES_GROUP = 'system:nodes';
const NODE_USER_PREFIX = 'system:node:';

/**
 * Returns undefined if the user is not a node, and an empty name if it is in the nodes' group but cannot be identified.
 */
export function nodeNameOf({ name, groups }: Subject): string | undefined {
  if (!groups.includes(NODES_GROUP)) return undefined;
  return name.startsWith(NODE_USER_PREFIX) ? name.slice(NODE_USER_PREFIX.length) : '';
}
