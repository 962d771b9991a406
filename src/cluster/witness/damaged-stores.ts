import { readdir, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';

/** A witness gets everything back from the peers, so it keeps no store that it has set aside. */
export async function removeDamagedStores(path: string): Promise<void> {
  for (const name of await readdir(dirname(path))) {
    if (name.startsWith(`${basename(path)}.damaged-`))
      await rm(join(dirname(path), name), { recursive: true, force: true });
  }
}
