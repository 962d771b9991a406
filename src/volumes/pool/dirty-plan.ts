/**
 * How much unwritten data a pool may have. Pure.
 *
 * Linux lets a fifth of the memory wait for the disk, which is minutes of work for an SD card. A commit or a snapshot
 * waits behind all of it. So the limit follows the measured speed of the disk.
 */
import type { Pod } from '../../api/types/core-v1.js';
import { amountsOf } from '../../api/quota/amounts.js';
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

/** With less unwritten data than this, a container's writes crawl. */
const LEAST_SHARE_BYTES = MIB;
/** No container raises the limit further, because writers without a memory limit get all of it. */
const MOST_FLOOR_BYTES = 64 * MIB;

/**
 * The lowest limit under which all these pods write well on cgroup v2. The kernel there gives a container the same
 * share of the pool's limit as it has of the machine's memory.
 */
export function dirtyFloor(pods: readonly Pod[], machineBytes: number): number {
  const limits = pods.flatMap(({ spec }) => {
    const claims = spec?.volumes?.filter((one) => one.persistentVolumeClaim ?? one.ephemeral).map(({ name }) => name);
    return [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])]
      .filter(({ volumeMounts }) => volumeMounts?.some(({ name, readOnly }) => !readOnly && claims?.includes(name)))
      .map(({ resources }) => amountsOf(resources?.limits ?? spec?.resources?.limits).get('memory')?.value || Infinity);
  });
  return Math.min(Math.round((LEAST_SHARE_BYTES * machineBytes) / Math.min(...limits)), MOST_FLOOR_BYTES);
}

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
