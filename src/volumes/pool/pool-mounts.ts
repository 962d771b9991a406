/**
 * Finds the mounts of the pool's file system. A btrfs that failed can be mounted again only after every mount of it is
 * gone.
 */
import { lstat, mkdir, readdir, readFile, readlink, realpath, rmdir, unlink, writeFile } from 'node:fs/promises';
import { fallBackOn } from '../../base/expected-errors.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { isVolumeName, PoolError } from './volume-pool.js';

/** The process has exited, or is hidden. */
const GONE = ['ENOENT', 'ESRCH', 'EINVAL', 'EACCES', 'EPERM'];

interface Mount {
  /** `major:minor`, the same for all mounts of one btrfs. */
  readonly device: string;
  /** The directory of the file system that is shown. */
  readonly root: string;
  readonly point: string;
  readonly source: string;
}

/** Reads mountinfo(5). */
function parseMounts(text: string): Mount[] {
  const lines = text.split('\n').map((line) => line.split(' '));
  return lines
    .filter((words) => words.length > 6)
    .map((words) => ({
      device: words[2] ?? '',
      root: words[3] ?? '',
      point: (words[4] ?? '').replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8))),
      source: words.at(-2) ?? '',
    }));
}

const ownMounts = async () => parseMounts(await readFile('/proc/self/mountinfo', 'utf8'));

/** The `major:minor` of the file system that a directory is on. */
export async function deviceAt(directory: string): Promise<string> {
  const path = await realpath(directory);
  const above = (await ownMounts()).filter(({ point }) => point === '/' || `${path}/`.startsWith(`${point}/`));
  return above.toSorted((a, b) => a.point.length - b.point.length).at(-1)?.device ?? '';
}

/**
 * Throws {@link PoolError}, and unmounts nothing, while a process has a mount of its own that would keep the file
 * system.
 */
export async function unmountEverywhere(command: Command, mount: string): Promise<void> {
  const device = await deviceAt(mount);
  const points = (await ownMounts()).filter((one) => one.device === device).map(({ point }) => point);
  // A container that sees the host's directories has these mount points below a prefix of its own.
  const endings = points.map((point) => point.split('/').slice(-2).join('/'));
  const holder = await holderOf((one) => one.device === device && !endings.some((end) => one.point.endsWith(end)));
  if (holder !== undefined) throw new PoolError('ERR_POOL', `${holder} has it mounted and must be stopped`);
  // The mounts of subPaths came later, and go first. Not lazily, because that would keep the file system too.
  for (const point of points.reverse()) {
    await runOrThrow(command, 'umount', ['--', point], { timeoutMs: 60_000, disk: point });
    await renew(point);
  }
}

/**
 * Removing a mount point detaches its copies in the mount namespaces that an unmount does not reach:
 * mount_namespaces(7).
 */
async function renew(point: string): Promise<void> {
  const found = await lstat(point);
  if (found.isDirectory() ? (await readdir(point)).length > 0 : found.size > 0) return;
  await (found.isDirectory() ? rmdir(point) : unlink(point));
  await (found.isDirectory() ? mkdir(point, { mode: found.mode }) : writeFile(point, '', { mode: found.mode }));
}

/**
 * The volumes that any process has mounted, also through a journal unless only `subvolumes` are asked for. The kernel
 * knows them also when the pool itself can no longer be read.
 */
export async function mountedVolumes(mount: string, what: 'all' | 'subvolumes' = 'all'): Promise<string[]> {
  const device = await deviceAt(mount);
  const mounts = [...(await ownMounts()), ...(await foreignMounts())];
  const journals = what === 'all' ? mounts.filter(({ source }) => source.startsWith(`${device}/`)) : [];
  const paths = [
    ...mounts.filter((one) => one.device === device).map(({ root }) => root.split('/')),
    ...journals.map(({ source }) => ['', 'volumes', source.slice(device.length + 1)]),
  ];
  return paths.flatMap(([, folder, name = '']) => (folder === 'volumes' && isVolumeName(name) ? [name] : []));
}

async function holderOf(holds: (mount: Mount) => boolean): Promise<string | undefined> {
  const pid = (await foreignMounts()).find(holds)?.pid;
  return pid === undefined ? undefined : `process ${pid} (${(await readOfProcess(pid, 'comm')).trim()})`;
}

/** A process may end at any moment. */
const readOfProcess = (pid: string, file: string) =>
  readFile(`/proc/${pid}/${file}`, 'utf8').catch(fallBackOn(GONE, ''));

/** The mounts of all other mount namespaces, each with one process that is in it. */
async function foreignMounts(): Promise<(Mount & { readonly pid: string })[]> {
  const seen = new Set([await readlink('/proc/self/ns/mnt')]);
  const mounts: (Mount & { readonly pid: string })[] = [];
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const namespace = await readlink(`/proc/${pid}/ns/mnt`).catch(fallBackOn(GONE, undefined));
    if (namespace === undefined || seen.has(namespace)) continue;
    seen.add(namespace);
    for (const mount of parseMounts(await readOfProcess(pid, 'mountinfo'))) mounts.push({ ...mount, pid });
  }
  return mounts;
}
