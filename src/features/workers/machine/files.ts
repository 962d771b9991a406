/** A worker's files hold its key and its pods' Secrets. */
import { open, readFile, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { makeDirectories, renameForGood } from '../../../base/directories.js';

/** Replaces the file whole, readable only by its owner, and safe from a power failure. */
export async function writePrivate(path: string, pieces: Iterable<string>): Promise<void> {
  await makeDirectories(dirname(path), 0o700);
  const file = await open(`${path}.new`, 'w', 0o600);
  try {
    await writeFile(file, pieces);
    await file.sync();
  } finally {
    await file.close();
  }
  await renameForGood(`${path}.new`, path);
}

export const readIfPresent = (path: string): Promise<string | undefined> =>
  readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  });
