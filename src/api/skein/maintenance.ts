/**
 * The mark of a node that is away on purpose. Whatever takes the node down sets the mark and removes it afterwards.
 * Alerts and rebalancing only read it. The mark expires, so a machine that does not return counts as failed.
 */
import { readyCondition } from '../readiness.js';
import type { Node } from '../types/core-v1.js';
import { isWorkerNode } from '../workers/nodes.js';

export const MAINTENANCE = 'skein.dev/maintenance';

/** A mark that lies further in the future is ignored, so that a wrong value cannot hide a failure for long. */
export const MAX_MAINTENANCE_MS = 60 * 60_000;

const REASONS = ['shutdown', 'reboot', 'upgrade'] as const;

export interface Maintenance {
  readonly reason: (typeof REASONS)[number];
  /** The time at which the node should be back, in milliseconds since the epoch. */
  readonly until: number;
}

/** Returns the annotation's value, such as `reboot until 2026-01-01T00:15:00.000Z`. */
export const formatMaintenance = ({ reason, until }: Maintenance): string =>
  `${reason} until ${new Date(until).toISOString()}`;

/** Returns the node's mark, also when it has expired. A malformed value counts as no mark. */
export function maintenanceOf(node: Node): Maintenance | undefined {
  const [word, time] = (node.metadata?.annotations?.[MAINTENANCE] ?? '').split(' until ', 2);
  const reason = REASONS.find((known) => known === word);
  const until = Date.parse(time ?? '');
  return reason === undefined || Number.isNaN(until) ? undefined : { reason, until };
}

export function inMaintenance(node: Node, now: number): boolean {
  const left = (maintenanceOf(node)?.until ?? now) - now;
  return left > 0 && left <= MAX_MAINTENANCE_MS;
}

/** Whether a worker may have set the mark itself. Such a mark must not decide anything about other machines. */
export const isMarkedByWorker = (node: Node): boolean =>
  isWorkerNode(node) && maintenanceOf(node)?.reason === 'shutdown';

/** The message of a Node's `Ready` condition during its shutdown, as in Kubernetes. */
export const SHUTTING_DOWN = 'node is shutting down';

/** Whether the node's agent has begun to stop its pods. Once the agent has exited, the condition becomes Unknown. */
export function isShuttingDown(node: Node | undefined): boolean {
  const ready = readyCondition(node);
  return ready?.status === 'False' && ready.message === SHUTTING_DOWN;
}

/** Whether the machine is shutting down, or is off after an orderly shutdown and expected back. */
export function isOffOnPurpose(node: Node | undefined, now: number): boolean {
  if (!node || readyCondition(node)?.status === 'True') return false;
  return isShuttingDown(node) || (inMaintenance(node, now) && maintenanceOf(node)?.reason !== 'upgrade');
}
