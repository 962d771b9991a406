/** Which pods of this machine write to which replicated volume: told by a file in the pod's directory, which outlives the agent and goes with the pod. */
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

const FILE = 'volume';

/** To be called before the pod gets the volume. */
export const recordUse = (directory: string, volume: string, file = FILE): Promise<void> =>
  writeFile(join(directory, file), volume);

/** Uids of pods by volume. */
export async function volumeUsers(dataDir: string, file = FILE): Promise<Map<string, string[]>> {
  const users = new Map<string, string[]>();
  for (const uid of await entries(join(dataDir, 'pods'))) {
    const claims = join(dataDir, 'pods', uid, 'volumes', 'kubernetes.io~claim');
    for (const name of await entries(claims)) {
      const volume = await readFile(join(claims, name, file), 'utf8').catch(() => '');
      if (volume) users.set(volume, [...(users.get(volume) ?? []), uid]);
    }
  }
  return users;
}

const entries = (path: string) =>
  readdir(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return [];
    throw error;
  });
