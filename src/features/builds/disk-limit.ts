/** The disk that a build must leave to its node. Its own limit is the size of its cache. */
import type { StatsFs } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { bytesText } from '../../base/bytes-text.js';
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { WATCH_MS, type Job } from './job.js';

export type Room = Pick<StatsFs, 'bsize' | 'blocks' | 'bavail' | 'files' | 'ffree'>;

/** A build stops well before the default thresholds of eviction, which are 10 % or 2 GiB, and 5 % of the inodes. */
const RESERVE = { share: 0.2, bytes: 4 * 2 ** 30, inodes: 0.1 };

export const reserveOf = ({ blocks, bsize }: Room): number => Math.min(RESERVE.share * blocks * bsize, RESERVE.bytes);

export const tookTooMuch = (limitBytes: number): string => `it took more than ${bytesText(limitBytes)} of disk`;

/** Why the build must stop, if it must. Pure. */
export function diskRefusal(now: Room): string | undefined {
  if (now.bavail * now.bsize < reserveOf(now)) return `the node's disk has less than ${bytesText(reserveOf(now))} free`;
  return now.ffree < RESERVE.inodes * now.files ? "the node's disk is nearly out of inodes" : undefined;
}

/** Stops the job when the disk with `path` runs short although `makeRoom` has run. */
export function watchDisk(clock: Clock, { signal, stop }: Job, path: string, makeRoom: () => Promise<unknown>): void {
  async function watch(): Promise<string> {
    for (; ; await clock.sleep(WATCH_MS, signal)) {
      await makeRoom();
      const refusal = diskRefusal(await statfs(path));
      if (refusal) return refusal;
    }
  }
  watch().then(stop, (error: unknown) => stop(errorText(error)));
}
