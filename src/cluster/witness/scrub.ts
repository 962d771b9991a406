/**
 * Removes from a witness's disk the Secrets that earlier releases sent it in clear text.
 *
 * The store is copied without them and the old directory is deleted: LevelDB keeps overwritten values in its files, and
 * a compaction does not rewrite every file. Each step can be interrupted and is finished by the next start.
 */
import { existsSync } from 'node:fs';
import { readdir, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import type { Clock } from '../../base/clock.js';
import { renameForGood } from '../../base/directories.js';
import type { Logger } from '../../base/log.js';
import { isSecret, scrubbed } from './secret-records.js';
import { DiskCorrupt } from '../../store/disk.js';
import { LevelDisk } from '../../store/level-disk.js';
import { UnreadableData } from '../../store/log-entry.js';
import { HISTORY_RANGE } from '../../store/object-history.js';
import { RECORD_RANGE } from '../../store/replication/storage.js';

const BATCH_BYTES = 1024 * 1024;

const within = (key: string, [from, to]: readonly [string, string]) => key >= from && key < to;
const scrubbedEntry = (key: string, value: Uint8Array) =>
  within(key, RECORD_RANGE) && isSecret(key.slice(RECORD_RANGE[0].length)) ? scrubbed(value) : undefined;

/** Must be called before the store at `path` is opened. */
export async function scrubStore(
  { clock, log }: { readonly clock: Clock; readonly log: Logger },
  path: string,
): Promise<void> {
  const [copy, old, done] = [`${path}.copy`, `${path}.unscrubbed`, `${path}.scrubbed`];
  // The old store is moved away only when the copy is complete.
  if (existsSync(old) && !existsSync(path)) await renameForGood(copy, path);
  for (const left of [copy, old]) await rm(left, { recursive: true, force: true });
  if (existsSync(path)) {
    const disk = new LevelDisk(path, clock);
    let count: number | undefined;
    try {
      await disk.open();
      // The check runs after the first scrub too, because a rollback may have brought clear text back.
      if (!existsSync(done) || (await hasClearText(disk))) count = await copyScrubbed(disk, copy);
    } catch (error) {
      // The replica sets a damaged store aside, and removeDamagedStores deletes it.
      if (error instanceof DiskCorrupt || error instanceof UnreadableData)
        return await rm(copy, { recursive: true, force: true });
      throw error;
    } finally {
      await disk.close();
    }
    if (count === undefined) return;
    await renameForGood(path, old);
    await renameForGood(copy, path);
    await rm(old, { recursive: true });
    if (count > 0)
      log.warn('removed Secrets that an earlier release stored here in clear text: rotate them', { count });
  }
  await writeFile(done, '');
}

/** A witness gets everything back from the peers, and these may hold clear text. */
export async function removeDamagedStores(path: string): Promise<void> {
  for (const name of await readdir(dirname(path))) {
    if (name.startsWith(`${basename(path)}.damaged-`))
      await rm(join(dirname(path), name), { recursive: true, force: true });
  }
}

async function hasClearText(disk: LevelDisk): Promise<boolean> {
  for await (const [key, value] of disk.scan(...RECORD_RANGE)) if (scrubbedEntry(key, value)) return true;
  return false;
}

/**
 * Returns how many records had clear text. Not through a LevelDisk, so that the count of batches stays the one in the
 * store's mark.
 */
async function copyScrubbed(disk: LevelDisk, to: string): Promise<number> {
  const level = new ClassicLevel<string, Uint8Array>(to, { keyEncoding: 'utf8', valueEncoding: 'view' });
  let batch: { type: 'put'; key: string; value: Uint8Array }[] = [];
  let [bytes, count] = [0, 0];
  try {
    await level.open();
    for await (const [key, value] of disk.scan('', '\uffff')) {
      if (within(key, HISTORY_RANGE)) continue;
      const clean = scrubbedEntry(key, value);
      if (clean) count += 1;
      batch.push({ type: 'put', key, value: clean ?? value });
      bytes += value.length;
      if (bytes < BATCH_BYTES) continue;
      await level.batch(batch, { sync: true });
      [batch, bytes] = [[], 0];
    }
    await level.batch(batch, { sync: true });
    return count;
  } finally {
    await level.close();
  }
}
