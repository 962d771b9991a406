/**
 * Many byte streams over one connection, opened by either end, each with its own flow control.
 *
 * A frame is a type (1 byte), a stream id (4), a number (4) and, for DATA, that many bytes. The end that dialled uses odd ids.
 * Guarantees: a stream that is not read stalls no other, and memory is bounded whatever the other end sends. A frame that breaks
 * the protocol ends the connection; one of an unknown type is ignored.
 */
import { Duplex } from 'node:stream';

const [OPEN, DATA, CREDIT, END, RESET, PING] = [1, 2, 3, 4, 5, 6];
const HEADER_BYTES = 9;
const KIB = 1024;
const MAX_FRAME_BYTES = 64 * KIB;
/** A stream's window doubles while its reader keeps up, as long as the connection's budget lasts. */
const FIRST_WINDOW = 128 * KIB;
const MAX_WINDOW = 4 * KIB * KIB;
const WINDOW_BUDGET = 32 * KIB * KIB;
/** Per connection and direction. */
export const MAX_STREAMS = 1024;
/** More than all streams can have queued: the other end provokes replies and does not read them. */
const MAX_UNSENT_FRAMES = 16 * MAX_STREAMS;
const MAX_ID = 2 ** 32 - 1;

interface Wire {
  send(type: number, id: number, value: number, data?: Buffer, sent?: () => void): void;
  /** Takes that much from the budget for windows, if it is there. */
  reserve(bytes: number): boolean;
  release(id: number, reservedBytes: number): void;
}

class Channel extends Duplex {
  private credit = FIRST_WINDOW;
  private window = FIRST_WINDOW;
  private unacknowledged = 0;
  private onCredit: (() => void) | undefined;
  private remoteEnded = false;
  private localEnded = false;
  private wasReset = false;

  constructor(
    private readonly wire: Wire,
    private readonly id: number,
  ) {
    super();
    // It can fail before anybody listens.
    this.on('error', () => undefined);
  }

  /** False when the frame breaks the protocol. */
  receive(type: number, value: number, data: Buffer): boolean {
    if (type === DATA) {
      this.unacknowledged += value;
      if (this.remoteEnded || this.unacknowledged > this.window) return false;
      if (this.push(data)) this.acknowledge();
    } else if (type === CREDIT) {
      this.credit += value;
      const resume = this.onCredit;
      this.onCredit = undefined;
      resume?.();
    } else if (type === END && !this.remoteEnded) {
      this.remoteEnded = true;
      this.push(null);
    } else if (type === RESET) this.reset(new Error('the stream was reset by the other end'));
    return true;
  }

  reset(error: Error): void {
    this.wasReset = true;
    // After both ends have finished, what was received is complete and can still be read.
    if (!(this.remoteEnded && this.localEnded)) this.destroy(error);
  }

  override _read(): void {
    this.acknowledge();
  }

  override _write(chunk: Buffer, encoding: string, done: () => void): void {
    if (this.destroyed) return;
    if (chunk.length === 0) return done();
    const length = Math.min(chunk.length, this.credit, MAX_FRAME_BYTES);
    const next = () => this._write(chunk.subarray(length), encoding, done);
    this.credit -= length;
    // One frame at a time, so that streams take turns.
    if (length > 0) this.wire.send(DATA, this.id, length, chunk.subarray(0, length), next);
    else this.onCredit = next;
  }

  override _final(done: () => void): void {
    this.localEnded = true;
    this.wire.send(END, this.id, 0);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (!this.wasReset && !(this.remoteEnded && this.localEnded)) this.wire.send(RESET, this.id, 0);
    this.wire.release(this.id, this.window - FIRST_WINDOW);
    done(error);
  }

  private acknowledge(): void {
    if (this.unacknowledged < this.window / 2 || this.remoteEnded || this.destroyed) return;
    const growth = this.window < MAX_WINDOW && this.wire.reserve(this.window) ? this.window : 0;
    this.wire.send(CREDIT, this.id, this.unacknowledged + growth);
    this.window += growth;
    this.unacknowledged = 0;
  }
}

export interface MultiplexerEvents {
  onStream(stream: Duplex): void;
  /** Something arrived. */
  onHeard(): void;
  /** Called once. */
  onClose(): void;
}

export class Multiplexer {
  private readonly channels = new Map<number, Channel>();
  /** Open streams with even and with odd ids. */
  private readonly counts = [0, 0];
  private nextId: number;
  private budget = WINDOW_BUDGET;
  private unsentFrames = 0;
  private partial: Buffer = Buffer.alloc(0);
  private closed = false;
  private readonly wire: Wire = {
    send: (...frame) => this.send(...frame),
    reserve: (bytes) => {
      if (bytes > this.budget) return false;
      this.budget -= bytes;
      return true;
    },
    release: (id, reservedBytes) => {
      this.budget += reservedBytes;
      if (this.channels.delete(id)) this.counts[id % 2] = this.countLike(id) - 1;
    },
  };

  constructor(
    private readonly connection: Duplex,
    dialled: boolean,
    private readonly events: MultiplexerEvents,
  ) {
    this.nextId = dialled ? 1 : 2;
    connection.on('data', (chunk: Buffer) => this.receive(chunk));
    for (const event of ['error', 'end', 'close']) connection.on(event, () => this.close());
  }

  /** Undefined when the connection is closed or has too many streams. */
  open(): Duplex | undefined {
    const id = this.nextId;
    if (id > MAX_ID) this.close();
    if (this.closed || this.countLike(id) >= MAX_STREAMS) return undefined;
    this.nextId += 2;
    this.send(OPEN, id, 0);
    return this.add(id);
  }

  /** Gives the other end something to hear. */
  ping(): void {
    this.send(PING, 0, 0);
  }

  close(): void {
    if (this.closed) return;
    this.closed = true;
    this.connection.destroy();
    for (const channel of this.channels.values()) channel.reset(new Error('the connection of the link ended'));
    this.events.onClose();
  }

  private countLike(id: number): number {
    return this.counts[id % 2] ?? 0;
  }

  private add(id: number): Channel {
    const channel = new Channel(this.wire, id);
    this.channels.set(id, channel);
    this.counts[id % 2] = this.countLike(id) + 1;
    return channel;
  }

  private send(type: number, id: number, value: number, data?: Buffer, sent?: () => void): void {
    if (this.closed) return;
    if (++this.unsentFrames > MAX_UNSENT_FRAMES) return this.close();
    const frame = Buffer.allocUnsafe(HEADER_BYTES + (data?.length ?? 0));
    frame.writeUInt8(type, 0);
    frame.writeUInt32BE(id, 1);
    frame.writeUInt32BE(value, 5);
    data?.copy(frame, HEADER_BYTES);
    this.connection.write(frame, () => {
      this.unsentFrames--;
      sent?.();
    });
  }

  private receive(chunk: Buffer): void {
    this.events.onHeard();
    let rest = this.partial.length > 0 ? Buffer.concat([this.partial, chunk]) : chunk;
    while (rest.length >= HEADER_BYTES && !this.closed) {
      const [type, id, value] = [rest.readUInt8(0), rest.readUInt32BE(1), rest.readUInt32BE(5)];
      if (type === DATA && value > MAX_FRAME_BYTES) return this.close();
      const end = HEADER_BYTES + (type === DATA ? value : 0);
      if (rest.length < end) break;
      // A copy: a few unread bytes must not keep a whole chunk in memory.
      if (!this.dispatch(type, id, value, Buffer.from(rest.subarray(HEADER_BYTES, end)))) return this.close();
      rest = rest.subarray(end);
    }
    this.partial = rest;
  }

  private dispatch(type: number, id: number, value: number, data: Buffer): boolean {
    if (type !== OPEN) return this.channels.get(id)?.receive(type, value, data) ?? true;
    if (id % 2 === this.nextId % 2 || this.channels.has(id)) return false;
    if (this.countLike(id) >= MAX_STREAMS) this.send(RESET, id, 0);
    else this.events.onStream(this.add(id));
    return true;
  }
}
