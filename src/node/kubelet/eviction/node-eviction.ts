/** What keeps this machine from running full: node-pressure eviction and the removal of unused images, put together. */
import type { Command } from '../../../platform/host/command.js';
import { createEventRecorder, nodeReference } from '../../../client/event-recorder.js';
import { ManagedImages } from '../../images/managed-images.js';
import { ImageCollector } from '../../images/image-collector.js';
import type { PeerImages } from '../../images/peer-images.js';
import { EvictionManager } from './eviction-manager.js';
import { PodMeter } from './pod-meter.js';
import { parseThresholds } from './thresholds.js';
import type { Kubelet } from '../kubelet.js';
import type { Image, Runtime } from '../../runtime/runtime.js';
import type { NodeDeps } from '../node-kubelet.js';
import { imageRoom, readMachine } from './machine-readings.js';

type ManagedKubelet = Pick<Kubelet, 'running' | 'evict'>;

export interface EvictionParts {
  readonly runtime: Runtime;
  readonly command: Command;
  readonly peers: PeerImages;
  /** The node's conditions have changed. */
  readonly onChange: () => void;
  /** No node fetches images from a worker, so it need keep none. */
  readonly isWorker?: boolean;
}

export interface EvictionSettings {
  readonly config: {
    readonly dataDir: string;
    readonly evictionHard: string;
    readonly imageGcHighPercent: number;
    readonly imageGcLowPercent: number;
  };
  readonly nodeName: string;
  /** How other nodes name this one among the holders of an image. */
  readonly server: () => string;
}

export interface Eviction {
  readonly manager: EvictionManager;
  readonly collector: ImageCollector;
  readonly managed: ManagedImages;
  /**
   * The kubelet asks the manager whether to admit a pod, so it is created later and given here before either starts.
   */
  readonly manage: (kubelet: ManagedKubelet) => void;
  readonly pressure: () => Promise<{ readonly memory: boolean; readonly disk: boolean; readonly pids: boolean }>;
}

export function createEviction(deps: NodeDeps, parts: EvictionParts, settings: EvictionSettings): Eviction {
  const { config, nodeName, server } = settings;
  const { runtime, command } = parts;
  const events = createEventRecorder(deps, { component: 'kubelet', host: nodeName });
  const nodeEvent = (reason: string, message: string) =>
    events.event(nodeReference(nodeName), 'Warning', reason, message);
  const managed = new ManagedImages(config.dataDir);
  const room = () => imageRoom(runtime);
  const collector = new ImageCollector(
    {
      ...deps,
      runtime,
      managed,
      room,
      nodeEvent,
      keptElsewhere: async (image) => parts.isWorker === true || keptElsewhere(parts.peers, image, server()),
    },
    { highPercent: config.imageGcHighPercent, lowPercent: config.imageGcLowPercent },
  );
  let kubelet: ManagedKubelet | undefined;
  const manager = new EvictionManager(
    {
      ...deps,
      nodeEvent,
      readings: () => readMachine(config.dataDir, room),
      pods: () => kubelet?.running() ?? [],
      meter: new PodMeter({ runtime, command, root: config.dataDir }),
      evict: (pod, verdict) => kubelet?.evict(pod, verdict),
      reclaimImages: async () => void (await collector.collectAll()),
      onChange: parts.onChange,
    },
    { thresholds: parseThresholds(config.evictionHard) },
  );
  const pressure = () => {
    const conditions = new Set(manager.conditions());
    return Promise.resolve({
      memory: conditions.has('MemoryPressure'),
      disk: conditions.has('DiskPressure'),
      pids: conditions.has('PIDPressure'),
    });
  };
  return { manager, collector, managed, pressure, manage: (given) => void (kubelet = given) };
}

/**
 * Whether this node may delete its copy: of all nodes that have the image, the one whose address sorts first keeps it,
 * whichever node checks. Two nodes that check at the same time cannot both delete it.
 */
async function keptElsewhere(peers: PeerImages, image: Image, server: string): Promise<boolean> {
  for (const name of image.tags) {
    const found = await peers.find(name);
    if (found?.id !== image.id || !found.peers.some((peer) => peer < server)) return false;
  }
  return image.tags.length > 0;
}
