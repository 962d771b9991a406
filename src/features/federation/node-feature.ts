/**
 * Federation on every node: the fence of exclusive namespaces, and copies of volumes and images for linked clusters.
 */
import { lazyHandlers } from '../../client/node-calls/calls.js';
import type { CreateNodeFeature, NodeParts } from '../node-feature.js';
import { createFence } from './fence/lazy-fence.js';

export const createNodeFederation: CreateNodeFeature = (deps, settings) => {
  let node: NodeParts | undefined;
  const hasPods = (namespace: string) =>
    node?.kubelet.running().some(({ pod }) => pod.metadata.namespace === namespace) === true;
  const { service, runtime, claims } = createFence({ ...deps, hasPods }, settings);
  return {
    runtime,
    claims,
    attach(parts) {
      node = parts;
      const handlers = {
        ...lazyHandlers('linkedVolumes', async () =>
          (await import('./volumes/node-transport.js')).copyHandlers(parts.volumes.data),
        ),
        ...lazyHandlers('linkedImages', async () =>
          (await import('./images/node-pulls.js')).pullHandlers(parts.images),
        ),
      };
      return { service, handlers };
    },
  };
};
