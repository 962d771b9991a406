/**
 * Lets containers of exclusive namespaces start only with a permit. The fence itself is loaded when the first such
 * namespace appears.
 */
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { FENCED, FENCING_NAMESPACE } from '../../../api/federation/fencing.js';
import { LEASES } from '../../../api/resource.js';
import { Informer } from '../../../client/informer.js';
import type { KubeletInputs } from '../../node-feature.js';
import type { NamespaceFence } from './namespace-fence.js';
import { launchedCommand } from '../../../platform/host/launcher.js';
import { overriding } from '../../../node/runtime/overriding.js';
import { RuntimeError, type Runtime } from '../../../node/runtime/runtime.js';
import type { ClaimMounter } from '../../../volumes/claims/claim-volumes.js';
import type { NodeDeps } from '../../../node/kubelet/node-kubelet.js';

export interface Fence {
  readonly service: Service;
  /** The runtime for the kubelet to use. */
  readonly runtime: Runtime;
  /** Adds the fence's kills to those for which a container gets no back-off. */
  readonly claims: ClaimMounter;
}

export function createFence(
  deps: NodeDeps & KubeletInputs & { readonly hasPods: (namespace: string) => boolean },
  { nodeName, dataDir }: { readonly nodeName: string; readonly dataDir: string },
): Fence {
  const { runtime, claims, log } = deps;
  const marks = new Informer(deps, LEASES, { namespace: FENCING_NAMESPACE, labelSelector: FENCED });
  let loaded: Promise<NamespaceFence> | undefined;
  function load(): Promise<NamespaceFence> {
    return (loaded ??= import('./node-fence.js').then(async ({ nodeFence }) => {
      const fence = nodeFence({ ...deps, command: launchedCommand }, nodeName, dataDir);
      await fence.start();
      return fence;
    }));
  }
  marks.addHandler({
    onUpsert: () => void load().catch((error) => log.error('cannot load the fence', { error: errorText(error) })),
  });
  async function fenceIfUsed(): Promise<NamespaceFence | undefined> {
    await marks.synced;
    return marks.list().length > 0 ? load() : undefined;
  }
  const refusal = (namespace: string) =>
    new RuntimeError('ERR_FENCED', `the namespace ${namespace} is exclusive, and this node has no permit to run it`);

  /** The namespaces of containers that have not been started. */
  const created = new Map<string, string>();
  const fenced = overriding(runtime, {
    async createContainer(config, warn) {
      const { namespace } = config.pod;
      if ((await (await fenceIfUsed())?.mayStart(namespace)) === false) throw refusal(namespace);
      const id = await runtime.createContainer(config, warn);
      created.set(id, namespace);
      return id;
    },
    async startContainer(id) {
      const namespace = created.get(id);
      created.delete(id);
      if (namespace !== undefined && (await (await fenceIfUsed())?.admit(namespace, id)) === false)
        throw refusal(namespace);
      return runtime.startContainer(id);
    },
  });
  const lazy = { name: 'loaded-fence', start: () => Promise.resolve(), stop: async () => (await loaded)?.stop() };
  return {
    service: new ServiceGroup('fence', [lazy, marks], log),
    runtime: fenced,
    claims: {
      mount: (pod, volume, directory) => claims.mount(pod, volume, directory),
      release: (uid) => claims.release(uid),
      isFrozen: async (pod) => (await claims.isFrozen?.(pod)) === true,
      async endedAtMs(pod) {
        const fencedAtMs = await (await fenceIfUsed())?.endedAtMs(pod.metadata.namespace);
        return Math.max(fencedAtMs ?? 0, await claims.endedAtMs(pod));
      },
    },
  };
}
