/**
 * Deadlines for a transfer to or from an untrusted machine, which could otherwise hold a process and a snapshot here
 * for ever.
 */
import { Transform } from 'node:stream';
import type { Clock } from '../../../base/clock.js';

export const STALL_MS = 120_000;
/** Fewer bytes than these within {@link STALL_MS} are no progress. */
const PROGRESS_BYTES = 64 * 1024;
/** A full copy of a large volume takes its time. */
export const TRANSFER_MS = 6 * 3_600_000;

/** Passes bytes on, and fails when they stall or take too long. It must be read to its end or destroyed. */
export function paced(clock: Pick<Clock, 'timer'>, stallMs = STALL_MS, totalMs = TRANSFER_MS): Transform {
  const failAfter = (ms: number, text: string) => clock.timer(ms, () => stream.destroy(new Error(text)));
  const awaitProgress = () => failAfter(stallMs, 'the transfer has stalled');
  const cancelTotal = totalMs === Infinity ? undefined : failAfter(totalMs, 'the transfer takes too long');
  let cancelStall = awaitProgress();
  let bytes = 0;
  const stream: Transform = new Transform({
    transform(chunk: Buffer, _encoding, done) {
      bytes += chunk.length;
      if (bytes >= PROGRESS_BYTES) {
        bytes = 0;
        cancelStall();
        cancelStall = awaitProgress();
      }
      done(null, chunk);
    },
    destroy(error, done) {
      cancelStall();
      cancelTotal?.();
      done(error);
    },
  });
  return stream;
}
