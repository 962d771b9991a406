/** The runtime that lets no container start ahead of its pod's policies. */
import { overriding } from '../runtime/overriding.js';
import type { PodIdentity, Runtime, Sandbox } from '../runtime/runtime.js';
import type { NodePolicies } from './node-policies.js';

/**
 * Wraps the runtime for the kubelet. A sandbox's address is passed to the packet filter as soon as it has one, while
 * its first container is being created, so the wait is usually over when that container is to start.
 */
export function guarded(runtime: Runtime, policies: Pick<NodePolicies, 'ready'>): Runtime {
  const sandboxes = new Map<string, Promise<void>>();
  /** The sandboxes of containers that have not been started. */
  const created = new Map<string, string>();

  const protect = ({ id, uid, namespace, name, ips, hostNetwork }: Sandbox) => {
    const ready = hostNetwork ? Promise.resolve() : policies.ready({ uid, namespace, name }, ips);
    sandboxes.set(id, ready);
    // The caller that starts a container gets the error, and the next one retries.
    ready.catch(() => sandboxes.delete(id));
  };
  /** Adopts a sandbox that an earlier run of the agent created. */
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
