/** What keeps this machine from running full: node-pressure eviction and the removal of unused images, put together. */
import { readFile, statfs } from 'node:fs/promises';
import type { Command } from '../host/command.js';
import { NODES } from '../api/resource.js';
import { createEventRecorder } from '../client/event-recorder.js';
import { ManagedImages } from '../node/images/managed-images.js';
import { ImageCollector } from '../node/images/image-collector.js';
import type { PeerImages } from '../node/images/peer-images.js';
import { EvictionManager } from '../node/kubelet/eviction/eviction-manager.js';
import { PodMeter } from '../node/kubelet/eviction/pod-meter.js';
import { parseThresholds, type Reading, type Readings } from '../node/kubelet/eviction/thresholds.js';
import type { Kubelet } from '../node/kubelet/kubelet.js';
import type { Image, Runtime } from '../node/runtime/runtime.js';
import type { AgentConfig } from './config.js';
import type { NodeDeps } from './kubelet.js';

type ManagedKubelet = Pick<Kubelet, 'running' | 'evict'>;

export interface EvictionParts {
  readonly runtime: Runtime;
  readonly command: Command;
  readonly peers: PeerImages;
  /** The node's conditions have changed. */
  readonly onChange: () => void;
}

export interface EvictionSettings {
  readonly config: Pick<AgentConfig, 'dataDir' | 'evictionHard' | 'imageGcHighPercent' | 'imageGcLowPercent'>;
  readonly nodeName: string;
  /** `host:port` at which other nodes know this one's node server. */
  readonly server: () => string;
}

export interface Eviction {
  readonly manager: EvictionManager;
  readonly collector: ImageCollector;
  readonly managed: ManagedImages;
  /** The kubelet asks the manager whether to admit a pod, so it is created later and given here before either starts. */
  readonly manage: (kubelet: ManagedKubelet) => void;
  readonly pressure: () => Promise<{ readonly memory: boolean; readonly disk: boolean; readonly pids: boolean }>;
}

/** What Events of a node are about, as the kubelet names it. */
export const nodeReference = (name: string) => ({ apiVersion: 'v1', kind: NODES.kind, metadata: { name, uid: name } });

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
      keptElsewhere: (image) => keptElsewhere(parts.peers, image, server()),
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
 * Whether this node may give its copy up: of all that have the image, the one whose address comes first keeps it, whoever asks.
 * Two that ask at the same time cannot both be told to.
 */
async function keptElsewhere(peers: PeerImages, image: Image, server: string): Promise<boolean> {
  for (const name of image.tags) {
    const found = await peers.find(name);
    if (found?.id !== image.id || !found.peers.some((peer) => peer < server)) return false;
  }
  return image.tags.length > 0;
}

async function imageRoom(runtime: Runtime): Promise<Reading | undefined> {
  const directory = await runtime.imageDirectory().catch(() => undefined);
  return directory === undefined ? undefined : (await readDisk(directory)).room;
}

interface Disk {
  readonly room: Reading | undefined;
  readonly inodes: Reading | undefined;
}

/** As df(1) counts: what is kept for root is nobody's to use. */
async function readDisk(path: string): Promise<Disk> {
  try {
    const { blocks, bfree, bavail, bsize, files, ffree } = await statfs(path);
    return {
      room: blocks === 0 ? undefined : { available: bavail * bsize, capacity: (blocks - bfree + bavail) * bsize },
      // Some file systems (btrfs) have no number of them.
      inodes: files === 0 ? undefined : { available: ffree, capacity: files },
    };
  } catch {
    return { room: undefined, inodes: undefined };
  }
}

async function readMachine(dataDir: string, images: () => Promise<Reading | undefined>): Promise<Readings> {
  const [nodefs, imagefs, memory, pids] = await Promise.all([readDisk(dataDir), images(), readMemory(), readPids()]);
  const readings = {
    'memory.available': memory,
    'nodefs.available': nodefs.room,
    'nodefs.inodesFree': nodefs.inodes,
    'imagefs.available': imagefs,
    'pid.available': pids,
  };
  return Object.fromEntries(Object.entries(readings).filter(([, reading]) => reading !== undefined));
}

async function readMemory(): Promise<Reading | undefined> {
  const text = await readFile('/proc/meminfo', 'utf8').catch(() => '');
  // regex-exempt: the names are constants, and the text is the kernel's.
  const bytes = (name: string) => Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(text)?.[1] ?? NaN) * 1024;
  const [available, capacity] = [bytes('MemAvailable'), bytes('MemTotal')];
  return Number.isFinite(available) && Number.isFinite(capacity) ? { available, capacity } : undefined;
}

async function readPids(): Promise<Reading | undefined> {
  const read = (path: string) => readFile(path, 'utf8').catch(() => '');
  const [load, max] = await Promise.all([read('/proc/loadavg'), read('/proc/sys/kernel/pid_max')]);
  const running = Number(/\/(\d+)/.exec(load)?.[1] ?? NaN);
  const capacity = Number(max);
  return Number.isFinite(running) && capacity > 0 ? { available: capacity - running, capacity } : undefined;
}
