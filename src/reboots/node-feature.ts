/** Reboots on every node. The code is loaded by the first call, or at the start if there is a window. */
import { lazyHandlers } from '../client/node-calls/calls.js';
import type { CreateNodeFeature } from '../feature/node-feature.js';
import type { Machine } from './machine.js';
import type { RebootSettings } from './this-machine.js';

export const createNodeReboots =
  (settings: RebootSettings): CreateNodeFeature =>
  (deps, { nodeName }) => {
    let loaded: Promise<Machine> | undefined;
    const load = () =>
      (loaded ??= import('./this-machine.js').then(({ thisMachine }) => thisMachine(deps, settings, nodeName)));
    const handlers = lazyHandlers('reboot', async () => (await load()).handlers);
    const service = {
      name: 'reboot-window',
      start: async () => (await load()).start(),
      stop: async () => (await load()).stop(),
    };
    return { attach: () => (settings.rebootWindow === undefined ? { handlers } : { handlers, service }) };
  };
