/**
 * `/stats/summary` (stats/v1alpha1): what the node, its pods and their volumes use. A figure that cannot be measured is
 * left out.
 */
import { totalmem } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { waitAtMost } from '../../../base/at-most.js';
import { rfc3339, type Clock } from '../../../base/clock.js';
import { launchedCommand } from '../../../platform/host/launcher.js';
import type { Stored } from '../../../api/object.js';
import { parseQuantity } from '../../../api/quantity.js';
import { claimNameOf } from '../../../api/storage/claims.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { readCgroup, readInterfaces } from '../../runtime/cgroup-use.js';
import { readPressures, type Pressures } from '../../runtime/pressure.js';
import type { Container, Runtime } from '../../runtime/runtime.js';
import type { VolumeUse } from '../../../volumes/pool/volume-pool.js';
import { newestSandbox, podContainers } from '../pod-model.js';
import { readMachineUse } from './machine-use.js';
import { readFileSystem, readNodeStats, type FileSystemStats } from './node-stats.js';
import { PodDiskCache, type RunningPod } from './pod-disk-stats.js';
import type { PodView } from './pod-view.js';
import { RuntimeDaemons } from './runtime-use.js';

/** How full the volume of a claim is; undefined when it is not on this node. */
export type VolumeUseOf = (namespace: string, claim: string) => VolumeUse | undefined;

export interface SummaryDeps {
  readonly pods: PodView;
  readonly runtime: Runtime;
  readonly clock: Clock;
  readonly nodeName: string;
  /** The node's data directory: its file system is the node's. */
  readonly root?: string;
  readonly volumeUse?: VolumeUseOf;
}

/** The usage of a container, or of several added up. The optional figures need its cgroup. */
interface Usage {
  /** The cgroup's path. */
  readonly id?: string;
  readonly cpuNanoseconds: number;
  readonly nanoCores: number;
  readonly workingSetBytes: number;
  readonly usageBytes: number;
  readonly rssBytes?: number | undefined;
  readonly pageFaults?: number | undefined;
  readonly majorPageFaults?: number | undefined;
  readonly swapBytes?: number | undefined;
  readonly processes?: number | undefined;
  readonly pressures?: Pressures | undefined;
}

interface MeasuredPod {
  readonly pod: Stored<Pod>;
  readonly containers: readonly { readonly container: Container; readonly usage: Usage }[];
}

/** What all parts of one answer share. */
interface Reading {
  readonly time: string;
  readonly isFull: boolean;
  readonly nodeFs: FileSystemStats | undefined;
  readonly imageFs: FileSystemStats | undefined;
}

/** The shortest window over which a CPU rate is computed. */
const MIN_RATE_MS = 1_000;
/** How long a response waits for files to be counted; later responses include the rest. */
const DISK_WAIT_MS = 2_000;
const NODE = 'node';
const AGENT = 'agent';
const RUNTIME = 'runtime';

export class StatsSummary {
  private readonly disks: PodDiskCache;
  private readonly daemons: RuntimeDaemons;
  /** The previous CPU reading, by container id. */
  private readonly samples = new Map<string, { atMs: number; nanoseconds: number; nanoCores: number }>();

  constructor(private readonly deps: SummaryDeps) {
    this.disks = new PodDiskCache({ ...deps, command: launchedCommand });
    this.daemons = new RuntimeDaemons(deps.runtime.name);
  }

  /** `onlyCpuAndMemory` leaves out what costs more to measure, for clients that ask often. */
  async read(onlyCpuAndMemory = false): Promise<object> {
    const { pods, clock, root } = this.deps;
    const isFull = !onlyCpuAndMemory;
    const running = pods.list().map((pod) => {
      const containers = this.observed(pod)?.containers ?? [];
      return { pod, containers: containers.filter(({ state }) => state === 'running') };
    });
    const ids = new Set([NODE, AGENT, RUNTIME, ...running.flatMap(({ containers }) => containers.map(({ id }) => id))]);
    for (const id of this.samples.keys()) if (!ids.has(id)) this.samples.delete(id);
    if (isFull) await waitAtMost(clock, DISK_WAIT_MS, this.disks.refresh(running));
    const nodeFs = isFull && root !== undefined ? await readFileSystem(root) : undefined;
    const imageFs = isFull ? await this.imageFileSystem() : undefined;
    const measured = await Promise.all(running.map((one) => this.measurePod(one)));
    const reading = { time: rfc3339(clock.nowMs()), isFull, nodeFs, imageFs };
    return {
      node: await this.nodeStats(measured, reading),
      pods: await Promise.all(measured.map((one) => this.podStats(one, reading))),
    };
  }

  private observed({ metadata: { namespace, name } }: Stored<Pod>) {
    return this.deps.pods.find(namespace, name)?.observed;
  }

  private async measurePod({ pod, containers }: RunningPod): Promise<MeasuredPod> {
    const measured = await Promise.all(
      containers.map(async (container) => {
        const usage = await this.measure(container);
        return usage ? [{ container, usage }] : [];
      }),
    );
    return { pod, containers: measured.flat() };
  }

  private async measure({ id, pid, startedAtMs }: Container): Promise<Usage | undefined> {
    const cgroup = await readCgroup(pid);
    // A plain process has no cgroup of its own, and the pid of a remote engine means nothing here.
    if (cgroup?.id.includes(id)) {
      const cpuNanoseconds = Math.round(cgroup.cpuSeconds * 1e9);
      const nanoCores = this.rate(id, cpuNanoseconds, startedAtMs);
      return { ...cgroup, cpuNanoseconds, nanoCores, usageBytes: cgroup.memoryBytes };
    }
    const stats = await this.deps.runtime.stats(id).catch(() => undefined);
    if (!stats) return undefined;
    const { cpuNanoseconds, memoryBytes } = stats;
    const nanoCores = this.rate(id, cpuNanoseconds, startedAtMs);
    return { cpuNanoseconds, nanoCores, workingSetBytes: memoryBytes, usageBytes: memoryBytes };
  }

  /** CPU use since the previous reading, or since the start for the first. */
  private rate(id: string, nanoseconds: number, startedAtMs: number): number {
    const atMs = this.deps.clock.nowMs();
    const before = this.samples.get(id) ?? { atMs: startedAtMs, nanoseconds: 0, nanoCores: 0 };
    const elapsedMs = atMs - before.atMs;
    if (elapsedMs >= 0 && elapsedMs < MIN_RATE_MS && this.samples.has(id)) return before.nanoCores;
    const nanoCores =
      elapsedMs > 0 ? Math.max(0, Math.round(((nanoseconds - before.nanoseconds) * 1000) / elapsedMs)) : 0;
    this.samples.set(id, { atMs, nanoseconds, nanoCores });
    return nanoCores;
  }

  private async imageFileSystem(): Promise<FileSystemStats | undefined> {
    const { runtime } = this.deps;
    const directory = await runtime.imageDirectory().catch(() => undefined);
    const disk = directory === undefined ? undefined : await readFileSystem(directory);
    const images = disk && (await runtime.listImages().catch(() => undefined));
    return disk && images && { ...disk, usedBytes: sum(images.map(({ sizeBytes }) => sizeBytes)) };
  }

  private async nodeStats(measured: readonly MeasuredPod[], { time, isFull, nodeFs, imageFs }: Reading) {
    const [machine, stats] = await Promise.all([readMachineUse(), readNodeStats()]);
    const ofPods = total(measured.flatMap(({ containers }) => containers.map(({ usage }) => usage)));
    const bootedAtMs = stats?.bootedAtMs ?? 0;
    const whole: Usage = machine
      ? {
          cpuNanoseconds: machine.cpuNanoseconds,
          nanoCores: this.rate(NODE, machine.cpuNanoseconds, bootedAtMs),
          workingSetBytes: machine.memoryBytes,
          usageBytes: machine.memoryBytes,
        }
      : ofPods;
    const pressures = await readPressures((resource) => `/proc/pressure/${resource}`);
    const { cpu, memory, io } = figures({ ...whole, pressures }, time, undefined);
    const startTime = stats && rfc3339(bootedAtMs);
    const systemContainers = [
      this.agentStats(time),
      ...(await this.runtimeStats(time, bootedAtMs)),
      { name: 'pods', startTime, ...figures(ofPods, time, totalmem()) },
    ];
    const basic = {
      nodeName: this.deps.nodeName,
      systemContainers,
      startTime,
      cpu,
      memory: { ...memory, ...stats?.memory },
    };
    if (!isFull) return basic;
    return {
      ...basic,
      io,
      network: await networkStats(process.pid, time),
      fs: nodeFs && { time, ...nodeFs },
      runtime: imageFs && { imageFs: { time, ...imageFs }, containerFs: { time, ...imageFs } },
      rlimit: stats && { time, ...stats.rlimit },
      swap: stats && { time, ...stats.swap },
    };
  }

  /** The stats of the whole agent, under the name that monitoring expects. */
  private agentStats(time: string) {
    const { userCPUTime, systemCPUTime, minorPageFault, majorPageFault } = process.resourceUsage();
    const startedAtMs = this.deps.clock.nowMs() - process.uptime() * 1000;
    const cpuNanoseconds = (userCPUTime + systemCPUTime) * 1000;
    const rssBytes = process.memoryUsage.rss();
    const usage = {
      cpuNanoseconds,
      nanoCores: this.rate(AGENT, cpuNanoseconds, startedAtMs),
      workingSetBytes: rssBytes,
      usageBytes: rssBytes,
      rssBytes,
      pageFaults: minorPageFault + majorPageFault,
      majorPageFaults: majorPageFault,
    };
    return { name: 'kubelet', startTime: rfc3339(startedAtMs), ...figures(usage, time, undefined) };
  }

  private async runtimeStats(time: string, bootedAtMs: number): Promise<object[]> {
    const use = await this.daemons.read();
    if (!use) return [];
    const startedAtMs = bootedAtMs + use.startedAfterMs;
    const nanoCores = this.rate(RUNTIME, use.cpuNanoseconds, startedAtMs);
    const usage = { ...use, nanoCores, workingSetBytes: use.rssBytes, usageBytes: use.rssBytes };
    return [{ name: RUNTIME, startTime: rfc3339(startedAtMs), ...figures(usage, time, undefined) }];
  }

  private async podStats({ pod, containers }: MeasuredPod, reading: Reading) {
    const { time, isFull, nodeFs, imageFs } = reading;
    const { name, namespace, uid } = pod.metadata;
    const disk = isFull ? this.disks.get(pod) : undefined;
    const onDisk = (fs: FileSystemStats | undefined, usedBytes: number | undefined, inodesUsed: number | undefined) =>
      disk && usedBytes !== undefined ? { time: rfc3339(disk.atMs), ...fs, usedBytes, inodesUsed } : undefined;
    const limits = containers.map(({ container }) => memoryLimitOf(pod, container.name));
    const whole = { ...total(containers.map(({ usage }) => usage)), pressures: await podPressures(containers) };
    const useOf = ({ id }: Container) => disk?.containers.get(id);
    const basic = {
      podRef: { name, namespace, uid },
      startTime: pod.status?.startTime,
      containers: containers.map(({ container, usage }, index) => ({
        name: container.name,
        startTime: rfc3339(container.startedAtMs),
        ...figures(usage, time, limits[index]),
        rootfs: onDisk(imageFs, useOf(container)?.writtenBytes, useOf(container)?.writtenInodes),
        logs: onDisk(nodeFs, useOf(container)?.logBytes, useOf(container)?.logInodes),
      })),
      ...figures(whole, time, bytesOf(pod.spec?.resources?.limits?.['memory']) ?? sumOfAll(limits)),
    };
    if (!isFull) return basic;
    const observed = this.observed(pod);
    const sandbox = observed && newestSandbox(observed);
    const volumes = this.volumeStats(pod, time);
    const notInMemory = (pod.spec?.volumes ?? []).filter(({ emptyDir }) => emptyDir?.medium !== 'Memory');
    const ephemeralBytes = sum([
      ...[...(disk?.containers.values() ?? [])].map(({ writtenBytes, logBytes }) => writtenBytes + logBytes),
      ...notInMemory.map((volume) => disk?.volumes.get(volume.name)?.usedBytes ?? 0),
    ]);
    const ephemeralInodes = sumOfAll([
      ...[...(disk?.containers.values() ?? [])].flatMap(({ writtenInodes, logInodes }) => [writtenInodes, logInodes]),
      ...notInMemory.map((volume) => disk?.volumes.get(volume.name)?.inodesUsed ?? 0),
    ]);
    return {
      ...basic,
      network: sandbox && !sandbox.hostNetwork && sandbox.pid > 0 ? await networkStats(sandbox.pid, time) : undefined,
      volume: volumes.length > 0 ? volumes : undefined,
      'ephemeral-storage': onDisk(nodeFs, ephemeralBytes, ephemeralInodes),
      process_stats: whole.processes === undefined ? undefined : { process_count: whole.processes },
    };
  }

  private volumeStats(pod: Stored<Pod>, time: string): object[] {
    const { namespace } = pod.metadata;
    const disk = this.disks.get(pod);
    return (pod.spec?.volumes ?? []).flatMap((volume): object[] => {
      const { name } = volume;
      const local = disk?.volumes.get(name);
      if (disk && local) return [{ time: rfc3339(disk.atMs), ...local, name }];
      const claim = claimNameOf(pod, volume);
      const use = claim === undefined ? undefined : this.deps.volumeUse?.(namespace, claim);
      return use ? [{ time, ...claimFigures(use), name, pvcRef: { name: claim, namespace } }] : [];
    });
  }
}

const sum = (values: readonly number[]) => values.reduce((all, value) => all + value, 0);

/** Undefined unless every part is known. */
const sumOfAll = (values: readonly (number | undefined)[]): number | undefined =>
  values.length > 0 && values.every((value) => value !== undefined) ? sum(values) : undefined;

function total(usages: readonly Usage[]): Usage {
  const of = (name: Exclude<keyof Usage, 'id' | 'pressures'>) => sumOfAll(usages.map((usage) => usage[name]));
  return {
    cpuNanoseconds: of('cpuNanoseconds') ?? 0,
    nanoCores: of('nanoCores') ?? 0,
    workingSetBytes: of('workingSetBytes') ?? 0,
    usageBytes: of('usageBytes') ?? 0,
    rssBytes: of('rssBytes'),
    pageFaults: of('pageFaults'),
    majorPageFaults: of('majorPageFaults'),
    swapBytes: of('swapBytes'),
    processes: of('processes'),
  };
}

/** Times of waiting do not add up: a pod has them from its only container, or from its own cgroup. */
async function podPressures(containers: MeasuredPod['containers']): Promise<Pressures | undefined> {
  const { pressures, id = '' } = containers[0]?.usage ?? {};
  const parent = dirname(id);
  if (!pressures || !/^(?:kubepods-)?pod/.test(basename(parent)))
    return containers.length === 1 ? pressures : undefined;
  return readPressures((resource) => join('/sys/fs/cgroup', parent, `${resource}.pressure`));
}

/** As upstream, `availableBytes` is there only under a limit. */
function figures(usage: Usage, time: string, limitBytes: number | undefined) {
  const { usageBytes, workingSetBytes, rssBytes, pageFaults, majorPageFaults, swapBytes, pressures } = usage;
  const availableBytes = limitBytes === undefined ? undefined : Math.max(0, limitBytes - workingSetBytes);
  return {
    cpu: { time, usageNanoCores: usage.nanoCores, usageCoreNanoSeconds: usage.cpuNanoseconds, psi: pressures?.cpu },
    memory: {
      time,
      availableBytes,
      usageBytes,
      workingSetBytes,
      rssBytes,
      pageFaults,
      majorPageFaults,
      psi: pressures?.memory,
    },
    io: pressures?.io && { time, psi: pressures.io },
    swap: swapBytes === undefined ? undefined : { time, swapUsageBytes: swapBytes },
  };
}

function memoryLimitOf(pod: Pod, container: string): number | undefined {
  const limit = podContainers(pod).find(({ spec }) => spec.name === container)?.spec.resources?.limits?.['memory'];
  return bytesOf(limit ?? pod.spec?.resources?.limits?.['memory']);
}

const bytesOf = (limit: string | number | undefined) => parseQuantity(limit ?? 0).value || undefined;

const claimFigures = ({ availableBytes, capacityBytes, usedBytes, inodes }: VolumeUse) => ({
  availableBytes,
  capacityBytes,
  usedBytes,
  ...(inodes ? { inodes: inodes.total, inodesFree: inodes.free, inodesUsed: inodes.total - inodes.free } : {}),
});

/** The host's side of pods and bridges: one for each pod, and already counted there. */
const VIRTUAL = /^(?:sk[0-9a-f]{12}$|skein|veth|docker)/;

async function networkStats(pid: number, time: string) {
  const interfaces = (await readInterfaces(pid))
    .filter(({ name }) => !VIRTUAL.test(name))
    .map(({ name, received, sent }) => ({
      name,
      rxBytes: received[0],
      rxErrors: received[2],
      txBytes: sent[0],
      txErrors: sent[2],
    }));
  // Upstream gives the default interface's figures beside the list.
  const first = interfaces.find(({ name }) => name === 'eth0') ?? interfaces[0];
  return first && { time, ...first, interfaces };
}
