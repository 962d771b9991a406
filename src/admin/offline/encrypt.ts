/**
 * Encrypts the Secrets in a store that was made without a key. Each value can be read before and after, so it may be
 * broken off and repeated.
 */
import { join } from 'node:path';
import type { DiskOperation } from '../../store/disk.js';
import { LevelDisk } from '../../store/level-disk.js';
import { META } from '../../store/replication/storage.js';
import { SealedDisk } from '../../store/sealed-disk.js';
import { guardIn, holdsSecrets } from '../../store/sealing.js';
import { createStoreKey, readStoreKey } from '../../security/identity/store-key.js';
import { removeStoreCopy } from '../../migrations/store-copy.js';
import { storePathOf } from './store-files.js';

const BATCH = 256;

/** The number of values rewritten; undefined when there was nothing to do. */
export async function encryptStore(dataDir: string): Promise<number | undefined> {
  storePathOf(dataDir);
  const level = new LevelDisk(join(dataDir, 'store'));
  await level.open();
  try {
    const note = await level.get(META);
    if (note && guardIn(note)) return undefined;
    const disk = new SealedDisk(level, (await readStoreKey(dataDir)) ?? (await createStoreKey(dataDir)));
    let count = 0;
    let batch: DiskOperation[] = [];
    const flush = async () => {
      await disk.write(batch, { sync: true });
      count += batch.length;
      batch = [];
    };
    for await (const [key, value] of disk.scan('h', 'p')) {
      if (key === META || !holdsSecrets(key, value)) continue;
      batch.push({ type: 'put', key, value });
      if (batch.length >= BATCH) await flush();
    }
    // This record is written last, because it marks the work as complete.
    if (note) batch.push({ type: 'put', key: META, value: note });
    // The copy has the Secrets in clear text.
    await removeStoreCopy(dataDir);
    await flush();
    await level.compact();
    return count;
  } finally {
    await level.close();
  }
}
