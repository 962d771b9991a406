/**
 * Finds the cgroups of containers, and those that pods share, on cgroup v1 and v2. A limit on a shared cgroup is a
 * capacity of the machine: the machine may be a container itself, and pods together get less than all of it.
 */
import { readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { Container } from '../../runtime/runtime.js';
import { fieldOf, kernelNumber, kernelText, mountsIn, rowsOf, sum, type KernelMount } from './kernel-files.js';
import type { Reading } from './thresholds.js';

const CONTROLLERS = ['pids', 'memory', 'cpu', 'cpuacct', 'blkio'] as const;
type Controller = (typeof CONTROLLERS)[number];

/** The directories of a container's cgroups. */
type Place = Partial<Record<Controller, string>>;

/** cgroup v1 shows the absence of a memory limit as a number above this. */
const NO_LIMIT = 2 ** 60;
/** A container that may make cgroups of its own can make any number. */
const MAX_NESTED = 200;

/**
 * The agent's own limit on all pods (`memory-ceiling.ts`) is 64 KiB less than a multiple of this. The value thus tells
 * it from an administrator's limit, also after the agent's restart.
 */
export const CEILING_STEP = 8 * 2 ** 20;
const CEILING_MARK = 64 * 1024;
export const asCeiling = (bytes: number): number => Math.round(bytes / CEILING_STEP) * CEILING_STEP - CEILING_MARK;
export const isCeiling = (bytes: number): boolean => (bytes + CEILING_MARK) % CEILING_STEP === 0;

/** The memory of the cgroup that holds all pods and nothing else, in bytes. */
export interface PodsMemory {
  readonly held: number;
  readonly limit: number;
  /** The file of the limit. */
  readonly file: string;
}

export class Cgroups {
  private mounts: readonly KernelMount[] | undefined;
  private readonly places = new Map<string, Place>();
  private readonly seen = new Map<Controller, Set<string>>();

  constructor(
    private readonly containers: () => readonly Container[],
    readonly proc = '/proc',
  ) {}

  /** Undefined if the container does not run, or has no cgroup of its own. */
  of(container: Container, controller: Controller): string | undefined {
    return this.place(container)[controller];
  }

  /** The shared cgroups. They are remembered, because a shortage can outlast the pods that showed where they are. */
  shared(controller: Controller): string[] {
    const containers = this.containers();
    for (const container of containers) this.place(container);
    if (this.places.size > 2 * containers.length) {
      const ids = new Set(containers.map(({ id }) => id));
      for (const id of this.places.keys()) if (!ids.has(id)) this.places.delete(id);
    }
    return [...(this.seen.get(controller) ?? [])];
  }

  /** The process ids of a container. */
  processes(container: Container): number[] {
    const own = this.of(container, 'pids') ?? this.of(container, 'cpu');
    const folders = own === undefined ? [] : [own];
    for (const folder of folders) if (folders.length < MAX_NESTED) folders.push(...foldersIn(folder));
    return folders.flatMap((folder) => rowsOf(kernelText(join(folder, 'cgroup.procs'))).map(([pid]) => Number(pid)));
  }

  /** The number of a container's processes and threads, zombies included. */
  tasks(container: Container): number {
    const own = this.of(container, 'pids');
    return (own !== undefined && kernelNumber(join(own, 'pids.current'))) || 0;
  }

  /** The bytes of a container's memory that the kernel cannot reclaim; NaN if it has no cgroup of its own. */
  memory(container: Container): number {
    const own = this.of(container, 'memory');
    return own === undefined ? NaN : heldMemory(own);
  }

  /** What each limit on processes leaves. */
  processRoom(): Reading[] {
    return this.shared('pids').flatMap((folder) => {
      const capacity = kernelNumber(join(folder, 'pids.max'));
      const used = capacity > 0 ? kernelNumber(join(folder, 'pids.current')) : NaN;
      return used >= 0 ? { capacity, available: capacity - used } : [];
    });
  }

  /** What each limit on memory leaves. Caches count as available, as they do in `MemAvailable`. */
  memoryRoom(): Reading[] {
    return this.shared('memory').flatMap((folder) => {
      const capacity = this.memoryLimit(folder).limit;
      if (capacity === Infinity || isCeiling(capacity)) return [];
      const used = heldMemory(folder);
      return Number.isNaN(used) ? [] : { capacity, available: capacity - used };
    });
  }

  /** Empty until a pod has run in that cgroup. */
  podsMemory(): PodsMemory[] {
    // Page tables and the like count against the limit, and cgroup v1 shows them only in this file.
    const ofKernel = (folder: string) => kernelNumber(join(folder, 'memory.kmem.usage_in_bytes')) || 0;
    return this.shared('memory')
      .filter((folder) => ['kubepods', 'kubepods.slice'].includes(basename(folder)))
      .map((folder) => ({ held: heldMemory(folder) + ofKernel(folder), ...this.memoryLimit(folder) }))
      .filter(({ held }) => held >= 0);
  }

  /** On cgroup v2, the top-level cgroup that holds the agent and no pod, such as `system.slice`. */
  services(): string | undefined {
    const top = this.agentsTop();
    return top !== undefined && !this.shared('cpu').includes(top) ? top : undefined;
  }

  /** The file cache within the agent's `memory.min`. `MemAvailable` counts it, although no pod can get it. */
  protectedCache(): number {
    const top = this.agentsTop();
    if (top === undefined) return 0;
    const kept = Math.min(...['memory.min', 'memory.current'].map((name) => kernelNumber(join(top, name))));
    return kept > 0 ? Math.max(0, kept - heldMemory(top)) : 0;
  }

  private agentsTop(): string | undefined {
    const root = this.cgroupMounts().find(({ type }) => type === 'cgroup2')?.point;
    if (root === undefined || this.hasMemoryV1()) return undefined;
    const top = /^0::\/([^/\n]+)/m.exec(kernelText(join(this.proc, 'self/cgroup')))?.[1];
    return top && join(root, top);
  }

  private memoryLimit(folder: string): Pick<PodsMemory, 'file' | 'limit'> {
    const file = join(folder, this.hasMemoryV1() ? 'memory.limit_in_bytes' : 'memory.max');
    const limit = kernelNumber(file);
    return { file, limit: limit < NO_LIMIT ? limit : Infinity };
  }

  private hasMemoryV1(): boolean {
    return this.cgroupMounts().some(({ type, options }) => type === 'cgroup' && options.includes('memory'));
  }

  private cgroupMounts(): readonly KernelMount[] {
    return (this.mounts ??= mountsIn(join(this.proc, 'self/mountinfo')).filter(({ type }) =>
      type.startsWith('cgroup'),
    ));
  }

  private place(container: Container): Place {
    if (container.state !== 'running' || container.pid <= 0) return {};
    const known = this.places.get(container.id) ?? this.locate(container);
    this.places.set(container.id, known);
    return known;
  }

  private locate({ id, pid, pod }: Container): Place {
    const lines = kernelText(join(this.proc, String(pid), 'cgroup'))
      .split('\n')
      .map((line) => line.split(':'));
    const uids = [pod.uid, pod.uid.replaceAll('-', '_')];
    const place: Place = {};
    for (const controller of CONTROLLERS) {
      const v1 = lines.find(([, names = '']) => names.split(',').includes(controller));
      const path = (v1 ?? lines.find(([hierarchy]) => hierarchy === '0'))?.slice(2).join(':') ?? '';
      // The process may have exited and left its pid to another, so only a cgroup with the container's name counts.
      if (!path.includes(id)) continue;
      const mount = this.cgroupMounts().find(
        ({ type, options, root }) => (v1 ? options.includes(controller) : type === 'cgroup2') && path.startsWith(root),
      );
      if (!mount) continue;
      const parts = path.slice(mount.root.length).split('/').filter(Boolean);
      const own = parts.findIndex((part) => part.includes(id));
      if (own < 0) continue;
      const ofPod = parts.findIndex((part, at) => at === own || uids.some((uid) => part.includes(`pod${uid}`)));
      const folder = (depth: number) => join(mount.point, ...parts.slice(0, depth));
      const shared = Array.from({ length: ofPod + 1 }, (_, depth) => folder(depth));
      place[controller] = folder(own + 1);
      this.seen.set(controller, new Set([...(this.seen.get(controller) ?? []), ...shared]));
    }
    return place;
  }
}

/** A cgroup's memory without its caches. Only cgroup v1 has the fields `total_…`. */
function heldMemory(folder: string): number {
  const stat = kernelText(join(folder, 'memory.stat'));
  const total = (...names: string[]) => sum(names.map((name) => fieldOf(stat, name)));
  return stat.includes('total_inactive_anon')
    ? total('total_active_anon', 'total_inactive_anon', 'total_unevictable')
    : kernelNumber(join(folder, 'memory.current')) - total('active_file', 'inactive_file', 'slab_reclaimable');
}

function foldersIn(folder: string): string[] {
  try {
    return readdirSync(folder, { withFileTypes: true }).flatMap((one) =>
      one.isDirectory() ? join(folder, one.name) : [],
    );
  } catch {
    // The container has ended.
    return [];
  }
}
