/**
 * Copies an image's directory into an empty volume, with owners, modes and times, as Docker does for a new volume.
 *
 * Containers may use the volume meanwhile and swap its directories for symbolic links. Every write therefore goes
 * through the descriptor of its directory and follows no link. Devices, sockets and pipes are left out; hard links
 * become separate files.
 */
import { constants, createReadStream, type Stats } from 'node:fs';
import {
  lchown,
  lstat,
  mkdir,
  open,
  opendir,
  readdir,
  readlink,
  stat,
  symlink,
  unlink,
  type FileHandle,
} from 'node:fs/promises';
import { posix } from 'node:path';
import { below, withRoomFor } from './copy-limits.js';

/** Present until the copy is whole, so that one that was interrupted is made again. */
const UNFINISHED = '.skein-filling';
const MAX_BYTES = 10 * 2 ** 30;
const DIRECTORY = constants.O_RDONLY | constants.O_DIRECTORY;

const inside = ({ fd }: FileHandle, name: Buffer | string) => below(`/proc/self/fd/${fd}`, name);
const ignoring = (code: string) => (error: NodeJS.ErrnoException) => {
  if (error.code !== code) throw error;
};

/** Where other mounts of a container lie in the one at `path`, relative to it. */
export const mountPointsIn = (path: string, mounts: readonly { readonly containerPath: string }[]): string[] =>
  mounts.map(({ containerPath }) => posix.relative(path, containerPath)).filter((one) => !/^(\.\.(\/|$)|$)/.test(one));

/**
 * Directories that only lead to an empty one of the `mountPoints` do not count: a subPath of the volume is made before
 * it is filled.
 */
async function isEmpty(directory: FileHandle, mountPoints: readonly string[], isRoot = false): Promise<boolean> {
  for await (const entry of await opendir(inside(directory, '.'))) {
    if (isRoot && entry.name === 'lost+found') continue;
    const prefix = `${entry.name}/`;
    const further = mountPoints.filter((one) => `${one}/`.startsWith(prefix)).map((one) => one.slice(prefix.length));
    if (further.length === 0 || !entry.isDirectory()) return false;
    const child = await open(inside(directory, entry.name), DIRECTORY | constants.O_NOFOLLOW);
    if (!(await using(child, () => isEmpty(child, further)))) return false;
  }
  return true;
}

export async function needsFilling(volume: string, mountPoints: readonly string[] = []): Promise<boolean> {
  if (!(await stat(volume)).isDirectory()) return false;
  if (await lstat(below(volume, UNFINISHED)).catch(ignoring('ENOENT'))) return true;
  return using(await open(volume, DIRECTORY), (directory) => isEmpty(directory, mountPoints, true));
}

async function using<T>(handle: FileHandle, work: (handle: FileHandle) => Promise<T>): Promise<T> {
  try {
    return await work(handle);
  } finally {
    await handle.close();
  }
}

async function copyFacts(target: FileHandle, { uid, gid, mode, atime, mtime }: Stats): Promise<void> {
  await target.chown(uid, gid);
  await target.chmod(mode & 0o7777);
  await target.utimes(atime, mtime);
}

async function copyEntries(source: Buffer | string, directory: FileHandle): Promise<void> {
  for (const name of await readdir(source, 'buffer')) {
    const [from, to] = [below(source, name), inside(directory, name)];
    const facts = await lstat(from);
    if (facts.isDirectory()) {
      await mkdir(to, 0o700).catch(ignoring('EEXIST'));
      await using(await open(to, DIRECTORY | constants.O_NOFOLLOW), async (made) => {
        await copyEntries(from, made);
        await copyFacts(made, facts);
      });
      continue;
    }
    await unlink(to).catch(ignoring('ENOENT'));
    if (facts.isSymbolicLink()) {
      await symlink(await readlink(from, 'buffer'), to);
      await lchown(to, facts.uid, facts.gid);
    } else if (facts.isFile()) {
      await using(await open(to, 'wx', 0o600), async (made) => {
        for await (const chunk of createReadStream(from)) await made.appendFile(chunk as Buffer);
        await copyFacts(made, facts);
      });
    }
  }
}

/** Copies in progress, by the volume's device and inode: each pod has its own path to a shared volume. */
const copies = new Map<string, Promise<void>>();

/** Does nothing unless the volume is empty. No container may be able to change `source`. */
export async function fillVolume(source: string, volume: string, mountPoints: readonly string[] = []): Promise<void> {
  const { dev, ino } = await stat(volume);
  const key = `${dev} ${ino}`;
  // An earlier copy may be from an image that has nothing to give. Its failure is its own caller's.
  while (copies.has(key)) await copies.get(key)?.catch(() => undefined);
  const copy = fillNow(source, volume, mountPoints).finally(() => copies.delete(key));
  copies.set(key, copy);
  await copy;
}

async function fillNow(source: string, volume: string, mountPoints: readonly string[]): Promise<void> {
  if (!(await needsFilling(volume, mountPoints))) return;
  const facts = await stat(source);
  // This is how an image without the directory looks; the volume then stays writable for every user.
  if (facts.uid === 0 && (facts.mode & 0o7777) === 0o755 && (await readdir(source)).length === 0) return;
  await withRoomFor(source, volume, () => copyInto(volume, source, facts), MAX_BYTES);
}

async function copyInto(volume: string, source: string, facts: Stats): Promise<void> {
  await using(await open(volume, DIRECTORY), async (directory) => {
    await (await open(inside(directory, UNFINISHED), 'wx').catch(ignoring('EEXIST')))?.close();
    await copyEntries(source, directory);
    await copyFacts(directory, facts);
    await unlink(inside(directory, UNFINISHED));
  });
}
