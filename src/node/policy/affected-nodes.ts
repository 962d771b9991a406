/**
 * Which other nodes must know a pod's address before it speaks: those with a pod whose policies let this one through.
 * Pure.
 */
import { Ledger } from '../../api/skein/namespace-budget.js';
import { DIRECTIONS, isolates, rulesOf } from './compile.js';
import type { PolicyWorld } from './compiler.js';
import { POLICY_BUDGET, SELECTOR_BUDGET, sizeOf } from './cost.js';
import type { PolicyPod } from './pod-directory.js';
import { selectedPods, selects } from './selection.js';

/** Policies over their namespace's budgets are ignored. Their nodes learn the address from the API, a moment later. */
export function affectedNodes(world: PolicyWorld, pod: PolicyPod): ReadonlySet<string> {
  const home = world.namespaces.find(({ metadata }) => metadata.name === pod.namespace)?.metadata.labels;
  const nodes = new Set<string>();
  const [rules, selectors] = [new Ledger(POLICY_BUDGET), new Ledger(SELECTOR_BUDGET)];
  for (const policy of world.policies) {
    const namespace = policy.metadata.namespace;
    const size = sizeOf(policy);
    if (!rules.charge(namespace, size.rules)) continue;
    const names = DIRECTIONS.some(
      (direction) =>
        isolates(policy, direction) &&
        rulesOf(policy, direction).some(({ peers, ports }) => {
          // Where anybody is meant, addresses matter only if each pod has its own number of a port.
          const byNumber = direction === 'egress' && ports?.some(({ port }) => typeof port === 'string');
          return peers.length === 0
            ? byNumber
            : peers.some((peer) => (peer.ipBlock ? byNumber : selects(selectedPods(peer, namespace), pod, home)));
        }),
    );
    const { podSelector = {} } = policy.spec ?? {};
    if (!names || !selectors.charge(namespace, size.selector * world.pods.countCandidates(namespace, podSelector)))
      continue;
    for (const { node } of world.pods.select(namespace, podSelector)) nodes.add(node);
  }
  nodes.delete(pod.node);
  nodes.delete('');
  return nodes;
}
