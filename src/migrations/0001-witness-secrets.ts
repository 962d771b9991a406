/**
 * Removes from a witness's disk the Secrets that earlier releases sent it in clear text.
 *
 * The store is copied without them and the old directory is deleted: LevelDB keeps overwritten values in its files, and
 * a compaction does not rewrite every file. Each step can be interrupted and is finished by the next start.
 */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { renameForGood } from '../base/directories.js';
import { isSecret, scrubbed } from '../cluster/witness/secret-records.js';
import { DiskCorrupt } from '../store/disk.js';
import { LevelDisk } from '../store/level-disk.js';
import { UnreadableData } from '../store/log-entry.js';
import { HISTORY_RANGE } from '../store/object-history.js';
import { RECORD_RANGE } from '../store/replication/storage.js';
import type { MachinePart } from './migration.js';

const BATCH_BYTES = 1024 * 1024;

const within = (key: string, [from, to]: readonly [string, string]) => key >= from && key < to;
const scrubbedEntry = (key: string, value: Uint8Array) =>
  within(key, RECORD_RANGE) && isSecret(key.slice(RECORD_RANGE[0].length)) ? scrubbed(value) : undefined;

export const machine: MachinePart = async ({ role, dataDir, log }) => {
  if (role !== 'witness') return;
  const path = join(dataDir, 'store');
  const [copy, old] = [`${path}.copy`, `${path}.unscrubbed`];
  // The old store is moved away only when the copy is complete.
  if (existsSync(old) && !existsSync(path)) await renameForGood(copy, path);
  for (const left of [copy, old, `${path}.scrubbed`]) await rm(left, { recursive: true, force: true });
  if (!existsSync(path)) return;
  const disk = new LevelDisk(path);
  let count: number;
  try {
    await disk.open();
    count = await copyScrubbed(disk, copy);
  } catch (error) {
    // The replica sets a damaged store aside, and the witness then deletes it.
    if (error instanceof DiskCorrupt || error instanceof UnreadableData)
      return await rm(copy, { recursive: true, force: true });
    throw error;
  } finally {
    await disk.close();
  }
  await renameForGood(path, old);
  await renameForGood(copy, path);
  await rm(old, { recursive: true });
  if (count > 0) log.warn('removed Secrets that an earlier release stored here in clear text: rotate them', { count });
};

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
