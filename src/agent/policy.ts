/** NetworkPolicies on this machine: the enforcer put together, and the runtime that lets no container start ahead of its pod's policies. */
import { launchedCommand } from '../host/launcher.js';
import type { Node } from '../api/types/core-v1.js';
import { createEventRecorder } from '../client/event-recorder.js';
import type { Informer } from '../client/informer.js';
import { KernelEvents } from '../node/network/kernel-events.js';
import { announce, announcementHandlers } from '../node/policy/announcements.js';
import { PolicyEnforcer, type PodName, type PolicyEnforcerDeps } from '../node/policy/enforcer.js';
import { TABLE_EVENTS } from '../node/policy/nftables.js';
import { PacketFilter, PacketFilterUnusableError } from '../node/policy/packet-filter.js';
import { overriding } from '../node/runtime/overriding.js';
import type { PodIdentity, Runtime, Sandbox } from '../node/runtime/runtime.js';
import { nodeReference } from './eviction.js';
import type { NodeDeps } from './kubelet.js';
import { isReady } from '../api/readiness.js';
import type { NodeCalls, NodeHandlers } from '../client/node-calls/calls.js';

export interface NodePolicies {
  readonly enforcer: PolicyEnforcer;
  /** What other nodes say of their new pods. */
  readonly handlers: NodeHandlers;
  /** Resolves when a pod may start: here its policies are in place, and where its peers run it is known. */
  ready(pod: PodName, addresses: readonly string[]): Promise<void>;
}

export interface PolicyParts extends NodeDeps, Pick<PolicyEnforcerDeps, 'isCurrent'> {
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
  // Before the network is there the runtime shows pods without their addresses.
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

/** For a machine that leaves its cluster. */
export async function removePolicies(): Promise<void> {
  try {
    await new PacketFilter(launchedCommand).remove();
  } catch (error) {
    // Without nft there is nothing to take away.
    if (!(error instanceof PacketFilterUnusableError)) throw error;
  }
}

/**
 * The runtime as the kubelet is given it. A sandbox's address goes to the packet filter as soon as it has one, while its first container
 * is being made; what is waited for is mostly there when that is to start.
 */
export function guarded(runtime: Runtime, policies: Pick<NodePolicies, 'ready'>): Runtime {
  const sandboxes = new Map<string, Promise<void>>();
  /** The sandboxes of containers that have not been started. */
  const created = new Map<string, string>();

  const protect = ({ id, uid, namespace, name, ips, hostNetwork }: Sandbox) => {
    const ready = hostNetwork ? Promise.resolve() : policies.ready({ uid, namespace, name }, ips);
    sandboxes.set(id, ready);
    // Whoever starts a container is told, and the next one asks anew.
    ready.catch(() => sandboxes.delete(id));
  };
  /** One that an earlier life of the agent made. */
  const adopt = async ({ uid }: PodIdentity, sandboxId: string) => {
    const sandbox = (await runtime.listPod(uid)).sandboxes.find(({ id }) => id === sandboxId);
    if (sandbox) protect(sandbox);
  };

  const own: Partial<Runtime> = {
    async runSandbox(config) {
      const sandbox = await runtime.runSandbox(config);
      protect(sandbox);
      return sandbox;
    },
    async createContainer(config, warn) {
      if (!sandboxes.has(config.sandboxId)) await adopt(config.pod, config.sandboxId);
      const id = await runtime.createContainer(config, warn);
      created.set(id, config.sandboxId);
      return id;
    },
    async startContainer(id) {
      const sandboxId = created.get(id);
      created.delete(id);
      if (sandboxId !== undefined) await sandboxes.get(sandboxId);
      return runtime.startContainer(id);
    },
    removeSandbox(id) {
      sandboxes.delete(id);
      return runtime.removeSandbox(id);
    },
  };
  return overriding(runtime, own);
}
