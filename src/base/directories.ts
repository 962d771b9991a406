/**
 * Directories where users say. Node's own `mkdir` with `recursive` never ends, and takes a whole CPU, where nothing can
 * be made, as below `/proc`: what a directory is missing for is then not its parent.
 */
import { mkdir, mkdtemp, open, rename, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fallBackOn } from './expected-errors.js';

/** Makes a directory with all above it, as `mkdir -p` does; one that is there stays as it is. */
export async function makeDirectories(path: string, mode = 0o777): Promise<void> {
  if (await madeOne(path, mode)) return;
  await makeDirectories(dirname(path), mode);
  if (await madeOne(path, mode)) return;
  throw Object.assign(new Error(`no directory can be made in ${dirname(path)}`), { code: 'ENOTSUP', path });
}

/** Makes a temporary directory for large files. `/tmp` is often in memory, so `/var/tmp` takes its place. */
export async function makeLargeTemporary(prefix: string, usual = tmpdir()): Promise<string> {
  const unusable = fallBackOn(['ENOENT', 'EACCES', 'EPERM', 'EROFS', 'ENOSPC'], undefined);
  const onDisk = usual === '/tmp' ? await mkdtemp(join('/var/tmp', prefix)).catch(unusable) : undefined;
  return onDisk ?? mkdtemp(join(usual, prefix));
}

/** Renames within a directory, so that a power failure does not undo it. The contents must already be on disk. */
export async function renameForGood(from: string, to: string): Promise<void> {
  await rename(from, to);
  await syncDirectory(dirname(to));
}

/** Resolves when the names in it are on the disk. */
export async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r');
  try {
    await directory.sync();
  } catch (error) {
    // Some file systems of networks have nothing of the kind.
    if (!['EINVAL', 'ENOTSUP'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
  } finally {
    await directory.close();
  }
}

/** False when something above it is missing. */
async function madeOne(path: string, mode: number): Promise<boolean> {
  try {
    await mkdir(path, { mode });
    return true;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return false;
    // On a read-only file system, the kernel may report that error before it checks whether the directory exists.
    const found = await stat(path).catch(() => undefined);
    if (found?.isDirectory()) return true;
    throw error;
  }
}
