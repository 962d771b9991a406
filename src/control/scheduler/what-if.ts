/**
 * Asks the scheduler's filters and scores where a running pod would go now, on a snapshot of the cluster. The answers
 * hold for pods without claims or devices, whose filters need more than the snapshot. Synchronous, and binds nothing.
 */
import { keyOf, type Stored } from '../../api/object.js';
import type { Namespace, Node, Pod } from '../../api/types/core-v1.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import { ClusterState } from './cluster-state.js';
import { filtersWith } from './filters/default-filters.js';
import type { Filter } from './filters/filter.js';
import { nodeKind, UNUSUAL_NODES } from './filters/node-kind.js';
import { isFinished } from './pending-pods.js';
import { totalScores } from './placement.js';
import { podInfoOf, type PodInfo } from './pod-info.js';
import { DEFAULT_SCORES } from './scores/default-scores.js';
import { Search } from './search.js';

export interface Surroundings {
  readonly nodes: readonly Stored<Node>[];
  readonly namespaces: readonly Stored<Namespace>[];
  readonly policies: readonly Stored<NetworkPolicy>[];
}

const NOTHING = { get: () => undefined, list: () => [] };

/** Returns the pod as it would be before it is placed. */
function unplaced(pod: Stored<Pod>): PodInfo {
  const { nodeName: _, ...spec } = pod.spec ?? { containers: [] };
  return podInfoOf({ metadata: pod.metadata, spec });
}

export class WhatIf {
  private readonly state = new ClusterState();
  private readonly filters: readonly Filter[];

  constructor({ nodes, namespaces, policies }: Surroundings) {
    for (const node of nodes) this.state.upsertNode(node);
    for (const { metadata } of namespaces) this.state.setNamespace(metadata.name, metadata.labels ?? {});
    const unusual = nodes.filter((node) => UNUSUAL_NODES.unusual(node).length > 0);
    const policiesOf = Map.groupBy(policies, ({ metadata }): string | undefined => metadata.namespace);
    this.filters = filtersWith(
      nodeKind({
        nodes: { byIndex: () => unusual },
        policies: { list: (namespace) => policiesOf.get(namespace) ?? [] },
        volumes: { claims: NOTHING, volumes: NOTHING, classes: NOTHING },
      }),
    );
  }

  /** Adds a pod to the snapshot. A pending pod counts on the node that it is nominated for. */
  add(pod: Stored<Pod>): void {
    if (isFinished(pod)) return;
    if (pod.spec?.nodeName) this.state.setPod(podInfoOf(pod), pod.spec.nodeName);
    else if (pod.status?.nominatedNodeName) this.state.nominations.set(podInfoOf(pod), pod.status.nominatedNodeName);
  }

  /** Whether the new pod fits on the node, beside all pods of the snapshot. */
  fits(pod: Stored<Pod>, nodeName: string): boolean {
    const node = this.state.node(nodeName);
    return node !== undefined && this.searchFor(unplaced(pod))?.accepts(node) === true;
  }

  /**
   * Returns the candidate that the scheduler likes best for a replacement of the pod, provided that it scores higher
   * than the pod's present node. The replacement must fit there both while the pod runs and after it has gone.
   */
  betterNode(pod: Stored<Pod>, isCandidate: (nodeName: string) => boolean): string | undefined {
    const { state } = this;
    const placed = state.placedPod(keyOf(pod));
    const present = state.node(pod.spec?.nodeName ?? '');
    const replacement = unplaced(pod);
    const beside = this.searchFor(replacement);
    if (!placed || !present || !beside) return undefined;
    const candidates = new Set(state.nodes.filter((node) => isCandidate(node.name) && beside.accepts(node)));
    if (candidates.size === 0) return undefined;
    state.removePod(placed.key);
    try {
      const search = new Search(replacement, state, this.filters);
      // Scores are relative to each other, so they are computed for every node that the scheduler would consider.
      const feasible = state.nodes.filter((node) => search.accepts(node));
      const totals = totalScores(DEFAULT_SCORES, replacement, feasible, { state, serviceSelector: () => undefined });
      let best: { name?: string; total: number } = { total: totals[feasible.indexOf(present)] ?? -Infinity };
      for (const [i, node] of feasible.entries()) {
        const total = totals[i] as number;
        if (candidates.has(node) && total > best.total) best = { name: node.name, total };
      }
      return best.name;
    } finally {
      state.setPod(placed, present.name);
    }
  }

  /** Returns undefined for a pod that the scheduler would refuse to place anywhere. */
  private searchFor(pod: PodInfo): Search | undefined {
    this.state.terms.settle();
    return this.state.terms.refusalOf(pod) === undefined ? new Search(pod, this.state, this.filters) : undefined;
  }
}
