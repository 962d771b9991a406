/**
 * Out-of-memory kills of containers: killing all of a container's processes together, and finding out that it happened.
 */
import { constants } from 'node:fs';
import { open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

export interface KernelFiles {
  readonly proc: string;
  readonly cgroups: string;
  readonly log: string;
}

const KERNEL: KernelFiles = { proc: '/proc', cgroups: '/sys/fs/cgroup', log: '/dev/kmsg' };
/** One read of `/dev/kmsg` returns one record, and fails if the buffer is too small for it. */
const RECORD_BYTES = 8192;
const MAX_RECORDS = 50_000;
export const SIGKILL_EXIT = 137;

export interface MemoryCgroup {
  readonly version: 1 | 2;
  readonly directory: string;
}

const read = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '');

/**
 * The memory cgroup of a container, found through one of its processes. Only a cgroup named after the container counts:
 * the process may have moved into a child cgroup, or have exited and left its pid to another.
 */
export async function memoryCgroupOf(id: string, pid: number, kernel = KERNEL): Promise<MemoryCgroup | undefined> {
  const lines = (await read(join(kernel.proc, String(pid), 'cgroup'))).split('\n').map((line) => line.split(':'));
  const v1 = lines.find(([, controllers = '']) => controllers.split(',').includes('memory'));
  const parts = (v1 ?? lines.find(([hierarchy]) => hierarchy === '0'))?.slice(2).join(':').split('/') ?? [];
  const own = parts.findIndex((part) => part.includes(id));
  if (own < 0) return undefined;
  return { version: v1 ? 1 : 2, directory: join(kernel.cgroups, v1 ? 'memory' : '', ...parts.slice(0, own + 1)) };
}

/**
 * Sets `memory.oom.group`, as the kubelet does. Does nothing on cgroup v1, without the memory controller, or once the
 * container is gone.
 */
export async function enableGroupKill(id: string, pid: number, kernel = KERNEL): Promise<void> {
  const cgroup = await memoryCgroupOf(id, pid, kernel);
  if (cgroup?.version !== 2) return;
  try {
    await writeFile(join(cgroup.directory, 'memory.oom.group'), '1', { flag: constants.O_WRONLY });
  } catch (error) {
    if (!['ENOENT', 'ENODEV'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}

/**
 * Whether the kernel killed a process of this container. systemd removes an empty cgroup at once; the kernel's log then
 * still knows.
 */
export async function wasOomKilled(id: string, cgroup: MemoryCgroup | undefined, kernel = KERNEL): Promise<boolean> {
  const file = cgroup && join(cgroup.directory, cgroup.version === 1 ? 'memory.oom_control' : 'memory.events');
  const kills = /^oom_kill (\d+)$/m.exec(file === undefined ? '' : await read(file))?.[1];
  return kills === undefined ? isInKernelLog(id, kernel.log) : Number(kills) > 0;
}

async function isInKernelLog(id: string, path: string): Promise<boolean> {
  const log = await open(path, constants.O_RDONLY | constants.O_NONBLOCK).catch(() => undefined);
  if (!log) return false;
  const buffer = Buffer.alloc(RECORD_BYTES);
  const isKill = (line: string) => line.includes('oom-kill:') && /task_memcg=([^,]*)/.exec(line)?.[1]?.includes(id);
  try {
    for (let records = 0; records < MAX_RECORDS; records++) {
      // The end of the log is the error EAGAIN.
      const { bytesRead } = await log.read(buffer, 0, buffer.length).catch(() => ({ bytesRead: 0 }));
      if (bytesRead === 0) break;
      if (buffer.toString('latin1', 0, bytesRead).split('\n').some(isKill)) return true;
    }
    return false;
  } finally {
    await log.close();
  }
}
