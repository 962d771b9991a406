/**
 * The key by which Secrets are encrypted in this machine's store: `D/store.key`. Made together with the store. A store
 * without the file has them in clear text.
 */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { renameForGood } from '../../base/directories.js';

export const STORE_KEY_FILE = 'store.key';
/** The key that replaces it, while the store has values of both. */
export const NEXT_STORE_KEY_FILE = 'store.key.next';
const BYTES = 32;

/** Undefined for a store without one. */
export async function readStoreKey(dataDir: string, name = STORE_KEY_FILE): Promise<Uint8Array | undefined> {
  const file = join(dataDir, name);
  if (!existsSync(file)) return undefined;
  const key = await readFile(file);
  if (key.length !== BYTES) throw new Error(`${file} is damaged: restore it, or let this machine join anew`);
  return key;
}

/** The key of a store that is there, or one for the store that will be. Durable before anything is written with it. */
export async function storeKeyFor(dataDir: string): Promise<Uint8Array | undefined> {
  const present = await readStoreKey(dataDir);
  return present || existsSync(join(dataDir, 'store')) ? present : createStoreKey(dataDir);
}

export const readNextStoreKey = (dataDir: string) => readStoreKey(dataDir, NEXT_STORE_KEY_FILE);

/**
 * Continues where an interrupted call ended. `reseal` must leave nothing on the disk that needs the old key. A store
 * without a key stays so.
 */
export async function replaceStoreKey(dataDir: string, reseal: (key: Uint8Array) => Promise<void>): Promise<void> {
  if (!(await readStoreKey(dataDir))) return;
  const next = join(dataDir, NEXT_STORE_KEY_FILE);
  let key = await readNextStoreKey(dataDir);
  if (!key) {
    key = randomBytes(BYTES);
    await writeFile(`${next}.new`, key, { mode: 0o600, flush: true });
    await renameForGood(`${next}.new`, next);
  }
  await reseal(key);
  await renameForGood(next, join(dataDir, STORE_KEY_FILE));
}

export async function createStoreKey(dataDir: string): Promise<Uint8Array> {
  const key = randomBytes(BYTES);
  await mkdir(dataDir, { recursive: true, mode: 0o700 });
  const file = await open(join(dataDir, STORE_KEY_FILE), 'wx', 0o600);
  try {
    await file.writeFile(key);
    await file.sync();
  } finally {
    await file.close();
  }
  return key;
}
