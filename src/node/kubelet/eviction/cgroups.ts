/**
 * Finds the cgroups of containers, and those that pods share, on cgroup v1 and v2. A limit on a shared cgroup is a
 * capacity of the machine: the machine may be a container itself, and pods together get less than all of it.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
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
      const v2 = kernelNumber(join(folder, 'memory.max'));
      const capacity = v2 || kernelNumber(join(folder, 'memory.limit_in_bytes'));
      if (!(capacity < NO_LIMIT)) return [];
      const stat = kernelText(join(folder, 'memory.stat'));
      const total = (...names: string[]) => sum(names.map((name) => fieldOf(stat, name)));
      const used = v2
        ? kernelNumber(join(folder, 'memory.current')) - total('active_file', 'inactive_file', 'slab_reclaimable')
        : total('total_active_anon', 'total_inactive_anon', 'total_unevictable');
      return Number.isNaN(used) ? [] : { capacity, available: capacity - used };
    });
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
      this.mounts ??= mountsIn(join(this.proc, 'self/mountinfo')).filter(({ type }) => type.startsWith('cgroup'));
      const mount = this.mounts.find(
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
