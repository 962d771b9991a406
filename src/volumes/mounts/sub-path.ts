/**
 * `subPath` mounts, as the kubelet makes them. A running container can replace any part of the path with a symbolic
 * link, and the runtime would follow it on the host. So the path is opened without following links, and the descriptor
 * is bind-mounted at `<pod>/volume-subpaths/<volume>/<container>/<index>`, which no container can reach. The runtime is
 * given that place.
 */
import { chmod, chown, mkdir, readdir, readlink, realpath, rmdir, stat, unlink, writeFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import { isNfsMount, mountsBelow, unmountBelow } from '../../platform/host/mounts.js';
import { answers } from '../nfs/nfs-mount.js';
import { PinnedFile } from '../pinned-file.js';
import { relativeSegments } from '../safe-paths.js';
import { VolumeError } from '../volume-error.js';

/** Below a pod's directory. */
export const SUB_PATHS = 'volume-subpaths';
/** Levels from there to a mount point: volume, container, index. */
const LEVELS = 3;
/** PATH_MAX. */
const MAX_PATH_BYTES = 4096;

const codeOf = (error: unknown) => (error as NodeJS.ErrnoException).code;

/**
 * Opens `subPath` below a volume; what is missing is made as directories. Links are resolved once and must stay in the
 * volume. The caller closes the file. Throws {@link VolumeError} for a path that leaves the volume.
 */
export async function openSubPath(
  volumePath: string,
  subPath: string,
): Promise<{ readonly file: PinnedFile; readonly realPath: string }> {
  if (Buffer.byteLength(subPath) > MAX_PATH_BYTES)
    throw new VolumeError(`subPath is longer than ${MAX_PATH_BYTES} bytes`);
  const segments = relativeSegments(subPath);
  if (!segments) throw new VolumeError(`subPath "${subPath}" must be a relative path without '..'`);
  if ((await isNfsMount(volumePath)) && !(await answers(launchedCommand, volumePath)))
    throw new VolumeError('the NFS server of the volume does not answer');
  const root = await realpath(volumePath);
  const realPath = await resolveExisting(root, segments);
  const resolved = relativeSegments(relative(root, realPath));
  if (!resolved) throw new VolumeError(`subpath "${subPath}" not within volume path ${dirname(volumePath)}`);
  let file = await PinnedFile.open(root);
  for (const name of resolved) {
    const parent = file;
    try {
      file = await descend(parent, name);
    } finally {
      await parent.close();
    }
  }
  return { file, realPath };
}

/** Resolves the links in the part of the path that exists. */
async function resolveExisting(root: string, segments: readonly string[]): Promise<string> {
  let path = root;
  for (const [index, name] of segments.entries()) {
    try {
      path = await realpath(join(path, name));
    } catch (error) {
      if (codeOf(error) !== 'ENOENT') throw error;
      return join(path, ...segments.slice(index));
    }
  }
  return path;
}

/** A new directory gets the owner and mode of its parent. */
async function descend(parent: PinnedFile, name: string): Promise<PinnedFile> {
  const present = await ignoring(['ENOENT'], parent.child(name));
  // Another pod may make the same directory at the same time.
  if (!present) await ignoring(['EEXIST'], mkdir(parent.entry(name)));
  const child = present ?? (await parent.child(name));
  try {
    if (child.stats.isSymbolicLink()) throw new VolumeError(`unexpected symbolic link "${name}" in subPath`);
    if (!present && child.stats.isDirectory()) {
      const { uid, gid, mode } = await stat(parent.path);
      // An NFS export may map root to another user.
      await ignoring(['EPERM', 'EACCES', 'EINVAL', 'ENOTSUP', 'ENOSYS'], chown(child.path, uid, gid));
      await chmod(child.path, mode & 0o7777);
    }
    return child;
  } catch (error) {
    await child.close();
    throw error;
  }
}

/**
 * Mounts the file at `target`, in place of what an earlier container had there.
 * @param isShared mounts that the container makes are to reach the host (`mountPropagation: Bidirectional`).
 */
export async function bindSubPath(
  command: Command,
  file: PinnedFile,
  target: string,
  isShared: boolean,
): Promise<void> {
  await unbind(command, target, 0);
  await mkdir(dirname(target), { recursive: true, mode: 0o750 });
  await (file.stats.isDirectory() ? mkdir(target) : writeFile(target, ''));
  const source = `/proc/${await readlink('/proc/self')}/fd/${file.descriptor}`;
  // Without --no-canonicalize, mount(8) would turn the descriptor into a path again.
  const flags = ['--no-canonicalize', '--bind', ...(isShared ? [] : ['--make-slave'])];
  await runOrThrow(command, 'mount', [...flags, '--', source, target]);
}

/** Removes all subPath mounts of a pod, whichever agent process made them. */
export function unbindSubPaths(command: Command, podDirectory: string): Promise<void> {
  return unbind(command, join(podDirectory, SUB_PATHS), LEVELS);
}

/** Unmounts all at and below `path`, and removes the empty mount points, which lie `levels` below it. */
export async function unbind(command: Command, path: string, levels: number): Promise<void> {
  const points = await mountsBelow(path);
  // Unmounting below a shared mount would also unmount the same place in the volume itself.
  for (const point of new Set(points)) {
    if (points.some((other) => other.startsWith(`${point}/`))) {
      await runOrThrow(command, 'mount', ['--make-rprivate', '--', point]);
    }
  }
  if (points.length > 0) await unmountBelow(path);
  await removePlaces(path, levels);
}

/**
 * Never deletes what is in a mount point: a bind mount that is still there looks like any directory of the same disk.
 */
async function removePlaces(path: string, levels: number): Promise<void> {
  if (levels > 0) {
    const names = await ignoring(['ENOENT'], readdir(path));
    if (!names) return;
    for (const name of names) await removePlaces(join(path, name), levels - 1);
  }
  await ignoring(
    ['ENOENT'],
    rmdir(path).catch((error: unknown) =>
      codeOf(error) === 'ENOTDIR' ? unlink(path) : Promise.reject(error as Error),
    ),
  );
}

export async function ignoring<T>(codes: readonly string[], work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (codes.includes(codeOf(error) ?? '')) return undefined;
    throw error;
  }
}
