/**
 * The scheduler keeps pods that a NetworkPolicy selects off nodes with an upstream kubelet. This controller warns about
 * those that are there anyway, because the policy came later or the pod named its node.
 */
import { isUpstreamKubelet } from '../../../api/skein/node-kinds.js';
import { keyOf } from '../../../api/object.js';
import { policySelecting } from '../../../api/policy-selection.js';
import { NETWORKPOLICIES, NODES, PODS } from '../../../api/resource.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { BY_NODE } from '../informer-set.js';
import { isPodTerminated } from '../pod-state.js';

/** The warning is repeated before its Event expires. */
const REPEAT_MS = 1_800_000;

export function policyWarningsController(deps: SharedDeps): Controller {
  const nodes = deps.informers.of(NODES);
  const pods = deps.informers.of(PODS);
  const policies = deps.informers.of(NETWORKPOLICIES);
  const controller = new Controller(deps, { name: 'policy-warnings', waitFor: [nodes, pods, policies], reconcile });
  const upstream = new Set<string>();
  const wakePodsOn = (node: string, namespace?: string) => {
    for (const pod of pods.byIndex(BY_NODE, node))
      if (namespace === undefined || pod.metadata.namespace === namespace) controller.queue.add(keyOf(pod));
  };
  nodes.addHandler({
    onUpsert: ({ metadata: { name, labels } }) => {
      if (!isUpstreamKubelet(labels)) upstream.delete(name);
      else if (!upstream.has(name)) {
        upstream.add(name);
        wakePodsOn(name);
      }
    },
    onDelete: ({ metadata }) => void upstream.delete(metadata.name),
  });
  pods.addHandler({
    onUpsert: (pod, previous) => {
      const placement = (one?: Pod) => JSON.stringify([one?.spec?.nodeName, one?.metadata.labels]);
      if (upstream.has(pod.spec?.nodeName ?? '') && placement(pod) !== placement(previous))
        controller.queue.add(keyOf(pod));
    },
  });
  policies.addHandler({
    onUpsert: ({ metadata }) => {
      for (const node of upstream) wakePodsOn(node, metadata.namespace);
    },
  });

  function reconcile(key: string): Promise<ReconcileResult | void> {
    const [namespace = '', name = ''] = key.split('/');
    const pod = pods.get(namespace, name);
    const node = pod?.spec?.nodeName ?? '';
    const policy = pod && upstream.has(node) && !isPodTerminated(pod) && policySelecting(pod, policies.list(namespace));
    if (!policy) return Promise.resolve();
    const message = `NetworkPolicy ${policy.metadata.name} is not enforced on node ${node}, which runs an upstream kubelet. Delete the pod to have it scheduled elsewhere.`;
    deps.events('kubelet-nodes').event(pod, 'Warning', 'NetworkPolicyUnenforced', message);
    return Promise.resolve({ requeueAfterMs: REPEAT_MS });
  }
  return controller;
}
