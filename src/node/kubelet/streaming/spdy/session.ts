/**
 * The server side of SPDY/3.1, as far as exec, attach and port-forward use it: the client opens streams, and each is
 * accepted.
 *
 * client-go neither sends nor obeys WINDOW_UPDATE, so flow control is TCP's: a write completes when the socket has
 * taken it, and the socket is not read while the readers of its streams are behind. A protocol error closes the
 * connection.
 */
import type { Duplex } from 'node:stream';
import {
  controlFrame,
  dataFrame,
  FrameDecoder,
  FrameType,
  SpdyError,
  streamIdOf,
  words,
  type Frame,
} from '../../../../platform/net/spdy/frames.js';
import { HeaderDecoder, HeaderEncoder } from '../../../../platform/net/spdy/headers.js';
import { SpdyStream } from './stream.js';

/** Open streams of one connection; further ones are refused. A forwarded connection takes two. */
export const MAX_STREAMS = 2_048;
/**
 * Bytes that wait for slow readers, or control frames that wait for the socket, before the socket is no longer read.
 */
const MAX_BACKLOG_BYTES = 1 << 20;
/**
 * What the headers of a connection's open streams may take together. kubectl's take a quarter of it at the limit of
 * streams.
 */
const MAX_HEADER_MEMORY = 2 << 20;
/** What a header counts for, besides its text. */
const HEADER_COST = 64;
/** Bytes of data in one frame. */
const FRAME_BYTES = 32 * 1024;
/** The accounted size of a queued control frame: its write request takes far more memory than its bytes. */
const CONTROL_FRAME_COST = 1024;
/** Stream id, associated stream id, priority and slot. */
const SYN_STREAM_FIELDS = 10;
const ResetStatus = { refused: 3, cancel: 5 } as const;

export interface SpdySession {
  /** True when everything written has been handed to the kernel, or the connection is closed. */
  readonly drained: boolean;
  /** Ends the connection after what is already written. */
  close(): void;
}

/** Serves streams on an upgraded connection until either side closes it; `onClose` is called once. */
export function serveSpdy(socket: Duplex, onStream: (stream: SpdyStream) => void, onClose: () => void): SpdySession {
  const session = new Session(socket, onStream, onClose);
  void session.serve();
  return session;
}

class Session implements SpdySession {
  private readonly streams = new Map<number, SpdyStream>();
  private readonly decoder = new HeaderDecoder();
  private readonly encoder = new HeaderEncoder();
  private lastStreamId = 0;
  private backlog = 0;
  private headerMemory = 0;
  private resume: (() => void) | undefined;
  private closed = false;

  constructor(
    private readonly socket: Duplex,
    private readonly onStream: (stream: SpdyStream) => void,
    private readonly onClose: () => void,
  ) {}

  get drained(): boolean {
    return this.closed || this.socket.writableLength === 0;
  }

  close(): void {
    this.socket.end();
  }

  async serve(): Promise<void> {
    const { socket } = this;
    socket.on('error', () => this.finish()).on('close', () => this.finish());
    const frames = new FrameDecoder();
    try {
      for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
        for (const frame of frames.decode(chunk as Buffer)) {
          while (this.backlog > MAX_BACKLOG_BYTES && !this.closed) {
            await new Promise<void>((resolve) => (this.resume = resolve));
          }
          if (this.closed) return;
          if (frame.kind === 'data') this.onData(frame);
          else await this.onControl(frame);
        }
      }
      socket.end();
    } catch {
      // SPDY has no way to report the reason; the client sees the connection close.
      socket.destroy();
    } finally {
      this.finish();
    }
  }

  private onData({ stream, payload, fin }: Frame & { kind: 'data' }): void {
    this.streams.get(stream)?.receive(payload, fin);
    if (payload.length === 0) return;
    // Window updates are sent for clients that do obey flow control; stream 0 stands for the connection.
    for (const id of [0, stream]) this.sendControl(FrameType.windowUpdate, words(id, payload.length));
  }

  private async onControl({ type, payload, fin }: Frame & { kind: 'control' }): Promise<void> {
    if (type === FrameType.synStream) return this.open(payload, fin);
    if (type === FrameType.ping) return this.sendControl(type, words(streamIdOf(payload)));
    if (type === FrameType.reset) {
      const id = streamIdOf(payload);
      const stream = this.streams.get(id);
      this.streams.delete(id);
      stream?.destroy();
    } else if (type === FrameType.headers) {
      // These headers are unused, but must be decoded because they are part of the one compressed stream.
      await this.decoder.decode(payload.subarray(4));
      this.streams.get(streamIdOf(payload))?.receive(Buffer.alloc(0), fin);
    }
  }

  private async open(payload: Buffer, fin: boolean): Promise<void> {
    const id = streamIdOf(payload);
    if (id % 2 === 0 || id <= this.lastStreamId) throw new SpdyError(`stream id ${id} is even or not the highest`);
    this.lastStreamId = id;
    const headers = await this.decoder.decode(payload.subarray(SYN_STREAM_FIELDS));
    if (this.closed) return;
    const memory = Object.entries(headers).reduce(
      (sum, [name, value = '']) => sum + HEADER_COST + name.length + value.length,
      0,
    );
    if (this.streams.size >= MAX_STREAMS || this.headerMemory + memory > MAX_HEADER_MEMORY) {
      return this.sendControl(FrameType.reset, words(id, ResetStatus.refused));
    }
    this.headerMemory += memory;
    const stream = new SpdyStream(headers, {
      send: (data, last, done) => this.sendData(id, data, last, done),
      onBacklog: (difference) => this.addBacklog(difference),
      isHeldUp: () => this.backlog > MAX_BACKLOG_BYTES,
      onClose: (finished) => {
        this.headerMemory -= memory;
        if (this.streams.delete(id) && !finished) this.sendControl(FrameType.reset, words(id, ResetStatus.cancel));
      },
    });
    this.streams.set(id, stream);
    const reply = this.encoder.encode({ ':status': '200 OK', ':version': 'HTTP/1.1' });
    this.sendControl(FrameType.synReply, Buffer.concat([words(id), reply]));
    this.onStream(stream);
    stream.receive(Buffer.alloc(0), fin);
  }

  private sendData(id: number, data: Buffer, fin: boolean, done: () => void): void {
    let rest = data;
    for (; rest.length > FRAME_BYTES; rest = rest.subarray(FRAME_BYTES)) {
      this.write(dataFrame(id, rest.subarray(0, FRAME_BYTES)), () => undefined);
    }
    this.write(dataFrame(id, rest, fin), done);
  }

  private sendControl(type: number, payload: Buffer): void {
    this.addBacklog(CONTROL_FRAME_COST);
    this.write(controlFrame(type, payload), () => this.addBacklog(-CONTROL_FRAME_COST));
  }

  private write(frame: Buffer, done: () => void): void {
    if (this.closed || !this.socket.writable) done();
    else this.socket.write(frame, () => done());
  }

  private addBacklog(difference: number): void {
    this.backlog += difference;
    if (this.backlog <= MAX_BACKLOG_BYTES) this.resume?.();
  }

  private finish(): void {
    if (this.closed) return;
    this.closed = true;
    this.resume?.();
    this.decoder.close();
    for (const stream of this.streams.values()) stream.destroy();
    this.onClose();
  }
}
