/**
 * A simulated machine around a simulated peer: its containers, their addresses and files outlive the agent's process.
 */
import type { Clock } from '../../src/base/clock.js';
import { seededRandom, uuid, type Random } from '../../src/base/random.js';
import { FakeRuntime } from '../../src/node/runtime/fake/fake-runtime.js';
import { shellProgram } from '../../src/node/runtime/fake/shell-program.js';
import type { ContainerConfig, PodIdentity, PodNetwork } from '../../src/node/runtime/runtime.js';
import { SimPool, VOLUMES_PATH } from './sim-pool.js';
import type { FileTable } from './sim-runtime.js';
import { SimTrashDisk } from './sim-trash-disk.js';
import type { MachineFacts } from '../../src/platform/host/machine-facts.js';

/** Milliseconds that an engine takes, about as Docker does. */
const LATENCY = {
  runSandbox: [40, 120],
  createContainer: [10, 40],
  startContainer: [20, 80],
  stopContainer: [5, 20],
  removeContainer: [5, 20],
  stopSandbox: [10, 40],
  removeSandbox: [5, 20],
  pullImage: [100, 800],
} as const;

const MEMORY_BYTES = 8 * 2 ** 30;
const DISK_BYTES = 100 * 2 ** 30;

export class SimMachine {
  readonly runtime: FakeRuntime;
  readonly files: FileTable = new Map();
  readonly volumes = new SimPool(DISK_BYTES);
  readonly trash = new SimTrashDisk(this.volumes);
  readonly address: string;
  /** False: the plug is pulled. Its kernel answers otherwise, whatever its agent does. */
  powered = true;
  /** What the machine knows of its cable. The network is cut separately. */
  hasLink = true;
  /** Time that passed without being simulated, in milliseconds. */
  skippedMs = 0;
  private readonly random: Random;
  private bootId: string;
  /** By the uid of a pod: the volumes of the pool that its containers mount for writing. */
  private readonly mounted = new Map<string, readonly string[]>();

  /** @param number tells machines apart, from 0 to 200; their pods' addresses too. */
  constructor(clock: Clock, number: number, seed: number) {
    this.random = seededRandom(seed);
    this.address = `192.168.0.${number + 10}`;
    this.bootId = uuid(this.random);
    const network = podNetwork(number);
    const programs = (config: ContainerConfig) => {
      const paths = config.mounts.flatMap(({ hostPath, readOnly }) => (readOnly ? [] : [hostPath]));
      const names = paths
        .filter((path) => path.startsWith(VOLUMES_PATH))
        .map((path) => path.slice(VOLUMES_PATH.length));
      if (names.length > 0) this.mounted.set(config.pod.uid, names);
      return shellProgram(config);
    };
    this.runtime = new FakeRuntime(
      { clock, random: this.random, network },
      { programs, latencyMs: LATENCY, images: ['app:1', 'app:2'] },
    );
  }

  get facts(): MachineFacts {
    return {
      architecture: 'amd64',
      bootId: this.bootId,
      machineId: this.address,
      systemUuid: this.address,
      kernelVersion: '6.1.0',
      osImage: 'Simulated',
      cpus: 4,
      memoryBytes: MEMORY_BYTES,
      ephemeralStorageBytes: DISK_BYTES,
      pressure: () => Promise.resolve({ memory: false, disk: false, pids: false }),
    };
  }

  /** Pods of which at least one container runs now. */
  async running(): Promise<readonly PodIdentity[]> {
    const { containers } = await this.runtime.list();
    const pods = new Map(containers.filter(({ state }) => state === 'running').map(({ pod }) => [pod.uid, pod]));
    return [...pods.values()];
  }

  /** Every running pod appends a record to each of its volumes. */
  async letPodsWrite(): Promise<void> {
    for (const { uid, name } of await this.running())
      for (const volume of this.mounted.get(uid) ?? []) this.volumes.append(volume, name);
  }

  /** The power was gone: nothing runs any more. */
  async reboot(): Promise<void> {
    this.bootId = uuid(this.random);
    for (const { id, state } of (await this.runtime.list()).sandboxes)
      if (state === 'ready') this.runtime.crashSandbox(id);
  }
}

/** The lowest free address of the machine's own network. */
function podNetwork(number: number): PodNetwork {
  const taken = new Map<string, number>();
  const reserve = (sandboxId: string) => {
    const used = new Set(taken.values());
    let host = taken.get(sandboxId) ?? 2;
    if (!taken.has(sandboxId)) while (used.has(host)) host++;
    taken.set(sandboxId, host);
    return Promise.resolve([`10.244.${number}.${host}`]);
  };
  return {
    reserve,
    attach: reserve,
    handOver(from, to) {
      const host = taken.get(from);
      if (host !== undefined) taken.set(to, host);
      return this.detach(from);
    },
    detach(sandboxId) {
      taken.delete(sandboxId);
      return Promise.resolve();
    },
  };
}
