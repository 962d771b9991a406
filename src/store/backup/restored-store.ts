/**
 * Which part of a store goes into a backup, and how an empty disk becomes the store that a restored cluster begins
 * with.
 *
 * What belongs to the peers of the old cluster stays behind: who is registered, what was deleted and how far deletions
 * are forgotten. A restored cluster has peers of its own, and none of them can be late.
 */
import { SET_ASIDE_NOTE } from '../../api/skein/set-aside.js';
import type { Disk } from '../disk.js';
import type { Position } from '../log-entry.js';
import { keyString, parseKey } from '../object-store.js';
import type { ObjectRecord } from '../record.js';
import { isLive, type HeldRecord } from '../packed-record.js';
import { REGISTRY_OBJECT } from '../replication/peer-registry.js';
import { ReplicaStorage } from '../replication/storage.js';

/**
 * The revisions skipped before a restored cluster continues: far more than the old one can have assigned after the
 * backup was made, so that no `resourceVersion` means two states (as `etcdutl snapshot restore --bump-revision`). A
 * watch that was open gets 410 Gone and lists again.
 */
export const REVISION_GAP = 1_000_000_000;

/** Records written in one batch. */
const BATCH = 256;

/** This note reports merge conflicts, which no backup has. */
const SET_ASIDE_KEY = keyString({ group: '', resource: 'configmaps', ...SET_ASIDE_NOTE });

/** What every peer shows, and nothing of the peers themselves. */
export const belongsInBackup = (record: HeldRecord): boolean =>
  isLive(record) && record.key !== SET_ASIDE_KEY && parseKey(record.key).group !== REGISTRY_OBJECT.group;

/** Whatever leads next has a higher epoch than anybody had before. */
export const startAfter = ({ revision, epoch }: Position): Position => ({
  revision: revision + REVISION_GAP,
  epoch: { n: epoch.n + 1, leader: 'restore' },
});

/** Fills an empty disk; all of it is durable when it resolves. Returns the number of objects. */
export async function fillStore(
  disk: Disk,
  source: Position,
  records: Iterable<ObjectRecord> | AsyncIterable<ObjectRecord>,
): Promise<number> {
  const storage = new ReplicaStorage(disk, true);
  let count = 0;
  let batch: ObjectRecord[] = [];
  const start = startAfter(source);
  const flush = async () => {
    await storage.flush(batch, [], start, start);
    count += batch.length;
    batch = [];
  };
  for await (const record of records) {
    if (!belongsInBackup(record)) continue;
    batch.push(record);
    if (batch.length >= BATCH) await flush();
  }
  await flush();
  await storage.promise(start.epoch);
  return count;
}
