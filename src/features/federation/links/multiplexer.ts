/**
 * Many byte streams over one connection, opened by either end, each with its own flow control.
 *
 * A frame is a type (1 byte), a stream id (4), a number (4) and, for DATA, that many bytes. The end that dialled uses
 * odd ids. Guarantees: a stream that is not read stalls no other, and all that is buffered counts against the link's
 * memory. A frame that breaks the protocol ends the connection; one of an unknown type is ignored.
 */
import { Duplex } from 'node:stream';
import type { Holding, LinkMemory } from './memory.js';

const [OPEN, DATA, CREDIT, END, RESET, PING, UNLINKED] = [1, 2, 3, 4, 5, 6, 7];
const HEADER_BYTES = 9;
const KIB = 1024;
const MAX_FRAME_BYTES = 64 * KIB;
/** A stream's window doubles while its reader keeps up, as long as the link's budget lasts. */
const FIRST_WINDOW = 128 * KIB;
const MAX_WINDOW = 4 * KIB * KIB;
/** Beyond this, streams wait with their data. */
const MAX_UNSENT_BYTES = 512 * KIB;
/** What a stream and a buffered frame take besides their data. */
const STREAM_COST = 4 * KIB;
const FRAME_COST = 256;
/** The limit on streams per connection and direction. */
export const MAX_STREAMS = 1024;
/** More than all streams can have queued: the other end provokes replies and does not read them. */
const MAX_UNSENT_FRAMES = 16 * MAX_STREAMS;
const MAX_ID = 2 ** 32 - 1;
const NO_DATA = Buffer.alloc(0);

interface Wire {
  send(type: number, id: number, value: number, data?: Buffer, sent?: () => void): void;
  /** Calls `write` when the connection has room, unless the stream is released first. */
  whenWritable(id: number, write: () => void): void;
  release(id: number): void;
}

class Channel extends Duplex {
  private credit = FIRST_WINDOW;
  private window = FIRST_WINDOW;
  private unacknowledged = 0;
  private onCredit: (() => void) | undefined;
  private remoteEnded = false;
  private localEnded = false;
  private wasReset = false;
  private readonly holding: Holding;
  private receivedBytes = 0;
  /** Where each frame ends among the received bytes. Those before `firstUnread` have been read. */
  private frameEnds: number[] = [];
  private firstUnread = 0;

  constructor(
    private readonly wire: Wire,
    private readonly memory: LinkMemory,
    private readonly id: number,
  ) {
    super();
    this.holding = memory.hold(() => this.destroy(new Error('the link buffers too much data')));
    // The stream can fail before it has a listener.
    this.on('error', () => undefined);
  }

  /** False when the frame breaks the protocol. */
  receive(type: number, value: number, data: Buffer): boolean {
    if (type === DATA) {
      this.unacknowledged += value;
      if (this.remoteEnded || this.unacknowledged > this.window) return false;
      if (value === 0) return true;
      this.frameEnds.push((this.receivedBytes += value));
      if (this.push(data)) this.acknowledge();
      this.account();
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

  /** Reports what is buffered in both directions. */
  account(): void {
    const readBytes = this.receivedBytes - this.readableLength;
    while ((this.frameEnds[this.firstUnread] ?? Infinity) <= readBytes) this.firstUnread++;
    if (this.firstUnread * 2 > this.frameEnds.length) {
      this.frameEnds = this.frameEnds.slice(this.firstUnread);
      this.firstUnread = 0;
    }
    const frames = this.frameEnds.length - this.firstUnread;
    this.holding.set(STREAM_COST + frames * FRAME_COST + this.readableLength + this.writableLength);
  }

  override read(size?: number): unknown {
    const data: unknown = super.read(size);
    this.account();
    return data;
  }

  /** A chunk that queues behind another does not reach `_write` yet. */
  override write(chunk: unknown, ...rest: unknown[]): boolean {
    const hasRoom = super.write(chunk, ...(rest as []));
    this.account();
    return hasRoom;
  }

  override _read(): void {
    this.acknowledge();
  }

  override _write(chunk: Buffer, encoding: string, done: () => void): void {
    if (chunk.length === 0) {
      done();
      return this.account();
    }
    this.account();
    if (this.destroyed) return;
    this.wire.whenWritable(this.id, () => {
      const length = Math.min(chunk.length, this.credit, MAX_FRAME_BYTES);
      const next = () => this._write(chunk.subarray(length), encoding, done);
      this.credit -= length;
      // One frame is sent at a time, so that streams take turns.
      if (length > 0) this.wire.send(DATA, this.id, length, chunk.subarray(0, length), next);
      else this.onCredit = next;
    });
  }

  override _final(done: () => void): void {
    this.localEnded = true;
    this.wire.send(END, this.id, 0);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (!this.wasReset && !(this.remoteEnded && this.localEnded)) this.wire.send(RESET, this.id, 0);
    this.wire.release(this.id);
    this.holding.release();
    this.memory.releaseWindow(this.window - FIRST_WINDOW);
    done(error);
    // Unread data no longer counts, so a handler that is still at work must not keep it. After `close`, reading emits
    // nothing.
    process.nextTick(() => {
      while (this.readableLength > 0 && this.read() !== null);
    });
  }

  private acknowledge(): void {
    if (this.unacknowledged < this.window / 2 || this.remoteEnded || this.destroyed) return;
    const growth = this.window < MAX_WINDOW && this.memory.growWindow(this.window) ? this.window : 0;
    const credit = this.unacknowledged + growth;
    this.window += growth;
    this.unacknowledged = 0;
    this.wire.send(CREDIT, this.id, credit);
  }
}

export interface MultiplexerEvents {
  onStream(stream: Duplex): void;
  /** Something arrived. */
  onHeard(): void;
  /** The other cluster has removed the link. `onClose` follows. */
  onUnlinked(): void;
  /** Called once. */
  onClose(): void;
}

export class Multiplexer {
  private readonly channels = new Map<number, Channel>();
  /** Open streams with even and with odd ids. */
  private readonly counts = [0, 0];
  private nextId: number;
  private unsentFrames = 0;
  private unsentBytes = 0;
  /** Streams that wait for room, in their order. */
  private readonly waiting = new Map<number, () => void>();
  private readonly holding: Holding;
  private partial: Buffer = Buffer.alloc(0);
  private closed = false;
  private readonly wire: Wire = {
    send: (...frame) => this.send(...frame),
    whenWritable: (id, write) => {
      if (this.unsentBytes < MAX_UNSENT_BYTES && this.waiting.size === 0) write();
      else this.waiting.set(id, write);
    },
    release: (id) => {
      this.waiting.delete(id);
      if (this.channels.delete(id)) this.counts[id % 2] = this.countLike(id) - 1;
    },
  };

  constructor(
    private readonly connection: Duplex,
    dialled: boolean,
    private readonly memory: LinkMemory,
    private readonly events: MultiplexerEvents,
  ) {
    this.holding = memory.hold(() => this.close());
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
    return this.closed ? undefined : this.add(id);
  }

  /** Gives the other end something to hear. */
  ping(): void {
    this.send(PING, 0, 0);
  }

  close(): void {
    this.connection.destroy();
    this.endStreams();
  }

  /**
   * Ends all streams, and notifies the other end that the link was removed. The connection stays open until that end or
   * `close` closes it.
   */
  unlink(): void {
    this.send(UNLINKED, 0, 0);
    this.endStreams();
  }

  private endStreams(): void {
    if (this.closed) return;
    this.closed = true;
    this.holding.release();
    for (const channel of this.channels.values()) channel.reset(new Error('the connection of the link ended'));
    this.events.onClose();
  }

  private countLike(id: number): number {
    return this.counts[id % 2] ?? 0;
  }

  private add(id: number): Channel {
    const channel = new Channel(this.wire, this.memory, id);
    this.channels.set(id, channel);
    this.counts[id % 2] = this.countLike(id) + 1;
    channel.account();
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
    const cost = FRAME_COST + frame.length;
    this.unsentBytes += cost;
    this.connection.write(frame, () => {
      this.unsentFrames--;
      this.holding.set((this.unsentBytes -= cost));
      this.wakeWaiting();
      sent?.();
    });
    this.holding.set(this.unsentBytes);
  }

  private wakeWaiting(): void {
    for (const [id, write] of this.waiting) {
      if (this.unsentBytes >= MAX_UNSENT_BYTES) return;
      this.waiting.delete(id);
      write();
    }
  }

  private receive(chunk: Buffer): void {
    if (this.closed) return;
    this.events.onHeard();
    let rest = this.partial.length > 0 ? Buffer.concat([this.partial, chunk]) : chunk;
    while (rest.length >= HEADER_BYTES && !this.closed) {
      const [type, id, value] = [rest.readUInt8(0), rest.readUInt32BE(1), rest.readUInt32BE(5)];
      if (type === DATA && value > MAX_FRAME_BYTES) return this.close();
      const end = HEADER_BYTES + (type === DATA ? value : 0);
      if (rest.length < end) break;
      // A copy outside Node.js's pool: a few unread bytes must not keep a whole chunk or slab in memory.
      const data = end === HEADER_BYTES ? NO_DATA : Buffer.allocUnsafeSlow(value);
      rest.copy(data, 0, HEADER_BYTES, end);
      if (!this.dispatch(type, id, value, data)) return this.close();
      rest = rest.subarray(end);
    }
    this.partial = rest;
  }

  /** False when the connection is to be closed. */
  private dispatch(type: number, id: number, value: number, data: Buffer): boolean {
    if (type === UNLINKED) {
      this.events.onUnlinked();
      return false;
    }
    if (type !== OPEN) return this.channels.get(id)?.receive(type, value, data) ?? true;
    if (id % 2 === this.nextId % 2 || this.channels.has(id)) return false;
    if (this.countLike(id) >= MAX_STREAMS) this.send(RESET, id, 0);
    else this.events.onStream(this.add(id));
    return true;
  }
}
