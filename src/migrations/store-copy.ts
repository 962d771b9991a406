/**
 * The copy of a peer's store from before its migrations. It lies beside the store, whose key opens it, and goes with
 * it when the peer is demoted or reset.
 */
import { copyFile, link, mkdir, open, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { renameForGood, syncDirectory } from '../base/directories.js';
import { exists, unlessMissing } from '../base/expected-errors.js';

export const STORE_COPY = 'store.before-migration';

export const storeCopiedAtMs = async (dataDir: string): Promise<number | undefined> =>
  (await stat(join(dataDir, STORE_COPY)).catch(unlessMissing))?.mtimeMs;

export const removeStoreCopy = (dataDir: string): Promise<void> =>
  rm(join(dataDir, STORE_COPY), { recursive: true, force: true });

/** Replaces the copy. Throws while an agent uses the store. */
export async function copyStore(dataDir: string): Promise<void> {
  const [store, part] = [join(dataDir, 'store'), join(dataDir, `${STORE_COPY}.part`)];
  if (!(await exists(store))) return;
  const { lockStore } = await import('../store/level/view.js');
  const unlock = await lockStore(store, dataDir);
  try {
    await rm(part, { recursive: true, force: true });
    await mkdir(part, { mode: 0o700 });
    // To close any descriptor of LOCK would end this process's lock.
    for (const name of await readdir(store)) if (name !== 'LOCK') await copyOne(join(store, name), join(part, name));
    await syncDirectory(part);
    await removeStoreCopy(dataDir);
    await renameForGood(part, join(dataDir, STORE_COPY));
  } finally {
    await unlock();
  }
}

async function copyOne(from: string, to: string): Promise<void> {
  // LevelDB never changes a table, so a link takes no time, and no room until the store replaces that table.
  if (from.endsWith('.ldb')) return link(from, to).catch(() => copyToDisk(from, to));
  return copyToDisk(from, to);
}

async function copyToDisk(from: string, to: string): Promise<void> {
  await copyFile(from, to);
  await using file = await open(to);
  await file.sync();
}
