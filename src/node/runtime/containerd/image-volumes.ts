/**
 * An image's `VOLUME`s: each is a writable directory that starts with the image's files and is removed with its
 * container.
 */
import { chown, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { runOrThrow, type Command } from '../../../platform/host/command.js';
import { withRoomFor } from '../copy-limits.js';
import { RuntimeError, type Mount, type OwnVolume } from '../runtime.js';
import type { ImageConfig } from './manifests.js';
import { findInRootfs } from './rootfs.js';

const MAX_VOLUMES = 64;
const COPY_MS = 10 * 60_000;
/** The volumes' paths in the container, for an agent that starts a container which another one created. */
const LIST = 'volumes.json';

const directoryOf = (folder: string, index: number): string => join(folder, 'volumes', String(index));

/** The paths that get a directory, parents first. What lies in a volume of the pod stays there. */
export function volumePaths({ config }: ImageConfig, mounts: readonly Mount[]): string[] {
  const taken = ['/dev', '/proc', '/sys', ...mounts.map(({ containerPath }) => resolve('/', containerPath))];
  const wanted = Object.keys(config?.Volumes ?? {});
  if (wanted.length > MAX_VOLUMES) {
    throw new RuntimeError('ERR_CREATE_CONTAINER', `the image declares more than ${MAX_VOLUMES} volumes`);
  }
  return [...new Set(wanted.map((path) => resolve('/', path)))]
    .filter((path) => path !== '/' && !taken.some((other) => `${path}/`.startsWith(`${other}/`)))
    .toSorted((a, b) => a.length - b.length);
}

/** Makes the empty directories in the container's own folder. `owner` is the host's ID of the container's root. */
export async function createVolumes(folder: string, paths: readonly string[], owner?: number): Promise<Mount[]> {
  if (paths.length > 0) await writeFile(join(folder, LIST), JSON.stringify(paths));
  return Promise.all(
    paths.map(async (containerPath, index): Promise<Mount> => {
      const hostPath = directoryOf(folder, index);
      await mkdir(hostPath, { recursive: true, mode: 0o755 });
      if (owner !== undefined) await chown(hostPath, owner, owner);
      return { hostPath, containerPath, readOnly: false, propagation: 'private' };
    }),
  );
}

export async function volumesIn(folder: string): Promise<OwnVolume[]> {
  const list = await readFile(join(folder, LIST), 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return '[]';
    throw error;
  });
  // A power cut can leave the list empty.
  return (JSON.parse(list || '[]') as string[]).map((containerPath, at) => ({
    containerPath,
    hostPath: directoryOf(folder, at),
  }));
}

/** `pid` is the container's process, which has been created and not yet started. */
async function rootfsOf(id: string, pid: number): Promise<string> {
  // The process' parent is containerd's shim. It works in a bundle beside this container's, and sees the root file
  // system without the volumes.
  const shim = /^PPid:\s+(\d+)/m.exec(await readFile(`/proc/${pid}/status`, 'utf8'))?.[1];
  const rootfs = `/proc/${shim}/cwd/../${id}/rootfs`;
  if (!(await findInRootfs([rootfs], '/'))) {
    throw new RuntimeError('ERR_RUN_CONTAINER', "cannot fill the image's volumes: the root file system was not found");
  }
  return rootfs;
}

type FilledMount = Pick<Mount, 'hostPath' | 'containerPath'>;

/** Copies the image's files into those volumes of the pod that are empty. */
export async function fillMounts(mounts: readonly FilledMount[], id: string, pid: number): Promise<void> {
  const { fillVolume, mountPointsIn, needsFilling } = await import('../volume-filler.js');
  for (const { hostPath, containerPath } of mounts) {
    const mountPoints = mountPointsIn(containerPath, mounts);
    if (!(await needsFilling(hostPath, mountPoints))) continue;
    const source = await findInRootfs([await rootfsOf(id, pid)], containerPath);
    if (source?.stats.isDirectory()) await fillVolume(source.path, hostPath, mountPoints);
  }
}

/** Copies the image's files into its own volumes. */
export async function fillVolumes(command: Command, folder: string, id: string, pid: number): Promise<void> {
  const paths = JSON.parse(await readFile(join(folder, LIST), 'utf8')) as readonly string[];
  const rootfs = await rootfsOf(id, pid);
  for (const [index, path] of paths.entries()) {
    const source = await findInRootfs([rootfs], path);
    if (!source?.stats.isDirectory()) continue;
    const target = directoryOf(folder, index);
    await withRoomFor(source.path, target, () =>
      runOrThrow(command, 'cp', ['-a', '--', `${source.path}/.`, target], { timeoutMs: COPY_MS }),
    );
  }
}
