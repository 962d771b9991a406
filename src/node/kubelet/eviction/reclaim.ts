/** What skein keeps on a machine's disks and can do without. It is given up before any pod is evicted. */
import { lstat, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { errorText, type Logger } from '../../../base/log.js';
import { shareDisk } from './machine-readings.js';

export interface Spare {
  /** A directory on the disk that holds it. */
  readonly directory: string | undefined;
  /** Removes it. This may stop early once there is enough room. */
  readonly remove: (isEnough: () => Promise<boolean>) => Promise<unknown>;
}

/** Gives up the spares on the disk of `directory`, in their order, until there is enough room. */
export async function reclaim(
  log: Logger,
  spares: readonly Spare[],
  directory: string | undefined,
  isEnough: () => Promise<boolean>,
): Promise<void> {
  for (const spare of spares) {
    if (await isEnough()) return;
    if (!(await shareDisk(spare.directory, directory))) continue;
    await spare
      .remove(isEnough)
      .catch((error: unknown) => log.warn('failed to reclaim disk space', { error: errorText(error) }));
  }
}

/** A file that is younger may still be being written. */
const SETTLED_MS = 60_000;

/** The directories stay, because a program that uses the cache now expects them. */
export async function emptyCache(directory: string, nowMs: number): Promise<void> {
  for (const name of await readdir(directory, { recursive: true })) {
    const path = join(directory, name);
    const found = await lstat(path).catch(() => undefined);
    if (found?.isFile() && found.mtimeMs < nowMs - SETTLED_MS) await rm(path, { force: true });
  }
}
