/** Turns what was salvaged into a store that can serve, and that says that it is incomplete. */
import { SALVAGE_NOTE, salvageNote } from '../../api/skein/salvage.js';
import { rfc3339 } from '../../base/clock.js';
import type { Disk } from '../disk.js';
import { freezeObject } from '../frozen-object.js';
import type { KindPolicies } from '../kind-policy.js';
import { keyString } from '../object-store.js';
import { afterPut, atRevision } from '../record.js';
import { ReplicaStorage } from '../replication/storage.js';
import { WATERMARK_KEY } from '../replication/watermark.js';
import { StampClock } from '../stamp.js';
import { belongsInBackup, startAfter } from './restored-store.js';
import type { Salvaged } from './salvage.js';

export const SALVAGE_KEY = keyString({ group: '', resource: 'configmaps', ...SALVAGE_NOTE });

/**
 * Fills an empty disk, all at once. Returns the number of objects. The registered peers stay, so that one of several
 * gains no majority by this. What says until when this peer knew everything (contacts, the watermark) does not: a merge
 * would take the lost objects for deleted ones.
 */
export async function fillSalvaged(
  disk: Disk,
  found: Salvaged,
  policies: KindPolicies,
  nowMs: number,
): Promise<number> {
  const start = startAfter(found);
  const stamps = new StampClock('salvage', () => nowMs);
  for (const { version } of found.records) stamps.observe(version);
  const stamp = stamps.next();
  const value = freezeObject(salvageNote(stamp, rfc3339(nowMs)));
  const note = afterPut(undefined, SALVAGE_KEY, value, start.revision, stamp, policies.policyOf('', 'configmaps'));
  const records = found.records.filter(({ key }) => key !== WATERMARK_KEY && key !== SALVAGE_KEY);
  await new ReplicaStorage(disk, true).begin([...records, atRevision(note, start.revision)], start, found.peers ?? []);
  return records.filter(belongsInBackup).length;
}
