/** One stream of a SPDY session. Writing sends to the client; `input` is what the client sends. */
import { Readable, Writable } from 'node:stream';
import { ownBytes } from '../own-bytes.js';
import type { Headers } from '../../../../platform/net/spdy/headers.js';

/** What a stream needs from its session. */
export interface StreamSession {
  /** Calls back when the socket has taken the bytes, or is closed. */
  send(data: Buffer, fin: boolean, done: () => void): void;
  /** The number of bytes that wait for this stream's reader, beyond its own buffer, has changed. */
  onBacklog(difference: number): void;
  /** Whether the socket is not being read, because readers are behind. */
  isHeldUp(): boolean;
  /** `finished`: both sides ended it in good order. */
  onClose(finished: boolean): void;
}

const INPUT_BUFFER_BYTES = 16 * 1024;

/** Emits `close` when both directions have ended, or when either side resets it. */
export class SpdyStream extends Writable {
  readonly input: Readable;
  private backlog = 0;
  private inputEnded = false;

  constructor(
    readonly headers: Headers,
    private readonly link: StreamSession,
  ) {
    super({ autoDestroy: false });
    const release = () => {
      link.onBacklog(-this.backlog);
      this.backlog = 0;
    };
    this.input = new Readable({ highWaterMark: INPUT_BUFFER_BYTES, read: release }).on('close', release);
    // Writing to a stream that the client has reset is no fault of the writer.
    this.on('error', () => undefined).on('finish', () => this.closeIfFinished());
  }

  get isHeldUp(): boolean {
    return this.link.isHeldUp();
  }

  /** The session calls this with data from the client. */
  receive(data: Buffer, fin: boolean): void {
    if (this.inputEnded) return;
    if (data.length > 0 && !this.input.destroyed && !this.input.push(ownBytes(data))) {
      this.backlog += data.length;
      this.link.onBacklog(data.length);
    }
    if (!fin) return;
    this.endInput();
    this.closeIfFinished();
  }

  override _write(data: Buffer, _encoding: string, done: () => void): void {
    this.link.send(data, false, done);
  }

  override _final(done: () => void): void {
    this.link.send(Buffer.alloc(0), true, done);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.link.onClose(this.inputEnded && this.writableFinished);
    this.endInput();
    // What is unread stays readable, but a stream that was cut off must not hold up the others.
    if (!this.writableEnded) {
      this.link.onBacklog(-this.backlog);
      this.backlog = 0;
    }
    done(error);
  }

  private endInput(): void {
    if (!this.inputEnded) this.input.push(null);
    this.inputEnded = true;
  }

  private closeIfFinished(): void {
    if (this.inputEnded && this.writableFinished) this.destroy();
  }
}
