/** Makers of settled clusters for the tests of rebalancing. */
import type { Stored } from '../../../../src/api/object.js';
import { DEPLOYMENTS, REPLICASETS } from '../../../../src/api/resource.js';
import type { Deployment, ReplicaSet } from '../../../../src/api/types/apps-v1.js';
import type { Node, Pod, PodSpec } from '../../../../src/api/types/core-v1.js';
import { rfc3339 } from '../../../../src/base/clock.js';
import { controllerRef } from '../../../../src/control/controllers/claim.js';
import { WhatIf } from '../../../../src/control/scheduler/what-if.js';
import { assess, planMove } from '../../../../src/features/rebalancing/plan.js';
import { Topology } from '../../../../src/features/rebalancing/spread.js';
import type { Workload } from '../../../../src/features/rebalancing/workloads.js';
import { node } from '../../control/scheduler/objects.js';
import { stored } from '../../../support/stored.js';

export const NOW = Date.UTC(2026, 0, 2);
export const readySince = (ms: number) => [{ type: 'Ready', status: 'True', lastTransitionTime: rfc3339(ms) }];
const LONG_READY = readySince(NOW - 86_400_000);

export function readyNode(...args: Parameters<typeof node>): Stored<Node> {
  const made = node(...args);
  return { ...made, status: { ...made.status, conditions: LONG_READY } };
}

/** A complete Deployment with one pod on each of the listed nodes. */
export function workload(name: string, on: readonly string[], more: Partial<PodSpec> = {}): Workload {
  const labels = { app: name };
  const replicas = on.length;
  const podSpec = { containers: [{ name: 'c', image: 'app:1' }], ...more };
  const spec = { replicas, selector: { matchLabels: labels }, template: { metadata: { labels }, spec: podSpec } };
  const deployment = stored<Deployment>({
    metadata: { namespace: 'default', name, uid: `d-${name}` },
    spec,
    status: { replicas, updatedReplicas: replicas, availableReplicas: replicas },
  });
  const replicaSet = stored<ReplicaSet>({
    metadata: {
      namespace: 'default',
      name,
      uid: `r-${name}`,
      ownerReferences: [controllerRef(DEPLOYMENTS, deployment)],
    },
    spec,
  });
  const ownerReferences = [controllerRef(REPLICASETS, replicaSet)];
  const pods = on.map((nodeName, i) =>
    stored<Pod>({
      metadata: { namespace: 'default', name: `${name}-${i}`, uid: `${name}-${i}`, labels, ownerReferences },
      spec: { ...podSpec, nodeName },
      status: { phase: 'Running', conditions: LONG_READY },
    }),
  );
  return { namespace: undefined, deployment, replicaSet, pods, hasTerminating: false };
}

export const topologyOf = (nodes: readonly Stored<Node>[]) =>
  new Topology(nodes, new Set(nodes.map(({ metadata }) => metadata.name ?? '')));

export function schedulerOf(nodes: readonly Stored<Node>[], workloads: readonly Workload[]): WhatIf {
  const scheduler = new WhatIf({ nodes, namespaces: [], policies: [] });
  for (const pod of workloads.flatMap(({ pods }) => pods)) scheduler.add(pod);
  return scheduler;
}

export function firstMove(
  nodes: readonly Stored<Node>[],
  workloads: readonly Workload[],
  topology = topologyOf(nodes),
) {
  const scheduler = schedulerOf(nodes, workloads);
  for (const one of workloads) {
    const uneven = assess(one, topology, NOW);
    const move = uneven && planMove(uneven, scheduler);
    if (move) return move;
  }
  return undefined;
}

export const annotated = <T extends Pod | Deployment | Node>(object: T, annotations: Record<string, string>): T => ({
  ...object,
  metadata: { ...object.metadata, annotations },
});
