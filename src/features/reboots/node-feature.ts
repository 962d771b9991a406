/** Reboots on every node. The code is loaded by the first call, or at the start if there is a window. */
import { requiresReboot } from '../../api/skein/reboots.js';
import { NODES } from '../../api/resource.js';
import { lazyHandlers } from '../../client/node-calls/calls.js';
import type { CreateNodeFeature } from '../node-feature.js';
import type { Machine } from './machine.js';
import type { RebootSettings } from './this-machine.js';

export const createNodeReboots =
  (settings: RebootSettings): CreateNodeFeature =>
  (deps, { nodeName }) => {
    let loaded: Promise<Machine> | undefined;
    const load = () =>
      (loaded ??= import('./this-machine.js').then(({ thisMachine }) => thisMachine(deps, settings, nodeName)));
    const handlers = lazyHandlers('reboot', async () => (await load()).handlers);
    const hasReported = async () => {
      const own = { resourceVersion: '0', fieldSelector: `metadata.name=${nodeName}` };
      // The local copy may be unreadable this early. The condition then stays until the next start.
      const nodes = await deps.client.list(NODES, own).catch(() => undefined);
      return nodes?.items.some(requiresReboot) === true;
    };
    const service = {
      name: 'reboot-window',
      async start() {
        if (settings.rebootWindow !== undefined || (await hasReported())) await (await load()).start();
      },
      stop: async () => (await loaded)?.stop(),
    };
    return { attach: () => ({ handlers, service }) };
  };
