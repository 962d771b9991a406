/** Which nodes take part in rebalancing, and when the whole cluster must be left alone. */
import type { Stored } from '../../api/object.js';
import { inMaintenance, isMarkedByWorker } from '../../api/skein/maintenance.js';
import { isReady, readyCondition } from '../../api/readiness.js';
import type { Node } from '../../api/types/core-v1.js';

/** How long a node must have been available, and the cluster whole, before pods move, in milliseconds. */
export const SETTLE_MS = 5 * 60_000;

export const isAvailable = (node: Node | undefined): boolean =>
  isReady(node) && node?.spec?.unschedulable !== true && node?.metadata.deletionTimestamp === undefined;

/** Returns why no pod may move now. An absent peer may be dead or behind a partition: nobody can tell which. */
export function pauseOf(nodes: readonly Node[], absentPeers: readonly string[], nowMs: number): string | undefined {
  const away = nodes.find((node) => inMaintenance(node, nowMs) && !isMarkedByWorker(node));
  if (away) return `the node ${away.metadata.name} is in maintenance`;
  return absentPeers.length > 0 ? `the peer ${absentPeers[0]} is down or cut off` : undefined;
}

/**
 * Measures for how long each node has been available without a break. It uses only this process's monotonic clock, so a
 * wrong wall clock cannot shorten the wait, and the wait begins again after a failover.
 */
export class SettledNodes {
  private since = new Map<string, { readonly readyAt: string | undefined; readonly sinceMs: number }>();

  /** Returns the names of the nodes that have been in each call's `nodes`, and available, for {@link SETTLE_MS}. */
  observe(nodes: readonly Stored<Node>[], monotonicMs: number): Set<string> {
    const before = this.since;
    this.since = new Map();
    const settled = new Set<string>();
    for (const node of nodes.filter(isAvailable)) {
      const name = node.metadata.name;
      const readyAt = readyCondition(node)?.lastTransitionTime;
      const known = before.get(name);
      const sinceMs = known && known.readyAt === readyAt ? known.sinceMs : monotonicMs;
      this.since.set(name, { readyAt, sinceMs });
      if (monotonicMs - sinceMs >= SETTLE_MS) settled.add(name);
    }
    return settled;
  }
}
