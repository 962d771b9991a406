/** The Node condition by which a machine reports that its shutdown did not or will not work. Pure. */
import { oneLine } from '../../api/problems/text.js';
import type { Node } from '../../api/types/core-v1.js';

/** A Node has this condition only while there is a problem, so its status is always `False`. */
export const ORDERLY_SHUTDOWN = 'skein.dev/OrderlyShutdown';

export interface Problem {
  readonly reason: 'NotSetUp' | 'LastShutdownIncomplete';
  readonly message: string;
}

/** How long `skein status` shows that a shutdown was incomplete. */
const SHOWN_MS = 24 * 60 * 60_000;

export const conditionOf = (node: Node | undefined) =>
  node?.status?.conditions?.find(({ type }) => type === ORDERLY_SHUTDOWN);

export function shutdownWarnings(nodes: readonly Node[], nowMs: number): string[] {
  return nodes.flatMap((node) => {
    const condition = conditionOf(node);
    if (!condition) return [];
    const message = oneLine(condition.message ?? '', 2_000);
    const isOld = nowMs - Date.parse(condition.lastTransitionTime ?? '') > SHOWN_MS;
    return isOld && condition.reason !== 'NotSetUp' ? [] : [`node ${node.metadata.name}: ${message}`];
  });
}
