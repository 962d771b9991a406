/**
 * How much unwritten data a pool may have. Pure.
 *
 * Linux lets a fifth of the memory wait for the disk, which is minutes of work for an SD card. A commit or a snapshot
 * waits behind all of it. So the limit follows the measured speed of the disk.
 */
import type { DiskCounters } from '../../platform/host/disk-progress.js';

const MIB = 2 ** 20;
/** The limit is what the disk writes in a time between these. A commit waits for up to three times as long. */
const LEAST_BACKLOG_S = 0.5;
const MOST_BACKLOG_S = 2;
/**
 * A disk gets a second of backlog for each multiple of this speed, in bytes a second. A container with a memory limit
 * has only a share of the backlog, and a small share cannot keep a faster disk busy.
 */
const SPEED_PER_SECOND = 16 * MIB;
const LEAST_BYTES = 4 * MIB;
/** A disk that would get a higher limit needs none. */
const MOST_BYTES = 512 * MIB;
/** A disk is taken for a slow one until it has shown its speed. */
export const FIRST_BYTES = 16 * MIB;
/** A disk that was busy for less time has not shown its speed. */
export const SAMPLE_MS = 250;
/** With smaller requests on average, the disk's rate shows its latency and not its speed. */
const BULK_REQUEST_BYTES = 128 * 1024;

/** Returns `Infinity` for no limit. Any writes can raise the limit, but only large ones lower it. */
export function nextDirtyLimit(limitBytes: number, before: DiskCounters, after: DiskCounters): number {
  const writtenBytes = after.writtenBytes - before.writtenBytes;
  const busyMs = after.busyMs - before.busyMs;
  if (busyMs < SAMPLE_MS || writtenBytes <= 0) return limitBytes;
  const speed = (writtenBytes * 1000) / busyMs;
  const backlogSeconds = Math.max(LEAST_BACKLOG_S, Math.min(speed / SPEED_PER_SECOND, MOST_BACKLOG_S));
  const wantedBytes = Math.max(LEAST_BYTES, Math.round(speed * backlogSeconds));
  const presentBytes = Math.min(limitBytes, MOST_BYTES);
  if (wantedBytes >= MOST_BYTES) return Infinity;
  if (wantedBytes > 1.25 * presentBytes) return wantedBytes;
  const isBulk = writtenBytes / Math.max(1, after.writes - before.writes) >= BULK_REQUEST_BYTES;
  // One slow second, as when another program has the disk, costs only half.
  if (isBulk && wantedBytes < 0.75 * presentBytes) return Math.max(wantedBytes, Math.round(presentBytes / 2));
  return limitBytes;
}
