/**
 * The key by which Secrets are encrypted in this machine's store: `D/store.key`. Made together with the store; one that an earlier
 * build made has none and stays readable for that build.
 */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, open, readFile } from 'node:fs/promises';
import { join } from 'node:path';

export const STORE_KEY_FILE = 'store.key';
const BYTES = 32;

/** Undefined for a store without one. */
export async function readStoreKey(dataDir: string): Promise<Uint8Array | undefined> {
  const file = join(dataDir, STORE_KEY_FILE);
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
