/** Builds on every node. The code is loaded by the first build. */
import { join } from 'node:path';
import { lazyHandlers, NodeCallError } from '../../client/node-calls/calls.js';
import type { CreateNodeFeature } from '../node-feature.js';

/** Its files may be deleted at any time. */
export const buildCacheDirectory = (dataDir: string): string => join(dataDir, 'builds');

export const createNodeBuilds =
  ({ runtime }: { readonly runtime: string }): CreateNodeFeature =>
  (deps, { nodeName, dataDir }) => ({
    attach: ({ images, kubelet }) => ({
      handlers: lazyHandlers('builds', async () => {
        if (!['docker', 'containerd', 'cri'].includes(runtime))
          throw new NodeCallError(400, `a build needs the runtime docker, containerd or cri, not ${runtime}`);
        const settings = { nodeName, directory: buildCacheDirectory(dataDir) };
        return (await import('./builder.js')).buildHandlers({ ...deps, images, kubelet }, settings);
      }),
    }),
  });
