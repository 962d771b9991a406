/** What a build takes from the running container of its pod. The pod is its caller's, so nothing in it is trusted. */
import { constants } from 'node:fs';
import { open, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { memoryCgroupOf } from '../../node/runtime/oom.js';
import type { Container } from '../../node/runtime/runtime.js';

const CGROUPS = '/sys/fs/cgroup';
/** Without a limit, cgroup v1 shows a number near 2^63. */
const UNLIMITED = 2 ** 60;
const MAX_RESOLV_CONF_BYTES = 8192;

/**
 * The files by which a process joins the container's cgroups. Empty once the container has ended: only a cgroup that is
 * named after it counts, because another process may have got its pid.
 */
export async function cgroupFilesOf({ id, pid }: Container): Promise<string[]> {
  // error-exempt: the process has ended.
  const text = await readFile(`/proc/${pid}/cgroup`, 'utf8').catch(() => '');
  const lines = text.split('\n').map((line) => line.split(':'));
  const hasVersion1 = lines.some(([, controllers = '']) => controllers.split(',').includes('cpu'));
  return lines.flatMap(([, controllers = '', ...path]) => {
    // A process that cgroup v1 has frozen cannot be killed.
    if (!path.join(':').includes(id) || controllers === 'freezer') return [];
    const hierarchy = controllers.replace('name=', '') || (hasVersion1 ? 'unified' : '');
    return join(CGROUPS, hierarchy, path.join(':'), 'cgroup.procs');
  });
}

/** Undefined if the kernel enforces none. */
export async function memoryLimitOf({ id, pid }: Container): Promise<number | undefined> {
  const cgroup = await memoryCgroupOf(id, pid);
  const file = cgroup && join(cgroup.directory, cgroup.version === 1 ? 'memory.limit_in_bytes' : 'memory.max');
  // error-exempt: there is no such file without the memory controller.
  const limit = Number(file && (await readFile(file, 'utf8').catch(() => undefined)));
  return limit < UNLIMITED ? limit : undefined;
}

/** Only the resolver's settings are taken, because a link in the pod could lead to a file of the machine. */
export async function resolvConfOf({ pid }: Container): Promise<string> {
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  const file = await open(`/proc/${pid}/root/etc/resolv.conf`, flags);
  try {
    if (!(await file.stat()).isFile()) throw new Error("the pod's /etc/resolv.conf is no file");
    const { buffer, bytesRead } = await file.read(Buffer.alloc(MAX_RESOLV_CONF_BYTES));
    const lines = buffer.toString('utf8', 0, bytesRead).split('\n');
    return lines.flatMap((line) => (/^(?:nameserver|search|options) /.test(line) ? `${line}\n` : [])).join('');
  } finally {
    await file.close();
  }
}
