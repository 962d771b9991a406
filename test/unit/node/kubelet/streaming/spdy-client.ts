/** A SPDY client that behaves as client-go's: no pseudo-headers, and no windows. */
import { Duplex } from 'node:stream';
import {
  controlFrame,
  dataFrame,
  FrameDecoder,
  FrameType,
  streamIdOf,
  words,
} from '../../../../../src/platform/net/spdy/frames.js';
import { HeaderEncoder } from '../../../../../src/platform/net/spdy/headers.js';

export const synStream = (id: number, block: Buffer) =>
  controlFrame(FrameType.synStream, Buffer.concat([words(id, 0), Buffer.alloc(2), block]));

export class SpdyClient {
  /** Control frames that have arrived. */
  readonly received: { type: number; id: number }[] = [];
  private readonly streams = new Map<number, Duplex>();
  private readonly encoder = new HeaderEncoder();

  constructor(private readonly socket: Duplex) {
    const decoder = new FrameDecoder();
    socket.on('data', (chunk: Buffer) => {
      for (const frame of decoder.decode(chunk)) {
        if (frame.kind === 'control') {
          this.received.push({ type: frame.type, id: streamIdOf(frame.payload) });
          continue;
        }
        const stream = this.streams.get(frame.stream)!;
        if (frame.payload.length > 0 && !stream.push(frame.payload)) socket.pause();
        if (frame.fin) stream.push(null);
      }
    });
  }

  open(headers: Record<string, string>): Duplex {
    const { socket } = this;
    const id = this.streams.size * 2 + 1;
    const stream = new Duplex({
      read: () => socket.resume(),
      write: (data: Buffer, _encoding, done) => socket.write(dataFrame(id, data), done),
      final: (done) => socket.write(dataFrame(id, Buffer.alloc(0), true), done),
    });
    this.streams.set(id, stream);
    socket.write(synStream(id, this.encoder.encode(headers)));
    return stream;
  }
}
