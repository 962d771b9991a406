/** What the controller and `skein status` need to know before the rest of the feature is loaded. Pure. */
import { DRAIN, DRAINED } from '../../api/skein/drains.js';
import {
  REBOOT_BLOCKED,
  REBOOT_CORDON,
  REBOOT_FAILED,
  REBOOT_REQUIRED,
  requiresReboot,
  WINDOW_OPEN,
} from '../../api/skein/reboots.js';
import type { Node } from '../../api/types/core-v1.js';
import { isActive, type Round } from './record.js';

/** How long a cancellation keeps windows from starting another round. */
export const PAUSE_AFTER_CANCEL_MS = 12 * 3_600_000;

interface Nodes {
  readonly nodes: readonly Node[];
  readonly nowMs: number;
}

const conditionOf = ({ status }: Node, type: string) => status?.conditions?.find((one) => one.type === type);

export const isDue = (node: Node): boolean =>
  requiresReboot(node) && conditionOf(node, REBOOT_REQUIRED)?.reason === WINDOW_OPEN;

/** Whether the node has a drain, or what a merge has left of one. */
export const hasDrainMarks = (node: Node): boolean =>
  node.metadata.annotations?.[DRAIN] !== undefined || conditionOf(node, DRAINED) !== undefined;

/** Whether the coordinator may have something to do for the node. */
export const isConcerned = (node: Node): boolean =>
  hasDrainMarks(node) ||
  node.metadata.annotations?.[REBOOT_CORDON] !== undefined ||
  conditionOf(node, REBOOT_FAILED) !== undefined ||
  conditionOf(node, REBOOT_BLOCKED) !== undefined ||
  isDue(node);

/** Returns the failures of the nodes that still exist. */
export const failuresOf = (round: Round | undefined, nodes: readonly Node[]) =>
  (round?.failures ?? []).filter(({ node }) => nodes.some(({ metadata }) => metadata.name === node));

/** Returns why windows start no round now. An update that has broken one machine must not reach the others. */
export function automaticPause(last: Round | undefined, { nodes, nowMs }: Nodes): string | undefined {
  const [failure] = failuresOf(last, nodes);
  if (failure) return `the reboot of ${failure.node} has failed`;
  const isRecent = last?.phase === 'cancelled' && nowMs - last.sinceMs < PAUSE_AFTER_CANCEL_MS;
  return isRecent ? 'a round was cancelled less than 12 hours ago' : undefined;
}

/** Returns the lines for `skein status`. */
export function rebootWarnings(round: Round | undefined, { nodes }: Pick<Nodes, 'nodes'>): string[] {
  const see = 'see `skein reboot --status`';
  const current = isActive(round) ? round.queue[0]?.node : undefined;
  const required = nodes.filter(requiresReboot).flatMap(({ metadata: { name } }) => (name === current ? [] : [name]));
  return [
    ...(current === undefined ? [] : [`a reboot of node ${current} is in progress: ${see}`]),
    ...failuresOf(round, nodes).map(({ node, reason }) => `the reboot of node ${node} has failed (${reason}): ${see}`),
    ...(required.length > 0 ? [`the operating system needs a reboot on ${required.join(', ')}: ${see}`] : []),
  ];
}
