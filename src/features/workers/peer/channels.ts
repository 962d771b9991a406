/**
 * Messages and streams of the pod network between a worker and any other node, carried by the workers' feeds and the
 * peers' mesh.
 *
 * Any message may be lost. So may any write to a stream, but only as a whole: streams are for WireGuard's datagrams,
 * one to a write.
 */
import { Duplex } from 'node:stream';
import type { Envelope } from '../../../api/workers/protocol.js';
import type { Cancel } from '../../../base/clock.js';
import type { PathMesh } from '../../../node/network/paths/mesh.js';

const STREAM_PREFIX = 'stream/';
const [OPEN, DATA, CLOSE] = [0, 1, 2];
/** The kind of a stream's message, and the stream's number. */
const HEAD_BYTES = 2;

export type Channels = Pick<PathMesh, 'send' | 'onMessage' | 'openStream' | 'onStream'>;

export class WorkerChannels implements Channels {
  private readonly messageHandlers = new Map<string, (from: string, message: Uint8Array) => void>();
  private readonly streamHandlers = new Map<string, (from: string, stream: Duplex) => void>();
  /** One stream for each node and protocol; a new one replaces the old. */
  private readonly streams = new Map<string, { readonly number: number; readonly stream: Duplex }>();
  private opened = 0;

  /** `post` returns false when there is no way to send now. */
  constructor(
    private readonly selfId: string,
    private readonly post: (envelope: Envelope) => boolean,
  ) {}

  send(to: string, channel: string, message: Uint8Array): boolean {
    return this.post({ from: this.selfId, to, channel, data: Buffer.from(message).toString('base64') });
  }

  onMessage(channel: string, handler: (from: string, message: Uint8Array) => void): Cancel {
    this.messageHandlers.set(channel, handler);
    return () => void this.messageHandlers.delete(channel);
  }

  openStream(to: string, protocol: string): Promise<Duplex> {
    const number = ++this.opened % 256;
    if (!this.send(to, STREAM_PREFIX + protocol, Uint8Array.of(OPEN, number)))
      return Promise.reject(new Error('no peer is connected'));
    return Promise.resolve(this.attach(to, protocol, number));
  }

  onStream(protocol: string, handler: (from: string, stream: Duplex) => void): Cancel {
    this.streamHandlers.set(protocol, handler);
    return () => void this.streamHandlers.delete(protocol);
  }

  receive({ from, channel, data }: Envelope): void {
    const bytes = Buffer.from(data, 'base64');
    if (!channel.startsWith(STREAM_PREFIX)) return this.messageHandlers.get(channel)?.(from, bytes);
    const protocol = channel.slice(STREAM_PREFIX.length);
    const [kind, number] = bytes;
    const handler = this.streamHandlers.get(protocol);
    if (!handler || number === undefined) return;
    if (kind === OPEN) return handler(from, this.attach(from, protocol, number));
    const present = this.streams.get(`${from} ${protocol}`);
    if (present?.number !== number) return;
    const { stream } = present;
    if (kind === CLOSE) stream.destroy();
    else if (stream.readableLength < stream.readableHighWaterMark) stream.push(bytes.subarray(HEAD_BYTES));
  }

  private attach(other: string, protocol: string, number: number): Duplex {
    const key = `${other} ${protocol}`;
    const send = (kind: number, ...body: Buffer[]) =>
      this.send(other, STREAM_PREFIX + protocol, Buffer.concat([Buffer.of(kind, number), ...body]));
    const stream = new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        send(DATA, chunk);
        done();
      },
      destroy: (error, done) => {
        if (this.streams.get(key)?.stream === stream) {
          this.streams.delete(key);
          send(CLOSE);
        }
        done(error);
      },
    });
    const earlier = this.streams.get(key);
    this.streams.set(key, { number, stream });
    earlier?.stream.destroy();
    return stream;
  }
}
