/**
 * Keeps pods from taking the machine's last processes. Every runtime puts pods below one cgroup, `kubepods`, which gets
 * the machine's number of processes less a reserve. Threads count as processes.
 *
 * The limits are written when a container has its first process, because only that process tells where the runtime put
 * the cgroup. A pod that is over a new limit keeps its processes and cannot start more. A limit that cannot be set is
 * logged, and the pod runs without it.
 */
import { constants } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorText, type Logger } from '../../base/log.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import type { Container } from './runtime.js';
import { type Service } from '../../base/lifecycle.js';
import { type Runtime } from './runtime.js';

export interface ProcessSettings {
  /** The processes that pods leave to the rest of the machine. */
  readonly reservedPids?: number | undefined;
  /** The processes of one pod; -1 for no limit. */
  readonly podPidsLimit?: number | undefined;
}

/** Below this many processes, one pod that leaks them starves the other pods before it runs out of anything else. */
const FEW_PROCESSES = 10_000;
/** No reserve leaves pods fewer than this. */
const FEWEST_FOR_PODS = 50;
/** The largest number that `pids.max` takes. */
const MOST = 2 ** 22;

/** The limits of all pods together and of each, on a machine with `capacity` processes. */
export function planProcesses(capacity: number, settings: ProcessSettings): { all: number; each: number | undefined } {
  // The runtime's shims are outside the pods' cgroup, and have about a dozen threads for each container.
  const reserved = settings.reservedPids ?? Math.floor(Math.max(Math.min(capacity / 2, 1_000), capacity / 10));
  const all = Math.max(FEWEST_FOR_PODS, capacity - reserved);
  const each = settings.podPidsLimit ?? (capacity < FEW_PROCESSES ? Math.floor(all * 0.8) : -1);
  return { all, each: each > 0 ? Math.min(each, MOST) : undefined };
}

const KERNEL = { proc: '/proc', cgroups: '/sys/fs/cgroup' };

/** The mount of the hierarchy that counts processes, and the path of a process's cgroup in it. */
export async function pidsCgroupOf(pid: number, kernel = KERNEL): Promise<{ root: string; parts: string[] }> {
  const text = await readFile(join(kernel.proc, String(pid), 'cgroup'), 'utf8');
  const lines = text.split('\n').map((line) => line.split(':'));
  const v1 = lines.find(([, controllers = '']) => controllers.split(',').includes('pids'));
  const path = (v1 ?? lines.find(([number]) => number === '0'))?.slice(2).join(':') ?? '';
  return { root: join(kernel.cgroups, v1 ? 'pids' : ''), parts: path.split('/').filter((part) => part !== '') };
}

/** Infinity for `max`, and for a file that does not exist. */
const limitIn = async (path: string): Promise<number> =>
  Number(await readFile(path, 'utf8').catch(() => '')) || Infinity;

export class ProcessLimits {
  private lastFailure: string | undefined;

  constructor(
    private readonly deps: { readonly log: Logger; readonly command: Command },
    private readonly settings: ProcessSettings,
    private readonly kernel = KERNEL,
  ) {}

  /** Applies the limits to pods that ran before this agent started. */
  async adopt({ containers }: { readonly containers: readonly Container[] }): Promise<void> {
    for (const { id, pid } of containers) await this.confine(id, pid);
  }

  /** Limits the container or sandbox `id`, to which the process `pid` belongs, and all pods together. Never fails. */
  async confine(id: string, pid: number): Promise<void> {
    if (pid <= 0) return;
    try {
      await this.apply(id, pid);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      // The container has ended, or the kernel has no pids controller.
      if (code === 'ENOENT' || code === 'ESRCH' || code === 'ENODEV') return;
      const text = errorText(error);
      if (text !== this.lastFailure) this.deps.log.warn('failed to limit the processes of pods', { error: text });
      this.lastFailure = text;
    }
  }

  private async apply(id: string, pid: number): Promise<void> {
    const { root, parts } = await pidsCgroupOf(pid, this.kernel);
    // Only a cgroup that is named after the container counts: another process may have got the pid.
    const own = parts.findIndex((part) => part.includes(id));
    if (own < 0) return;
    const shared = parts.slice(0, own).findLastIndex((part) => part === 'kubepods' || part === 'kubepods.slice');
    const machine = parts.slice(0, shared < 0 ? own : shared);
    const { all, each } = planProcesses(await this.capacity(root, machine), this.settings);
    if (shared >= 0) await this.set(root, parts.slice(0, shared + 1), all);
    // The cgroup below the shared one is the pod's if it has one, and otherwise the container's.
    if (each !== undefined) await this.set(root, parts.slice(0, (shared < 0 ? own : shared + 1) + 1), each);
  }

  /** The lowest of the kernel's limits and those of the cgroups that hold the pods' cgroup. */
  private async capacity(root: string, parts: readonly string[]): Promise<number> {
    const files = [
      ...['pid_max', 'threads-max'].map((name) => join(this.kernel.proc, 'sys/kernel', name)),
      ...Array.from({ length: parts.length + 1 }, (_, depth) => join(root, ...parts.slice(0, depth), 'pids.max')),
    ];
    return Math.min(MOST, ...(await Promise.all(files.map(limitIn))));
  }

  private async set(root: string, parts: readonly string[], limit: number): Promise<void> {
    const file = join(root, ...parts, 'pids.max');
    if (Number(await readFile(file, 'utf8')) === limit) return;
    await writeFile(file, String(limit), { flag: constants.O_WRONLY | constants.O_TRUNC });
    const unit = parts.at(-1) ?? '';
    // systemd would overwrite the file at its next reload.
    if (parts[0] === 'kubepods.slice' && /\.(?:slice|scope)$/.test(unit))
      await runOrThrow(this.deps.command, 'systemctl', ['set-property', '--runtime', unit, `TasksMax=${limit}`]);
  }
}

export const limitsOfRunningPods = (limits: ProcessLimits, runtime: Runtime): Service => ({
  name: 'process-limits',
  start: async () => limits.adopt(await runtime.list()),
  stop: () => Promise.resolve(),
});
