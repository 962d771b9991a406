/** The runtime that lets no container start ahead of its pod's policies. */
import { overriding } from '../runtime/overriding.js';
import type { PodIdentity, Runtime, Sandbox } from '../runtime/runtime.js';
import type { NodePolicies } from './node-policies.js';

/**
 * The runtime as the kubelet is given it. A sandbox's address goes to the packet filter as soon as it has one, while
 * its first container is being made; what is waited for is mostly there when that is to start.
 */
export function guarded(runtime: Runtime, policies: Pick<NodePolicies, 'ready'>): Runtime {
  const sandboxes = new Map<string, Promise<void>>();
  /** The sandboxes of containers that have not been started. */
  const created = new Map<string, string>();

  const protect = ({ id, uid, namespace, name, ips, hostNetwork }: Sandbox) => {
    const ready = hostNetwork ? Promise.resolve() : policies.ready({ uid, namespace, name }, ips);
    sandboxes.set(id, ready);
    // Whoever starts a container is told, and the next one asks again.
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
