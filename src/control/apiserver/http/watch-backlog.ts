/**
 * The beginning of a watch that is too long to be sent at once. Its frames are encoded as the reader takes them, so the
 * initial state of a large collection costs no more memory than a list of it.
 */
import type { Clock } from '../../../base/clock.js';
import { pauses } from './pauses.js';
import { bodyOf, isGone, keepsPieces } from './exchange.js';
import type { ApiResponse } from './messages.js';

const PIECE_BYTES = 256 * 1024;

interface Waiting {
  readonly encode: () => Buffer;
  readonly bytes: number;
}

export class WatchBacklog {
  private added: Waiting[] = [];
  /** The next frame is the last. */
  private taken: Waiting[] = [];
  private bytes = 0;

  constructor(
    private readonly response: ApiResponse,
    private readonly limitBytes: number,
    private readonly clock: Clock,
  ) {}

  /** `bytes` is the memory that the wait costs. Past the limit the reader is cut off. */
  add(encode: () => Buffer, bytes: number): void {
    this.added.push({ encode, bytes });
    this.bytes += bytes;
    if (this.bytes > this.limitBytes) this.response.destroy(new Error('the watcher has fallen behind'));
  }

  /** Calls back once nothing waits, unless the response is broken off before. */
  send(onEmpty: () => void): void {
    const { response } = this;
    const body = bodyOf(response);
    const pause = pauses(this.clock);
    const written = () => {
      const paused = pause();
      if (paused) void paused.then(step);
      else step();
    };
    const step = () => {
      if (isGone(response)) return;
      try {
        const piece = this.nextPiece();
        if (piece.length === 0) onEmpty();
        else body.write(piece, written);
      } catch (error) {
        response.destroy(error as Error);
      }
    };
    step();
  }

  private nextPiece(): Buffer {
    if (this.taken.length === 0) [this.taken, this.added] = [this.added.reverse(), []];
    const frames: Buffer[] = [];
    for (let room = keepsPieces(this.response) ? 1 : PIECE_BYTES; room > 0;) {
      const next = this.taken.pop();
      if (!next) break;
      const frame = next.encode();
      frames.push(frame);
      room -= frame.length;
      this.bytes -= next.bytes;
    }
    return Buffer.concat(frames);
  }
}
