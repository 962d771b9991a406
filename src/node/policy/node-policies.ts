/** NetworkPolicies on this machine: the enforcer, and the announcements of new pods to other nodes. */
import type { ComponentBase } from '../../client/component.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import type { Node } from '../../api/types/core-v1.js';
import { createEventRecorder, nodeReference } from '../../client/event-recorder.js';
import type { Informer } from '../../client/informer.js';
import { KernelEvents } from '../network/kernel-events.js';
import { announce, announcementHandlers } from './announcements.js';
import { PolicyEnforcer, type PodName, type PolicyEnforcerDeps } from './enforcer.js';
import { TABLE_EVENTS } from './nftables.js';
import { PacketFilter, PacketFilterUnusableError } from './packet-filter.js';
import type { Runtime } from '../runtime/runtime.js';
import { isReady } from '../../api/readiness.js';
import type { NodeCalls, NodeHandlers } from '../../client/node-calls/calls.js';

export interface NodePolicies {
  readonly enforcer: PolicyEnforcer;
  /** What other nodes say of their new pods. */
  readonly handlers: NodeHandlers;
  /** Resolves when a pod may start: here its policies are in place, and where its peers run it is known. */
  ready(pod: PodName, addresses: readonly string[]): Promise<void>;
}

export interface PolicyParts extends ComponentBase, Pick<PolicyEnforcerDeps, 'client' | 'isCurrent'> {
  readonly nodes: Informer<Node>;
  readonly runtime: Pick<Runtime, 'list'>;
  readonly network: { readonly ready: boolean };
  readonly calls: NodeCalls;
}

/** Where more are concerned, the others learn of the pod from the API: a rollout must not become a storm. */
const MAX_ANNOUNCEMENTS = 100;

export function createPolicies(deps: PolicyParts, nodeName: string): NodePolicies {
  const events = createEventRecorder(deps, { component: 'skein', host: nodeName });
  const nodeEvent = (reason: string, message: string) =>
    events.event(nodeReference(nodeName), 'Warning', reason, message);
  // Before the network is up, the runtime lists pods without their addresses.
  const sandboxes = async () =>
    deps.network.ready ? (await deps.runtime.list()).sandboxes.filter(({ state }) => state === 'ready') : undefined;
  const tableEvents = new KernelEvents(deps, TABLE_EVENTS);
  const enforcer = new PolicyEnforcer(
    { ...deps, command: launchedCommand, tableEvents, nodeEvent, sandboxes, recorder: events },
    { nodeName },
  );
  const isNodeReady = (name: string) => isReady(deps.nodes.get('', name));
  return {
    enforcer,
    handlers: announcementHandlers(enforcer, deps.nodes),
    async ready(pod, addresses) {
      await enforcer.ready(pod, addresses);
      const nodes = [...enforcer.affected(pod)].filter(isNodeReady).slice(0, MAX_ANNOUNCEMENTS);
      await announce(deps, nodes, { pod, addresses });
    },
  };
}

/** Removes the policies from a machine that leaves its cluster. */
export async function removePolicies(): Promise<void> {
  try {
    await new PacketFilter(launchedCommand).remove();
  } catch (error) {
    // Without nft there is nothing to remove.
    if (!(error instanceof PacketFilterUnusableError)) throw error;
  }
}
