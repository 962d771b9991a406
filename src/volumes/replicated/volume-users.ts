/**
 * Tracks which pods of this machine write to which replicated volume, in a file in the pod's directory that outlives
 * the agent and is removed with the pod.
 */
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { ifMissing } from '../../base/expected-errors.js';

const FILE = 'volume';

/** Must be called before the pod gets the volume. */
export const recordUse = (directory: string, volume: string, file = FILE): Promise<void> =>
  writeFile(join(directory, file), volume);

export const forgetUse = (directory: string, file = FILE): Promise<void> => rm(join(directory, file), { force: true });

/** The directories that {@link recordUse} was given, by volume. */
export async function usingDirectories(dataDir: string, file = FILE): Promise<Map<string, string[]>> {
  const using = new Map<string, string[]>();
  for (const uid of await entries(join(dataDir, 'pods'))) {
    const claims = join(dataDir, 'pods', uid, 'volumes', 'kubernetes.io~claim');
    for (const name of await entries(claims)) {
      const volume = await readFile(join(claims, name, file), 'utf8').catch(ifMissing(''));
      if (volume) using.set(volume, [...(using.get(volume) ?? []), join(claims, name)]);
    }
  }
  return using;
}

/** Uids of pods by volume. */
export async function volumeUsers(dataDir: string, file = FILE): Promise<Map<string, string[]>> {
  const uidOf = (directory: string) => basename(join(directory, '../../..'));
  return new Map([...(await usingDirectories(dataDir, file))].map(([volume, places]) => [volume, places.map(uidOf)]));
}

/** Has a directory for each volume that this node serves over NFS. */
export const exportsDirectory = (dataDir: string): string => join(dataDir, 'volumes', 'nfs');

export const exportedVolumes = (dataDir: string): Promise<string[]> => entries(exportsDirectory(dataDir));

/** Returns the volumes used by pods of this machine, or over NFS by pods of other machines. */
export const volumesInUse = async (dataDir: string): Promise<ReadonlySet<string>> =>
  new Set([...(await volumeUsers(dataDir)).keys(), ...(await exportedVolumes(dataDir))]);

/** The volumes of each pod of this machine, and each exported volume by itself. */
export async function volumeUses(dataDir: string): Promise<string[][]> {
  const byPod = new Map<string, string[]>();
  for (const [volume, uids] of await volumeUsers(dataDir))
    for (const uid of new Set(uids)) byPod.set(uid, [...(byPod.get(uid) ?? []), volume]);
  return [...byPod.values(), ...(await exportedVolumes(dataDir)).map((volume) => [volume])];
}

const entries = (path: string) =>
  readdir(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return [];
    throw error;
  });
