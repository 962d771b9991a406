/** Builds on every node. The code is loaded by the first build. */
import { lazyHandlers, NodeCallError } from '../../client/node-calls/calls.js';
import type { CreateNodeFeature } from '../node-feature.js';

export const createNodeBuilds =
  ({ runtime, dockerHost }: { readonly runtime: string; readonly dockerHost: string }): CreateNodeFeature =>
  (deps) => ({
    attach: ({ images }) => ({
      handlers: lazyHandlers('builds', async () => {
        if (runtime !== 'docker') throw new NodeCallError(400, `a build needs the runtime docker, not ${runtime}`);
        return (await import('./builder.js')).buildHandlers({ ...deps, images }, dockerHost);
      }),
    }),
  });
