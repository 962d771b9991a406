/** What keeps this machine from running full: node-pressure eviction and the removal of unused images, put together. */
import type { Service } from '../../../base/lifecycle.js';
import type { Command } from '../../../platform/host/command.js';
import { createEventRecorder, nodeReference } from '../../../client/event-recorder.js';
import { ManagedImages } from '../../images/managed-images.js';
import { ImageCollector } from '../../images/image-collector.js';
import { ImageHolder, type ImageHolderDeps } from '../../images/image-holder.js';
import type { PeerImages } from '../../images/peer-images.js';
import { EvictionManager } from './eviction-manager.js';
import { PodMeter } from './pod-meter.js';
import { parseThresholds } from './thresholds.js';
import { registryAuths } from '../registry-auth.js';
import type { Kubelet } from '../kubelet.js';
import type { Image, Runtime } from '../../runtime/runtime.js';
import type { NodeDeps } from '../node-kubelet.js';
import { Cgroups } from './cgroups.js';
import { readDisk, readMachine, readMemory } from './machine-readings.js';
import { emptyCache, reclaim, type Spare } from './reclaim.js';
import { MemoryCeiling } from './memory-ceiling.js';
import { nodeMemory, type NodeMemory } from './node-memory.js';
import { oomGauge } from './oom-gauge.js';
import { bandwidthGauge, cpuGauge, logGauge, type LogVolume } from './rate-gauges.js';
import { ShortageReport } from './shortage-report.js';
import { ShortageWatch } from './shortage-watch.js';
import { conntrackGauge, inotifyGauge, openFilesGauge, processGauge } from './table-gauges.js';

type ManagedKubelet = Pick<Kubelet, 'running' | 'observed' | 'evict' | 'removeDeadContainers'>;

/** The logs that the agent keeps of pods. */
export interface KeptLogs extends LogVolume {
  /** What can be given up, the least valuable first. */
  spares(imageDirectory: string | undefined): readonly Spare[];
}

export interface EvictionParts {
  readonly runtime: Runtime;
  readonly command: Command;
  readonly peers: PeerImages;
  readonly logs: KeptLogs;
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
  /** Directories whose files can be fetched again. */
  readonly caches: readonly string[];
  /** False where pods are no containers: such agents share their machine, and its shortages are not theirs. */
  readonly ownsMachine: boolean;
  /** How other nodes name this one among the holders of an image. */
  readonly server: () => string;
}

/** Images for the pods of other nodes are fetched only while a fifth of the disk is free, or 8 GiB. */
const isSpare = (room: { readonly available: number; readonly capacity: number } | undefined) =>
  !room || room.available >= Math.min(room.capacity / 5, 8 * 2 ** 30);

export interface Eviction {
  readonly manager: EvictionManager;
  readonly services: readonly Service[];
  readonly collector: ImageCollector;
  readonly managed: ManagedImages;
  readonly memory: NodeMemory;
  /**
   * The kubelet asks the manager whether to admit a pod, so it is created later and given here before either starts.
   */
  readonly manage: (kubelet: ManagedKubelet, sources: Pick<ImageHolderDeps, 'images' | 'nodes'>) => void;
  readonly pressure: () => Promise<{ readonly memory: boolean; readonly disk: boolean; readonly pids: boolean }>;
}

export function createEviction(deps: NodeDeps, parts: EvictionParts, settings: EvictionSettings): Eviction {
  const { config, nodeName, server } = settings;
  const { runtime, command } = parts;
  const events = createEventRecorder(deps, { component: 'kubelet', host: nodeName });
  const nodeEvent = (reason: string, message: string) =>
    events.event(nodeReference(nodeName), 'Warning', reason, message);
  const managed = new ManagedImages(config.dataDir);
  const imageDirectory = () => runtime.imageDirectory().catch(() => undefined);
  const room = async () => (await readDisk(await imageDirectory())).room;
  let holder: ImageHolder | undefined;
  const collector = new ImageCollector(
    {
      ...deps,
      runtime,
      managed,
      room,
      nodeEvent,
      held: () => holder?.ids() ?? new Set(),
      keptElsewhere: async (image) => parts.isWorker === true || keptElsewhere(parts.peers, image, server()),
    },
    { highPercent: config.imageGcHighPercent, lowPercent: config.imageGcLowPercent },
  );
  let kubelet: ManagedKubelet | undefined;
  const pods = () => kubelet?.running() ?? [];
  const cgroups = new Cgroups(() => pods().flatMap(({ containers }) => containers));
  const report = new ShortageReport(deps);
  const spares = (imageDir: string | undefined): Spare[] => [
    ...settings.caches.map((directory) => ({ directory, remove: () => emptyCache(directory, deps.clock.nowMs()) })),
    ...parts.logs.spares(imageDir),
    { directory: imageDir, remove: async (isEnough) => kubelet?.removeDeadContainers(isEnough) },
    { directory: imageDir, remove: () => collector.collectAll() },
    // A pod that runs here counts for more than one that might come.
    { directory: imageDir, remove: () => collector.collectAll({ alsoHeld: true }).then(() => holder?.check()) },
  ];
  const thresholds = parseThresholds(config.evictionHard);
  const ofMemory = thresholds.find(({ signal }) => settings.ownsMachine && signal === 'memory.available');
  const ceiling = new MemoryCeiling({ ...deps, cgroups }, ofMemory);
  const memory = nodeMemory(cgroups, pods, ofMemory);
  const manager = new EvictionManager(
    {
      ...deps,
      nodeEvent,
      readings: async () => readMachine(config.dataDir, await imageDirectory(), cgroups),
      diskReadings: async () => {
        const { room, inodes } = settings.ownsMachine ? await readDisk(config.dataDir) : {};
        return { ...(room && { 'nodefs.available': room }), ...(inodes && { 'nodefs.inodesFree': inodes }) };
      },
      memoryReadings: settings.ownsMachine ? () => readMemory(cgroups) : undefined,
      relieveMemory: () => memory.relieve?.() ?? false,
      pods,
      report,
      meter: new PodMeter({ runtime, command, clock: deps.clock, cgroups, root: config.dataDir, imageDirectory }),
      evict: (pod, verdict) => kubelet?.evict(pod, verdict),
      reclaim: async (signal, isEnough) => {
        const imageDir = await imageDirectory();
        await reclaim(deps.log, spares(imageDir), signal.startsWith('nodefs') ? config.dataDir : imageDir, isEnough);
      },
      onChange: parts.onChange,
    },
    { thresholds },
  );
  const gauges = [
    processGauge(cgroups),
    oomGauge(cgroups, deps.clock),
    cpuGauge(cgroups),
    bandwidthGauge(cgroups, async () => [config.dataDir, (await imageDirectory()) ?? config.dataDir]),
    openFilesGauge(cgroups),
    inotifyGauge(cgroups),
    conntrackGauge(cgroups, command),
    logGauge(parts.logs, cgroups),
  ];
  const shortages = new ShortageWatch(
    { ...deps, report, pods: () => kubelet?.observed() ?? [], evict: (pod, why) => manager.evictFor(pod, why) },
    settings.ownsMachine ? gauges : [],
  );
  const pressure = () => {
    const conditions = new Set(manager.conditions());
    return Promise.resolve({
      memory: conditions.has('MemoryPressure'),
      disk: conditions.has('DiskPressure'),
      pids: conditions.has('PIDPressure'),
    });
  };
  const services: Service[] = [manager, ceiling, shortages, collector];
  const manage: Eviction['manage'] = (given, sources) => {
    kubelet = given;
    if (parts.isWorker || !settings.ownsMachine) return;
    const hasRoom = () => room().then(isSpare);
    holder = new ImageHolder({ ...deps, ...sources, runtime, authsOf: registryAuths, hasRoom }, nodeName);
    services.push(holder);
  };
  return { manager, services, collector, managed, memory, pressure, manage };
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
