/**
 * Reports that this node cannot enforce NetworkPolicies, and why, where users will see it: the condition
 * `skein.dev/NetworkPolicyUnenforced` of its Node, and one Event. A node that always could has no such condition.
 */
import { rfc3339, type Clock } from '../../base/clock.js';
import { NODES } from '../../api/resource.js';
import type { Node, NodeCondition } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';

export const UNENFORCED_CONDITION = 'skein.dev/NetworkPolicyUnenforced';

export interface UnenforcedDeps {
  readonly client: Client;
  readonly clock: Clock;
  /** A Warning on the node. */
  readonly nodeEvent: (reason: string, message: string) => void;
}

/** `problem` is undefined when policies are enforced. Does nothing when the Node already reports that. */
export async function reportUnenforced(
  { client, clock, nodeEvent }: UnenforcedDeps,
  nodeName: string,
  problem: string | undefined,
): Promise<void> {
  const node = await client.get<Node>(NODES, '', nodeName);
  const conditions = node.status?.conditions ?? [];
  const present = conditions.find(({ type }) => type === UNENFORCED_CONDITION);
  const status = problem === undefined ? 'False' : 'True';
  const message = problem ?? 'NetworkPolicies are enforced';
  if ((present?.status ?? 'False') === status && (problem === undefined || present?.message === message)) return;
  const at = rfc3339(clock.nowMs());
  const next: NodeCondition = {
    type: UNENFORCED_CONDITION,
    status,
    reason: problem === undefined ? 'Enforced' : 'PacketFilterUnusable',
    message,
    lastHeartbeatTime: at,
    lastTransitionTime: present?.status === status ? (present.lastTransitionTime ?? at) : at,
  };
  const others = conditions.filter((one) => one !== present);
  await client.updateStatus<Node>(NODES, { ...node, status: { ...node.status, conditions: [...others, next] } });
  if (problem !== undefined) nodeEvent('NetworkPolicyUnenforced', message);
}
