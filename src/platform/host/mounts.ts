/**
 * Mounts below pods' directories, and the removal of these directories. What is mounted there is other people's data,
 * so nothing is deleted before everything is unmounted, and never across the border of a file system.
 */
import { execFile } from 'node:child_process';
import {
  access,
  constants,
  lstat,
  mkdtemp,
  readdir,
  readFile,
  realpath,
  rename,
  rmdir,
  unlink,
} from 'node:fs/promises';
import { basename, dirname, join, sep } from 'node:path';
import { promisify } from 'node:util';
import { systemClock } from '../../base/clock.js';

const run = promisify(execFile);
/** A server that does not answer any more must not keep a pod from going. */
const UNMOUNT_TIMEOUT_MS = 30_000;

const readMounts = (): Promise<string> =>
  readFile('/proc/self/mounts', 'utf8').catch((error: NodeJS.ErrnoException) => {
    // Elsewhere than on Linux nothing is mounted by us.
    if (error.code === 'ENOENT') return '';
    throw error;
  });

/** Whether a file system, or a btrfs subvolume, refuses all writes. */
export const refusesWrites = (path: string): Promise<boolean> =>
  access(path, constants.W_OK).then(
    () => false,
    (error: NodeJS.ErrnoException) => error.code === 'EROFS',
  );

/** Where something is mounted, in the order of mounting. */
export async function mountPoints(): Promise<string[]> {
  return pointsOf(await readMounts());
}

const pointsOf = (text: string): string[] =>
  text
    .split('\n')
    .map((line) => line.split(' ')[1] ?? '')
    .filter((path) => path !== '')
    .map((path) => path.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8))));

/**
 * A path as the kernel lists it, where the data directory is reached through a link. The last part may be a mount that
 * hangs.
 */
const listedAs = (path: string): Promise<string> =>
  realpath(dirname(path)).then(
    (parent) => join(parent, basename(path)),
    () => path,
  );

export async function isMountPoint(path: string): Promise<boolean> {
  return (await mountPoints()).includes(await listedAs(path));
}

/** Whether an NFS export is mounted there. Its server is not asked. */
export async function isNfsMount(path: string): Promise<boolean> {
  const lines = (await readMounts()).split('\n').filter((line) => line.split(' ')[2]?.startsWith('nfs'));
  return lines.length > 0 && pointsOf(lines.join('\n')).includes(await listedAs(path));
}

/** Mount points at or below a path, in the order of mounting. */
export async function mountsBelow(path: string): Promise<string[]> {
  const directory = await listedAs(path);
  const text = await readMounts();
  // Mostly there is none: machines with many mounts need not take their list apart for each pod.
  if (/^[\w/.~-]+$/.test(directory) && !text.includes(` ${directory}`)) return [];
  return pointsOf(text).filter((path) => path === directory || path.startsWith(directory + sep));
}

/** Does not wait for a program that cannot be killed, as when it writes the last data to a server that is gone. */
async function unmount(...args: readonly string[]): Promise<void> {
  const late = new AbortController();
  const cancel = systemClock.timer(UNMOUNT_TIMEOUT_MS, () => late.abort());
  await run('umount', args, { signal: late.signal, killSignal: 'SIGKILL' }).finally(cancel);
}

/** Throws when something stays mounted. */
export async function unmountBelow(directory: string): Promise<void> {
  const points = await mountsBelow(directory);
  if (points.length === 0) return;
  for (const point of points.reverse()) {
    // With these flags umount(8) does not look at the mount, which would wait for its server.
    const flags = (await isNfsMount(point)) ? ['--no-canonicalize', '--internal-only'] : [];
    try {
      await unmount(...flags, point);
    } catch {
      // Out of reach at once, gone when its last user is. A program that hangs may have got that far.
      if (await isMountPoint(point)) await unmount('--lazy', ...flags, point);
    }
  }
  const [left] = await mountsBelow(directory);
  if (left !== undefined) throw new Error(`${left} is still mounted`);
}

/** Removes a directory with all that is in it, on its own file system only. Nothing happens when there is none. */
export async function removeTree(directory: string): Promise<void> {
  const found = await lstat(directory).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  });
  if (found?.isDirectory()) await removeWithin(Buffer.from(directory), found.dev);
  else if (found) await unlink(directory);
}

/** Leaves room for two more names below PATH_MAX. */
const MAX_PATH_BYTES = 3_500;

async function removeWithin(top: Buffer, device: number): Promise<void> {
  // No call takes a longer path, but a container can make any depth. So what lies too deep is moved up, for another
  // pass.
  let moved: number;
  const moveUp = async (path: Buffer) => {
    const place = await mkdtemp(`${top.toString()}/.deep-`);
    await rename(path, join(place, 'rest'));
    moved++;
  };
  do {
    moved = 0;
    await emptyWithin(top, device, moveUp);
  } while (moved > 0);
  await rmdir(top);
}

/** Paths are bytes: a container can make names that are not UTF-8. */
async function emptyWithin(directory: Buffer, device: number, moveUp: (path: Buffer) => Promise<void>): Promise<void> {
  for (const entry of await readdir(directory, { withFileTypes: true, encoding: 'latin1' })) {
    const path = Buffer.concat([directory, Buffer.from(`/${entry.name}`, 'latin1')]);
    if (!entry.isDirectory()) {
      await unlink(path);
      continue;
    }
    if ((await lstat(path)).dev !== device)
      throw new Error(`${path.toString()} is on another file system: not removed`);
    if (path.length > MAX_PATH_BYTES) {
      await moveUp(path);
      continue;
    }
    await emptyWithin(path, device, moveUp);
    await rmdir(path);
  }
}
