/**
 * The disk that a build may take. Docker has no quota for it on most file systems, so the free space is watched, and
 * what others write meanwhile counts too. Pure.
 */
import type { StatsFs } from 'node:fs';
import { bytesText } from '../../base/bytes-text.js';

export type Room = Pick<StatsFs, 'bsize' | 'blocks' | 'bavail' | 'files' | 'ffree'>;

/** A build stops well before the default thresholds of eviction, which are 10 % or 2 GiB, and 5 % of the inodes. */
const RESERVE = { share: 0.2, bytes: 4 * 2 ** 30, inodes: 0.1 };

/** Why the build must stop, if it must. */
export function diskRefusal(before: Room, now: Room, limitBytes: number): string | undefined {
  const reserve = Math.min(RESERVE.share * now.blocks * now.bsize, RESERVE.bytes);
  if (now.bavail * now.bsize < reserve) return `the node's disk has less than ${bytesText(reserve)} free`;
  if (now.ffree < RESERVE.inodes * now.files) return "the node's disk is nearly out of inodes";
  return (before.bavail - now.bavail) * now.bsize > limitBytes
    ? `it took more than ${bytesText(limitBytes)} of disk`
    : undefined;
}
