/** The answer to `skein rebalance status`. Any peer computes it from its own store, by the rebalancer's rules. */
import {
  isSwitchedOn,
  moveOf,
  SWITCH_NAME,
  SWITCH_NAMESPACE,
  type RebalancingStatus,
} from '../../api/skein/rebalancing.js';
import type { KubeObject } from '../../api/object.js';
import { CONFIGMAPS, DEPLOYMENTS, NAMESPACES, NODES, PODS, REPLICASETS, type ResourceRef } from '../../api/resource.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import { sealed, TenantWork, type TenantWorkDeps } from '../../client/tenant-work.js';
import type { ObjectReader } from '../../store/object-store.js';
import { isAvailable, pauseOf } from './nodes.js';
import { assess, type Uneven } from './plan.js';
import { Topology } from './spread.js';
import { workloadsOf } from './workloads.js';

const MAX_LISTED = 200;

function stateOf({ workload: { pods }, obstacle }: Uneven): string {
  const arriving = pods.find((pod) => moveOf(pod)?.phase === 'starting');
  if (arriving) return `moving: the new pod ${arriving.metadata.name} is starting on ${arriving.spec?.nodeName}`;
  return obstacle === undefined ? 'may move' : `stays: ${obstacle}`;
}

export function rebalancingStatus(
  deps: TenantWorkDeps,
  store: Pick<ObjectReader, 'get' | 'list'>,
  absentPeers: readonly string[],
  nowMs: number,
): RebalancingStatus {
  const nodes = store.list(NODES);
  const topology = new Topology(nodes, new Set(nodes.filter(isAvailable).map(({ metadata }) => metadata.name)));
  const all = <T extends KubeObject>(resource: ResourceRef<T>) => sealed(store.list(resource));
  const lists = {
    deployments: all(DEPLOYMENTS),
    replicaSets: all(REPLICASETS),
    pods: all(PODS),
  };
  const named = Map.groupBy(store.list(NAMESPACES), ({ metadata }) => metadata.name);
  const { results: uneven } = new TenantWork(deps, 'rebalancing').scan(lists, (own, name) =>
    workloadsOf({ ...own, namespaces: named.get(name) ?? [] }).flatMap((one) => assess(one, topology, nowMs) ?? []),
  );
  const paused = pauseOf(nodes, absentPeers, nowMs);
  const key = { group: '', resource: CONFIGMAPS.resource, namespace: SWITCH_NAMESPACE, name: SWITCH_NAME };
  return {
    enabled: isSwitchedOn(store.get(key) as ConfigMap | undefined),
    ...(paused === undefined ? {} : { paused }),
    uneven: uneven.slice(0, MAX_LISTED).map((one) => {
      const { namespace, name } = one.workload.deployment.metadata;
      return { namespace, name, replicas: Object.fromEntries(one.spread.onNode), state: stateOf(one) };
    }),
    omitted: Math.max(0, uneven.length - MAX_LISTED),
  };
}
