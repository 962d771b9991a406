/** When a volume gets a scheduled point, and when its points go. Pure. */
import type { PointSettings } from '../../api/storage/points.js';
import { roomBeforePressure } from '../trash/purge-plan.js';
import type { Room } from '../trash/trash-disk.js';
import type { Point } from './point.js';

/** Every subvolume slows btrfs's quota accounting a little. */
export const MAX_POINTS_OF_NODE = 2_000;
/** The trash keeps what the earlier ones have replaced. */
const KEPT_REWINDS = 3;
const MIN_INTERVAL_MS = 10_000;
/** A new volume is still being set up. */
const FIRST_POINT_MS = 10 * 60_000;
/** Points go before the trash erases anything, and by this share of the pool earlier. */
const MARGIN_SHARE = 0.05;
/** Takes the place of that share if it is less. */
const MARGIN_BYTES = 2 ** 30;

const intervalOf = ({ keepMs, scheduled }: PointSettings) => Math.max(MIN_INTERVAL_MS, keepMs / scheduled);

/**
 * The start of the present interval, or undefined if no point is due in it. Intervals begin at the same time for all
 * volumes and on all machines.
 */
export function dueSlotOf(
  points: readonly Point[],
  settings: PointSettings,
  createdMs: number,
  nowMs: number,
): number | undefined {
  const intervalMs = intervalOf(settings);
  if (settings.scheduled === 0 || nowMs - createdMs < Math.min(intervalMs, FIRST_POINT_MS)) return undefined;
  const slotMs = Math.floor(nowMs / intervalMs) * intervalMs;
  const isTaken = points.some(
    ({ cause, atMs }) => cause === 'scheduled' && atMs >= slotMs && atMs < slotMs + intervalMs,
  );
  return isTaken ? undefined : slotMs;
}

/**
 * The points of one volume that are no longer kept.
 *
 * An idle volume gets no new points, so a scheduled point stands for the time until the next one, and expires by the
 * age of that. Failed updates do not push out the point from before the first of them, which has a version.
 */
export function expiredOf(points: readonly Point[], { updates, scheduled, keepMs }: PointSettings, nowMs: number) {
  const newestFirst = points.toSorted((a, b) => b.atMs - a.atMs);
  const timed = newestFirst.filter(({ cause }) => cause === 'scheduled');
  const asked = newestFirst.filter(({ cause }) => cause === 'update' || cause === 'manual');
  const replaced = newestFirst.filter(({ cause }) => cause === 'rewind');
  const lastGood = updates > 0 && asked.find(({ cause, version }) => cause === 'update' && version !== '');
  const isOld = (point: Point | undefined) => point !== undefined && nowMs - point.atMs > keepMs;
  return [
    ...timed.filter((_, at) => scheduled === 0 || at > scheduled || isOld(timed[at - 1])),
    ...asked.filter((point, at) => isOld(point) || (at >= updates && point !== lastGood)),
    ...replaced.filter((point, at) => isOld(point) || at >= KEPT_REWINDS),
  ];
}

/** What may still be written before points must go. */
export const roomForPoints = (room: Room): number =>
  roomBeforePressure(room) - Math.min(room.totalBytes * MARGIN_SHARE, MARGIN_BYTES);

/**
 * The points that go for room: the older half, or all once the trash is under pressure too.
 * @param comingBytes what the writers will add before erased points have given their room back.
 */
export function yieldingOf(points: readonly Point[], room: Room, comingBytes: number): Point[] {
  if (roomForPoints(room) >= comingBytes) return [];
  const oldestFirst = points.toSorted((a, b) => a.atMs - b.atMs);
  return roomBeforePressure(room) < comingBytes ? oldestFirst : oldestFirst.slice(0, Math.ceil(points.length / 2));
}
