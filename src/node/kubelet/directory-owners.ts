/** Gives the new directories of a claim the owners that a pod's annotation names. */
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { OWNERS } from '../../api/skein/docker-annotations.js';
import type { Pod, VolumeMount } from '../../api/types/core-v1.js';
import { isRecord } from '../../base/is-record.js';
import { ContainerConfigError } from './environment.js';

/** A subPath may be a file, and some file systems keep no owners or refuse root. */
const TOLERATED = new Set(['ENOTDIR', 'EPERM', 'EACCES', 'ENOTSUP']);
const MALFORMED = `${OWNERS} must be JSON such as {"data/": "1000:1000"}`;

/** A pod may have many mounts, and its annotation is parsed once. */
const parsed = new WeakMap<Pod, unknown>();

function ownerOf(pod: Pod, { name, subPath = '' }: VolumeMount): [uid: number, gid: number] | undefined {
  const text = pod.metadata.annotations?.[OWNERS];
  if (text === undefined) return undefined;
  try {
    if (!parsed.has(pod)) parsed.set(pod, JSON.parse(text));
  } catch {
    throw new ContainerConfigError(MALFORMED);
  }
  const owners = parsed.get(pod);
  const owner = isRecord(owners) ? owners[`${name}/${subPath}`] : '';
  if (owner === undefined) return undefined;
  const [, uid, gid] = /^(\d{1,10}):(\d{1,10})$/.exec(typeof owner === 'string' ? owner : '') ?? [];
  if (![uid, gid].every((id) => Number(id) < 2 ** 32)) throw new ContainerConfigError(MALFORMED);
  return [Number(uid), Number(gid)];
}

/**
 * Changes only a directory that is as it was made: root's, and open to everybody. So it undoes nothing that a container
 * has done, and opens nothing that was closed. `path` must not be in a path of the machine.
 */
export async function giveToOwner(pod: Pod, mount: VolumeMount, path: string): Promise<void> {
  const owner = ownerOf(pod, mount);
  if (!owner || pod.spec?.hostUsers === false) return;
  if (!pod.spec?.volumes?.find(({ name }) => name === mount.name)?.persistentVolumeClaim) return;
  try {
    const directory = await open(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
    try {
      const { uid, gid, mode } = await directory.stat();
      if (uid === 0 && gid === 0 && (mode & 0o7777) === 0o777) await directory.chown(...owner);
    } finally {
      await directory.close();
    }
  } catch (error) {
    if (!TOLERATED.has((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}
