/** Gives the new directories of a claim the owners that a pod's annotation names. */
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import type { Pod, VolumeMount } from '../../api/types/core-v1.js';
import { namedOwner } from '../../volumes/mounts/named-owners.js';
import { ContainerConfigError } from './environment.js';

/** A subPath may be a file, and some file systems keep no owners or refuse root. */
const TOLERATED = new Set(['ENOTDIR', 'EPERM', 'EACCES', 'ENOTSUP']);

/**
 * Changes only a directory that is as it was made: root's, and open to everybody. So it undoes nothing that a container
 * has done, and opens nothing that was closed. `path` must not be in a path of the machine.
 */
export async function giveToOwner(pod: Pod, mount: VolumeMount, path: string): Promise<void> {
  const owner = namedOwner(pod, `${mount.name}/${mount.subPath ?? ''}`, (text) => new ContainerConfigError(text));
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
