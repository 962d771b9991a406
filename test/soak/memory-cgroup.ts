/** A cgroup with a memory limit, for one process. Needs root. */
import { existsSync } from 'node:fs';
import { mkdir, readFile, rmdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { eventually } from '../support/eventually.js';

export async function memoryCgroup(name: string, bytes: number) {
  const own = /^\d+:memory:(.*)$/m.exec(await readFile('/proc/self/cgroup', 'utf8'))?.[1];
  // In version 2, a cgroup with processes cannot have children with limits.
  const path = own === undefined ? join('/sys/fs/cgroup', name) : join('/sys/fs/cgroup/memory', own, name);
  await mkdir(path);
  await writeFile(join(path, own === undefined ? 'memory.max' : 'memory.limit_in_bytes'), String(bytes));
  const swap = join(path, own === undefined ? 'memory.swap.max' : 'memory.swappiness');
  if (existsSync(swap)) await writeFile(swap, '0');
  return {
    /** Runs the command that follows it in the cgroup. */
    launcher: ['sh', '-c', 'echo $$ >"$0/cgroup.procs" && exec "$@"', path],
    /** Children of a killed agent stay in the cgroup for a moment. */
    remove: () => eventually(`${path} to be empty`, 60_000, () => rmdir(path).then(() => true)),
  };
}
