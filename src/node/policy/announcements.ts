import { isInPodRange } from '../../api/workers/nodes.js';
import type { Node } from '../../api/types/core-v1.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Lister } from '../../client/informer.js';
import { NodeCallError, type NodeCalls, type NodeHandlers, type ParametersOf } from '../../client/node-calls/calls.js';
import type { PolicyEnforcer } from './enforcer.js';

/** Resolves when all have answered or failed: a node out of reach keeps no pod from starting. */
export async function announce(
  { calls, log }: { readonly calls: NodeCalls; readonly log: Logger },
  nodes: readonly string[],
  announcement: ParametersOf<'policy.announce'>,
): Promise<void> {
  const pod = `${announcement.pod.namespace}/${announcement.pod.name}`;
  await Promise.all(
    nodes.map((node) =>
      calls.call(node, 'policy.announce', announcement).catch((error: unknown) => {
        log.info('cannot announce a new pod to a node', { node, pod, error: errorText(error) });
      }),
    ),
  );
}

/** A worker speaks only for its own pods, and only of addresses in its own range. */
export const announcementHandlers = (
  enforcer: Pick<PolicyEnforcer, 'ready' | 'nodeOf'>,
  nodes: Lister<Node>,
): NodeHandlers => ({
  async 'policy.announce'({ pod, addresses }, { caller: { user, worker } }) {
    const isBelieved = worker
      ? enforcer.nodeOf(pod) === worker.name &&
        addresses.every((address) => isInPodRange(nodes.get('', worker.name), address))
      : user !== undefined;
    if (!isBelieved) throw new NodeCallError(403, 'not a pod and addresses of the calling node');
    await enforcer.ready(pod, addresses).catch((error: unknown) => {
      throw new NodeCallError(503, errorText(error));
    });
  },
});
