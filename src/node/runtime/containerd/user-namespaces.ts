/** The host's user and group IDs that pods with `hostUsers: false` get: a range of their own for each sandbox. */
import { chown, realpath, stat } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { RuntimeError } from '../runtime.js';
import type { FileSystemMount } from './api.js';
import { layersOf } from './rootfs.js';

export const IDS_PER_POD = 65_536;
/** Above what shadow-utils hands out in `/etc/subuid` and systemd to its containers. */
const FIRST_ID = 0x7000_0000;
const MAX_RANGES = 1024;

/**
 * Whether root of a user namespace can reach its bundle. containerd does not report its state directory, which is at or
 * below that of its socket. A containerd that `dockerd` started has it in a directory that only the host's root can
 * access.
 */
export async function isStateSearchable(socket: string): Promise<boolean> {
  for (let path = await realpath(dirname(socket)).catch(() => '/'); path !== '/'; path = dirname(path)) {
    if (((await stat(path)).mode & 0o001) === 0) return false;
  }
  return true;
}

/** The first ID of a range that is not taken. */
export function freeRange(taken: ReadonlySet<number | undefined>): number {
  for (let index = 0; index < MAX_RANGES; index++) {
    const first = FIRST_ID + index * IDS_PER_POD;
    if (!taken.has(first)) return first;
  }
  throw new RuntimeError('ERR_SANDBOX', `all ${MAX_RANGES} user namespace ranges of this node are in use`);
}

/** The part of an OCI specification's `linux` that maps the range. */
export function idMappings(firstId: number | undefined): object {
  if (firstId === undefined) return {};
  const mappings = [{ containerID: 0, hostID: firstId, size: IDS_PER_POD }];
  return { uidMappings: mappings, gidMappings: mappings };
}

/** The image's layers as the namespace's users own them. The container's own layer is written with the host's IDs. */
export async function mappedRoot(
  mount: FileSystemMount,
  snapshots: string,
  layers: string,
  firstId: number,
): Promise<FileSystemMount> {
  const [upper = '', ...lower] = layersOf([mount]);
  const { uid, gid } = await stat(upper);
  await chown(upper, firstId + (uid % IDS_PER_POD), firstId + (gid % IDS_PER_POD));
  const lowerdir = `lowerdir=${lower.map((layer) => join(layers, relative(snapshots, layer))).join(':')}`;
  return { ...mount, options: mount.options.map((option) => (option.startsWith('lowerdir=') ? lowerdir : option)) };
}

/** Gives a waiting process its pipes: programs open `/dev/stdout` again, and may not open what the host's root owns. */
export async function chownStreams(pid: number, owner: number): Promise<void> {
  for (const path of [0, 1, 2].map((descriptor) => `/proc/${pid}/fd/${descriptor}`)) {
    if ((await stat(path)).isFIFO()) await chown(path, owner, -1);
  }
}
