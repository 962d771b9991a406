/** The Events about the trash. Pure. */
import type { EventType } from '../../client/event-recorder.js';
import { FULL_GRACE_MS, MAX_DELETED_ENTRIES } from './purge-plan.js';
import { DAY_MS, type TrashChange } from './trash.js';

const PURGED = {
  Expired: { type: 'Normal', why: 'its retention time is over' },
  Requested: { type: 'Normal', why: 'an administrator asked for it' },
  DiskPressure: { type: 'Warning', why: 'the disk is short of space' },
  TooManyEntries: { type: 'Warning', why: `the trash holds more than ${MAX_DELETED_ENTRIES} deleted volumes` },
  PoolFull: { type: 'Warning', why: 'the volume pool stayed full' },
} as const;

export function eventOf(
  change: TrashChange,
  node: string,
  retentionMs: number,
): { readonly type: EventType; readonly reason: string; readonly message: string } {
  const { id, volume, claim, cause, reason, note } = change.entry;
  const data = `The data of ${claim ? `${claim.namespace}/${claim.name}` : volume}`;
  const trash = `the trash of node ${node}`;
  const advice = `To get it back, run "skein volume trash restore ${node}/${id}".`;
  switch (change.type) {
    case 'put': {
      if (cause === 'set-aside') {
        const message = `${data} was set aside in ${trash} (${reason}). ${note ? `${note} ` : ''}${advice}`;
        return { type: 'Warning', reason: 'VolumeSetAside', message };
      }
      const days = retentionMs / DAY_MS;
      const message = `${data} is in ${trash} for up to ${days} ${days === 1 ? 'day' : 'days'}. ${advice}`;
      return { type: 'Normal', reason: 'VolumeTrashed', message };
    }
    case 'unreferenced': {
      const message = `${data} is on node ${node}, but nothing uses it. ${note ? `${note} ` : ''}${advice}`;
      return { type: 'Warning', reason: 'VolumeUnreferenced', message };
    }
    case 'threatened': {
      const when = `unless the full volume pool gets room within ${FULL_GRACE_MS / 60_000} minutes`;
      const message = `${data} will be erased from ${trash} ${when}. ${advice}`;
      return { type: 'Warning', reason: 'VolumeTrashAtRisk', message };
    }
    case 'restored':
      return { type: 'Normal', reason: 'VolumeRestored', message: `${data} was restored from ${trash} (${id}).` };
    case 'purged': {
      const { type, why } = PURGED[change.reason];
      return { type, reason: 'VolumePurged', message: `${data} (${id}) was erased from ${trash}, because ${why}.` };
    }
  }
}
