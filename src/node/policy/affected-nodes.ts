/** Which other nodes must know a pod's address before it speaks: those with a pod whose policies let this one through. Pure. */
import { DIRECTIONS, isolates, rulesOf } from './compile.js';
import type { PolicyWorld } from './compiler.js';
import type { PolicyPod } from './pod-directory.js';
import { selectedPods, selects } from './selection.js';

export function affectedNodes(world: PolicyWorld, pod: PolicyPod): ReadonlySet<string> {
  const home = world.namespaces.find(({ metadata }) => metadata.name === pod.namespace)?.metadata.labels;
  const nodes = new Set<string>();
  for (const policy of world.policies) {
    const namespace = policy.metadata.namespace ?? '';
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
    if (!names) continue;
    for (const { node } of world.pods.select(namespace, policy.spec?.podSelector ?? {})) nodes.add(node);
  }
  nodes.delete(pod.node);
  nodes.delete('');
  return nodes;
}
