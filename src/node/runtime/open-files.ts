/**
 * The limit of open files (RLIMIT_NOFILE) of containers. Kubernetes has no field for it, and the runtimes' own defaults
 * range from 1,024 (Docker 29, containerd 2) to a billion, so every container gets the same.
 */
import { readFile } from 'node:fs/promises';
import type { Ulimit } from './runtime.js';

const WANTED = 1_048_576;
/** The hard limit that systemd gives a service that sets none, such as containerd 2. */
const SERVICE_DEFAULT = 524_288;
/** The share of `fs.file-max` that one process may take. systemd makes that table unlimited. */
const TABLE_SHARE = 0.75;

/**
 * A container that asks for more than the runtime may give does not start. `mayRaiseLimits` is false where root lacks
 * CAP_SYS_RESOURCE, as inside a container; the runtime is then assumed to have this process' hard limit.
 */
export async function openFilesLimit(mayRaiseLimits: boolean, proc = '/proc'): Promise<number | undefined> {
  const read = (path: string) => readFile(`${proc}/${path}`, 'utf8').catch(() => '');
  const ceiling = mayRaiseLimits
    ? Number(await read('sys/fs/nr_open'))
    : Number(/^Max open files +\S+ +(\d+)/m.exec(await read('self/limits'))?.[1]);
  const share = Math.floor(TABLE_SHARE * Number(await read('sys/fs/file-max'))) || Infinity;
  return ceiling > 0 ? Math.min(ceiling, share, mayRaiseLimits ? WANTED : SERVICE_DEFAULT) : undefined;
}

/** A container's limits. It may lower that of open files; with a higher one it would not start. */
export function ulimitsOf(wanted: readonly Ulimit[] = [], openFiles: number | undefined): Ulimit[] {
  const limits = new Map(wanted.map((one) => [one.name, one]));
  if (openFiles !== undefined) {
    const { soft = -1, hard = -1 } = limits.get('nofile') ?? {};
    const capped = (count: number) => (count < 0 ? openFiles : Math.min(count, openFiles));
    limits.set('nofile', { name: 'nofile', soft: capped(soft), hard: capped(hard) });
  }
  return [...limits.values()];
}
