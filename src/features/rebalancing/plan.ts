/** Which pod of a workload moves next, and to which node. Pure. */
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { podsToDelete } from '../../control/controllers/replicaset/ranking.js';
import type { WhatIf } from '../../control/scheduler/what-if.js';
import { Spread, type Topology } from './spread.js';
import { obstacleTo, reasonToStay, type Workload } from './workloads.js';

/** How many of a workload's crowded nodes are tried. Each try costs one pass over all nodes. */
const MAX_SOURCES = 4;

export interface Uneven {
  readonly workload: Workload;
  readonly spread: Spread;
  /** One pod that may move from each of the most crowded nodes. It is empty if there is an obstacle. */
  readonly movable: readonly Stored<Pod>[];
  readonly obstacle: string | undefined;
}

export interface Move {
  readonly workload: Workload;
  readonly pod: Stored<Pod>;
  readonly to: string;
}

/** Returns undefined for a workload that is spread evenly. The cost depends only on the workload's size. */
export function assess(workload: Workload, topology: Topology, nowMs: number): Uneven | undefined {
  const spread = new Spread(workload.pods, topology);
  const crowded = spread.crowded();
  if (crowded.length === 0) return undefined;
  const obstacle = obstacleTo(workload, nowMs);
  if (obstacle !== undefined) return { workload, spread, movable: [], obstacle };
  const free = workload.pods.filter((pod) => reasonToStay(pod, nowMs) === undefined);
  const occupied = new Set(free.map(({ spec }) => spec?.nodeName));
  const on = (node: string | undefined, pods: readonly Stored<Pod>[]) =>
    pods.filter(({ spec }) => spec?.nodeName === node);
  const movable = crowded
    .filter((node) => occupied.has(node))
    .slice(0, MAX_SOURCES)
    // The choice within a node is that of a scale-down, so it respects the pods' deletion costs.
    .flatMap((node) => podsToDelete(on(node, free), [], 1, nowMs));
  const [staying] = movable.length === 0 ? on(crowded[0], workload.pods) : [];
  return { workload, spread, movable, obstacle: staying && reasonToStay(staying, nowMs) };
}

/** Returns a move that improves the spread and that the scheduler agrees with. */
export function planMove(
  { workload, spread, movable }: Uneven,
  scheduler: Pick<WhatIf, 'betterNode'>,
): Move | undefined {
  for (const pod of movable) {
    const from = pod.spec?.nodeName ?? '';
    const to = scheduler.betterNode(pod, (node) => spread.improves(from, node));
    if (to !== undefined) return { workload, pod, to };
  }
  return undefined;
}
