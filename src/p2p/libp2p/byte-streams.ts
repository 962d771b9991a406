/** Byte streams between admitted peers, as Node.js streams. The first frame of a stream names its protocol. */
import { Duplex } from 'node:stream';
import { callbackify } from 'node:util';
import type { Connection, Stream } from '@libp2p/interface';
import type { PeerId } from '../transport.js';

export const STREAM_PROTOCOL = '/skein/stream/1';
/** The limit on streams per connection and direction. */
export const MAX_STREAMS = 256;
/** A stream that has queued more than this takes no further write. */
const MAX_QUEUED_BYTES = 256 * 1024;

export type StreamHandler = (from: PeerId, stream: Duplex) => void;

export class ByteStreams {
  private readonly handlers = new Map<string, StreamHandler>();

  on(protocol: string, handler: StreamHandler): () => void {
    if (this.handlers.has(protocol)) throw new Error(`protocol ${protocol} already has a handler`);
    this.handlers.set(protocol, handler);
    return () => {
      if (this.handlers.get(protocol) === handler) this.handlers.delete(protocol);
    };
  }

  async open(connection: Connection, protocol: string): Promise<Duplex> {
    const name = Buffer.from(protocol);
    if (name.length === 0 || name.length > 255) throw new Error('the name of a protocol must have 1 to 255 bytes');
    const stream = await connection.newStream(STREAM_PROTOCOL, { maxOutboundStreams: MAX_STREAMS });
    const duplex = duplexOf(stream);
    duplex.write(Buffer.concat([Uint8Array.of(name.length), name]));
    return duplex;
  }

  accept(from: PeerId, stream: Stream): void {
    const duplex = duplexOf(stream);
    let length: number | undefined;
    const readName = () => {
      length ??= (duplex.read(1) as Buffer | null)?.[0];
      if (length === 0) duplex.destroy();
      const name = length ? (duplex.read(length) as Buffer | null) : null;
      if (!name) return;
      duplex.off('readable', readName);
      const handler = this.handlers.get(name.toString());
      // Node.js leaves paused mode in the tick after the last `readable` listener was removed.
      if (handler) process.nextTick(() => handler(from, duplex));
      else duplex.destroy();
    };
    duplex.on('readable', readName);
  }
}

/** Errors destroy the stream but never end the process: they can come before anybody listens. */
export function duplexOf(stream: Stream): Duplex {
  let onDrain: (() => void) | undefined;
  const duplex = new Duplex({
    read() {
      if (stream.readStatus === 'paused') stream.resume();
    },
    write(chunk: Buffer, _encoding, done) {
      try {
        if (stream.send(chunk)) done();
        else onDrain = done;
      } catch (error) {
        done(error as Error);
      }
    },
    final(done) {
      callbackify(() => stream.close())(done);
    },
    destroy(error, done) {
      stream.abort(error ?? new Error('the stream was closed'));
      done(error);
    },
  });
  duplex.on('error', () => undefined);
  stream.addEventListener('message', ({ data }) => {
    if (!duplex.push(data.subarray()) && stream.readStatus === 'readable') stream.pause();
  });
  const takeNextWrite = () => {
    if (stream.writeBufferLength > MAX_QUEUED_BYTES) return;
    const done = onDrain;
    onDrain = undefined;
    done?.();
  };
  // The event also fires when only the connection has drained. The stream sends what it can in a microtask.
  stream.addEventListener('drain', () =>
    stream.writeBufferLength > MAX_QUEUED_BYTES ? queueMicrotask(takeNextWrite) : takeNextWrite(),
  );
  let finished = false;
  stream.addEventListener('remoteCloseWrite', () => {
    finished = true;
  });
  stream.addEventListener('end', () => {
    if (finished) duplex.push(null);
  });
  stream.addEventListener('close', ({ error }) => {
    if (error || !finished || !duplex.writableEnded) duplex.destroy(error ?? new Error('the connection ended'));
  });
  return duplex;
}
