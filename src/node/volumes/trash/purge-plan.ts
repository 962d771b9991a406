/** Decides which entry of the trash is erased next. Pure. */
import type { TrashRecord } from '../../../api/storage/trash.js';
import type { Area, Room, Space } from './trash-disk.js';

export interface Entry extends TrashRecord {
  readonly area: Area;
}

export interface AreaState {
  readonly room: Room;
  /** How long {@link isFull} has been continuously true. */
  readonly fullForMs: number;
}

export type PurgeReason = 'Expired' | 'TooManyEntries' | 'DiskPressure' | 'PoolFull';

/** Deleted volumes that one node keeps. Every subvolume slows btrfs's quota accounting a little. */
export const MAX_DELETED_ENTRIES = 1_000;
/** A pool must be full for this long before data that was set aside is erased, so that a short fault costs none. */
export const FULL_GRACE_MS = 3_600_000;

/** Above the kubelet's default threshold, so that the trash is emptied before pods are evicted. */
const LOW_SHARE = 0.15;
const MAX_LOW_BYTES = 10 * 2 ** 30;
/** A little more than a new volume needs. */
const MIN_LOW_BYTES = 80 * 2 ** 20;
const FULL_SHARE = 0.02;
const FULL_BYTES = 2 ** 30;

const isShort = ({ freeBytes, totalBytes }: Space) =>
  freeBytes < Math.max(Math.min(totalBytes * LOW_SHARE, MAX_LOW_BYTES), MIN_LOW_BYTES);

export const isUnderPressure = (room: Room): boolean =>
  isShort(room) || (room.below !== undefined && isShort(room.below));

/** Only the pool itself counts: whatever fills the disk below it is not volume data. */
export const isFull = ({ freeBytes, totalBytes }: Room): boolean =>
  freeBytes < Math.min(totalBytes * FULL_SHARE, FULL_BYTES);

/** Picks one entry at a time, because the free space must be measured again after each. */
export function nextPurge(
  entries: readonly Entry[],
  areas: ReadonlyMap<Area, AreaState>,
  retentionMs: number,
): { readonly entry: Entry; readonly reason: PurgeReason } | undefined {
  const oldestFirst = [...entries].sort((a, b) => b.agedMs - a.agedMs || a.trashedAt.localeCompare(b.trashedAt));
  const deleted = oldestFirst.filter(({ cause }) => cause === 'deleted');
  const expired = deleted.find(({ agedMs }) => agedMs >= retentionMs);
  if (expired) return { entry: expired, reason: 'Expired' };
  const surplus = deleted.length > MAX_DELETED_ENTRIES ? ofBusiestNamespace(deleted) : undefined;
  if (surplus) return { entry: surplus, reason: 'TooManyEntries' };
  const inTheWay = deleted.find(({ area }) => {
    const state = areas.get(area);
    return state !== undefined && isUnderPressure(state.room);
  });
  if (inTheWay) return { entry: inTheWay, reason: 'DiskPressure' };
  const last = oldestFirst.find(({ area, agedMs }) => {
    const state = areas.get(area);
    return state !== undefined && isFull(state.room) && Math.min(state.fullForMs, agedMs) >= FULL_GRACE_MS;
  });
  return last && { entry: last, reason: 'PoolFull' };
}

/** A namespace that deletes many volumes pushes out only its own. */
function ofBusiestNamespace(oldestFirst: readonly Entry[]): Entry | undefined {
  const counts = new Map<string | undefined, number>();
  for (const { claim } of oldestFirst) counts.set(claim?.namespace, (counts.get(claim?.namespace) ?? 0) + 1);
  const most = Math.max(...counts.values());
  return oldestFirst.find(({ claim }) => counts.get(claim?.namespace) === most);
}
