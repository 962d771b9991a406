/**
 * The least pace of a transfer to or from an untrusted machine, which could otherwise hold a process and a snapshot
 * here for ever. A transfer of any size that keeps this pace goes on.
 */
import type { Transform } from 'node:stream';
import type { Clock } from '../../base/clock.js';
import { slowestPace, watchedStream } from '../../base/progress.js';

export const SLOWEST = slowestPace(6 * 3_600_000);

/** Passes bytes on, and fails when they stall or trickle. It must be read to its end or destroyed. */
export const paced = (clock: Pick<Clock, 'timer'>): Transform => watchedStream(clock, {}, SLOWEST);
