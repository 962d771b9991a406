/**
 * Loads and wakes the rebalancer. On a single node, or while rebalancing is off and no move is left to end, nothing is
 * loaded and no timer runs.
 */
import { MAINTENANCE } from '../../api/skein/maintenance.js';
import { keyOf } from '../../api/object.js';
import { readyCondition } from '../../api/readiness.js';
import { isSwitchedOn, moveOf, SWITCH_NAME, SWITCH_NAMESPACE } from '../../api/skein/rebalancing.js';
import { CONFIGMAPS, DEPLOYMENTS, NAMESPACES, NETWORKPOLICIES, NODES, PODS, REPLICASETS } from '../../api/resource.js';
import type { ConfigMap, Node } from '../../api/types/core-v1.js';
import type { Service } from '../../base/lifecycle.js';
import { Controller } from '../../client/controller.js';
import { sealedInformer } from '../../client/tenant-work.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import { wokenByMajority } from '../../control/controllers/majority.js';
import type { Rebalancer } from './rebalancer.js';

export type LoadRebalancer = () => Promise<{ readonly Rebalancer: typeof Rebalancer }>;

/** Each node beyond these delays the reaction to a node's change by a millisecond. */
const FEW_NODES = 25;
const MAX_GATHER_MS = 1_000;

const availabilityOf = (node: Node | undefined) =>
  [readyCondition(node)?.status, node?.spec?.unschedulable, node?.metadata.annotations?.[MAINTENANCE]].join();

export function rebalancingController(
  deps: SharedDeps,
  absentPeers: () => readonly string[],
  load: LoadRebalancer,
): Service {
  const maps = sealedInformer(deps.informers.of(CONFIGMAPS));
  const informers = {
    nodes: deps.informers.of(NODES),
    pods: sealedInformer(deps.informers.of(PODS)),
    replicaSets: sealedInformer(deps.informers.of(REPLICASETS)),
    deployments: sealedInformer(deps.informers.of(DEPLOYMENTS)),
    namespaces: deps.informers.of(NAMESPACES),
    policies: sealedInformer(deps.informers.of(NETWORKPOLICIES)),
  };
  const starting = new Set<string>();
  const isOn = () => isSwitchedOn(maps.get(SWITCH_NAMESPACE, SWITCH_NAME));
  let rebalancer: Rebalancer | undefined;
  const controller = new Controller(deps, {
    name: 'rebalancing',
    waitFor: [maps, ...Object.values(informers)],
    async reconcile(_, signal) {
      if (starting.size === 0 && (!isOn() || informers.nodes.size < 2)) return (rebalancer = undefined);
      rebalancer ??= new (await load()).Rebalancer(deps, { ...informers, starting, isOn, absentPeers });
      return { requeueAfterMs: await rebalancer.run(signal) };
    },
  });
  const wake = () => controller.queue.add('rebalancing');
  const onMap = ({ metadata }: ConfigMap) => metadata.name === SWITCH_NAME && wake();
  maps.addHandler({ onUpsert: onMap, onDelete: onMap });
  // Each run reads all nodes, so in a large cluster their changes are gathered.
  const onNode = () =>
    controller.queue.addAfter('rebalancing', Math.min(MAX_GATHER_MS, informers.nodes.size - FEW_NODES));
  informers.nodes.addHandler({
    onUpsert: (node, previous) => (!previous || availabilityOf(node) !== availabilityOf(previous)) && onNode(),
    onDelete: onNode,
  });
  informers.pods.addHandler({
    onUpsert(pod) {
      if (moveOf(pod)?.phase === 'starting' && !pod.metadata.deletionTimestamp) {
        if (starting.size === 0) wake();
        starting.add(keyOf(pod));
      } else if (starting.size > 0) starting.delete(keyOf(pod));
    },
    onDelete: (pod) => starting.delete(keyOf(pod)),
  });
  return wokenByMajority(controller, deps.majority, wake);
}
