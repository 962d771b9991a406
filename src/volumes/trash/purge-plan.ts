/** Decides which entry of the trash is erased next. Pure. */
import type { TrashRecord } from '../../api/storage/trash.js';
import type { Area, Room, Space, Weight } from './trash-disk.js';

export interface Entry extends TrashRecord {
  readonly area: Area;
}

export interface AreaState {
  readonly room: Room;
  /** How long {@link isFull} has been continuously true. */
  readonly fullForMs: number;
  /** By id. An entry without one is not erased for room. */
  readonly weights: ReadonlyMap<string, Weight>;
}

export type PurgeReason = 'Expired' | 'TooManyEntries' | 'DiskPressure' | 'PoolFull';

/** Deleted volumes that one node keeps. Every subvolume slows btrfs's quota accounting a little. */
export const MAX_DELETED_ENTRIES = 1_000;
/** A pool must be full for this long before data that was set aside is erased, so that a short fault costs none. */
export const FULL_GRACE_MS = 3_600_000;

/** Deleted data whose replacement never finishes is kept at least this long, whatever the retention time. */
export const AWAITED_MS = 7 * 86_400_000;

/** Above the kubelet's default threshold, so that the trash is emptied before pods are evicted. */
const LOW_SHARE = 0.15;
const MAX_LOW_BYTES = 10 * 2 ** 30;
/** A little more than a new volume needs. */
const MIN_LOW_BYTES = 80 * 2 ** 20;
const FULL_SHARE = 0.02;
const FULL_BYTES = 2 ** 30;
/** A namespace's entries are not erased for less than this. */
const MIN_GAIN_BYTES = 2 ** 20;

const shortageOf = ({ freeBytes, totalBytes, reservedBytes = 0 }: Space) =>
  Math.max(Math.min(totalBytes * LOW_SHARE, MAX_LOW_BYTES), MIN_LOW_BYTES, reservedBytes) - freeBytes;

const shortSpaces = (room: Room) => [room, room.below ?? room].filter((space) => shortageOf(space) > 0);

export const isUnderPressure = (room: Room): boolean => shortSpaces(room).length > 0;

/** What may be written before the room is under pressure. */
export const roomBeforePressure = (room: Room): number => -Math.max(shortageOf(room), shortageOf(room.below ?? room));

/** Nothing is erased if that would add less than a quarter both of what is free and of what is missing. */
const isWorthErasing = (room: Room, bytes: number) =>
  shortSpaces(room).some((space) => bytes >= Math.min(space.freeBytes, shortageOf(space)) / 4);

/** Whether an entry of `entryBytes` would be erased for room once `writtenBytes` more are on the disk. */
export function isErasedAfter({ below, ...own }: Room, writtenBytes: number, entryBytes: number): boolean {
  const after = (space: Space) => ({ ...space, freeBytes: space.freeBytes - writtenBytes });
  const room = { ...after(own), ...(below && { below: after(below) }) };
  return entryBytes >= MIN_GAIN_BYTES && isWorthErasing(room, entryBytes);
}

/** Only the pool itself counts: whatever fills the disk below it is not volume data. */
export const isFull = ({ freeBytes, totalBytes }: Room): boolean =>
  freeBytes < Math.min(totalBytes * FULL_SHARE, FULL_BYTES);

/**
 * Picks one entry at a time, because the free space must be measured again after each.
 * @param awaited the ids of the entries whose replacement is unfinished.
 */
export function nextPurge(
  entries: readonly Entry[],
  areas: ReadonlyMap<Area, AreaState>,
  retentionMs: number,
  awaited: ReadonlySet<string> = new Set(),
): { readonly entry: Entry; readonly reason: PurgeReason } | undefined {
  const oldestFirst = entries
    .filter(
      ({ id, cause, agedMs }) =>
        !awaited.has(id) || (cause === 'deleted' && agedMs >= Math.max(AWAITED_MS, retentionMs)),
    )
    .sort((a, b) => b.agedMs - a.agedMs || a.trashedAt.localeCompare(b.trashedAt));
  const deleted = oldestFirst.filter(({ cause }) => cause === 'deleted');
  const expired = deleted.find(({ agedMs }) => agedMs >= retentionMs);
  if (expired) return { entry: expired, reason: 'Expired' };
  const surplus = deleted.length > MAX_DELETED_ENTRIES ? ofBusiestNamespace(deleted) : undefined;
  if (surplus) return { entry: surplus, reason: 'TooManyEntries' };
  for (const [area, state] of areas) {
    const entry = forRoom(
      deleted.filter((one) => one.area === area),
      state,
    );
    if (entry) return { entry, reason: 'DiskPressure' };
  }
  for (const [area, state] of areas) {
    const due = oldestFirst.filter(
      (one) => one.area === area && Math.min(state.fullForMs, one.agedMs) >= FULL_GRACE_MS,
    );
    const entry = isFull(state.room) ? forRoom(due, state) : undefined;
    if (entry) return { entry, reason: 'PoolFull' };
  }
  return undefined;
}

/** The namespace that takes the most room gives up its oldest entry, but none that is tiny beside its others. */
function forRoom(oldestFirst: readonly Entry[], { room, weights }: AreaState): Entry | undefined {
  const namespaces = [...Map.groupBy(oldestFirst, ({ claim }) => claim?.namespace ?? '').values()]
    .map((entries) => gainsOf(entries, weights))
    .filter(({ bytes }) => bytes >= MIN_GAIN_BYTES)
    .sort((a, b) => b.bytes - a.bytes);
  const total = sumOf(namespaces.map(({ bytes }) => bytes));
  if (!isWorthErasing(room, total)) return undefined;
  const { entries = [], gains = [] } = namespaces[0] ?? {};
  const least = Math.max(...gains) / 10;
  return entries[gains.findIndex((gain) => gain >= least)];
}

/** A volume and its snapshot each free nothing alone, so shared bytes count half where another entry may have them. */
function gainsOf(entries: readonly Entry[], weights: AreaState['weights']) {
  const found = entries.map(({ id }) => weights.get(id) ?? { ownBytes: 0, sharedBytes: 0 });
  const allShared = sumOf(found.map(({ sharedBytes }) => sharedBytes));
  const gains = found.map(({ ownBytes, sharedBytes }) => ownBytes + Math.min(sharedBytes, allShared - sharedBytes) / 2);
  return { entries, gains, bytes: sumOf(gains) };
}

const sumOf = (numbers: readonly number[]) => numbers.reduce((sum, one) => sum + one, 0);

/** A namespace that deletes many volumes pushes out only its own. */
function ofBusiestNamespace(oldestFirst: readonly Entry[]): Entry | undefined {
  const counts = new Map<string | undefined, number>();
  for (const { claim } of oldestFirst) counts.set(claim?.namespace, (counts.get(claim?.namespace) ?? 0) + 1);
  const most = Math.max(...counts.values());
  return oldestFirst.find(({ claim }) => counts.get(claim?.namespace) === most);
}
