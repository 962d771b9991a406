/** Wires this node's devices. */
import { join } from 'node:path';
import type { Pod } from '../api/types/core-v1.js';
import { createEventRecorder } from '../client/event-recorder.js';
import { NodeDevices } from '../node/devices/node-devices.js';
import { parseOffer } from '../node/devices/offers.js';
import { CDI_DIRECTORIES } from '../node/devices/settings.js';
import { runsPods } from './config-values.js';
import { nodeReference } from './eviction.js';
import type { NodeDeps } from './kubelet.js';
import type { NodeSettings } from './node-settings.js';

interface Parts {
  readonly bootId: string;
  readonly pods: () => readonly Pod[];
  readonly onStatusChange: () => void;
}

/** Undefined where pods are not real containers: such agents share their machine, and must not take its kubelet's sockets. */
export function createDevices(
  deps: NodeDeps,
  { bootId, ...parts }: Parts,
  { config, nodeName }: NodeSettings,
): NodeDevices | undefined {
  if (!runsPods(config)) return undefined;
  const events = createEventRecorder(deps, { component: 'kubelet', host: nodeName });
  const nodeEvent = (reason: string, message: string) =>
    events.event(nodeReference(nodeName), 'Warning', reason, message);
  return new NodeDevices(
    { ...deps, ...parts, nodeEvent },
    {
      nodeName,
      bootId,
      ledgerFile: join(config.dataDir, 'devices.json'),
      kubeletDir: config.kubeletDir,
      offers: config.devices.map(parseOffer).filter((offer) => typeof offer !== 'string'),
      cdiDirectories: CDI_DIRECTORIES,
      offersCdi: config.offerCdiDevices,
    },
  );
}
