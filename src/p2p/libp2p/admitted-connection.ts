/**
 * One admitted connection: a stream for each channel and direction, opened when it is first needed. A stream that
 * breaks takes its connection along, so there are no gaps in a channel while the connection lasts.
 */
import type { Connection, Stream } from '@libp2p/interface';
import { withTimeout } from '../../base/timeout.js';
import type { Clock } from '../../base/clock.js';
import { MEMBERSHIP_CHANNEL } from '../membership.js';
import type { PeerInfo, PeerPath } from '../transport.js';
import { announceHalfWindows } from './batched-sends.js';
import { FrameReader, FrameWriter } from './frames.js';
import { RecentMessages } from './recent-messages.js';

const CHANNEL_PROTOCOL = '/skein/channel/1';
/** The same, but a message that was sent lately is replaced by a reference to it; see `frames.ts`. */
const REPEATING_PROTOCOL = '/skein/channel/2';
export const CHANNEL_PROTOCOLS = [REPEATING_PROTOCOL, CHANNEL_PROTOCOL];
const MAX_CHANNEL_NAME_BYTES = 256;

export interface ConnectionOptions {
  readonly sendBufferBytes: number;
  readonly maxMessageBytes: number;
  readonly openTimeoutMs: number;
}

export class AdmittedConnection {
  private readonly writers = new Map<string, FrameWriter>();
  private queuedBytes = 0;
  readonly sinceMs: number;

  constructor(
    readonly peer: PeerInfo,
    readonly connection: Connection,
    readonly path: PeerPath,
    private readonly clock: Clock,
    private readonly options: ConnectionOptions,
    private readonly onBroken: (error: unknown) => void,
  ) {
    this.sinceMs = clock.monotonicMs();
  }

  /** Queues a message; false when the connection is closing or too much is queued for this peer already. */
  send(channel: string, message: Uint8Array): boolean {
    if (this.connection.status !== 'open' || message.length > this.options.maxMessageBytes) return false;
    // One message longer than the whole buffer passes when nothing else is queued.
    if (this.queuedBytes > 0 && this.queuedBytes + message.length > this.options.sendBufferBytes) return false;
    this.queuedBytes += message.length;
    this.writer(channel).push(message);
    return true;
  }

  private writer(channel: string): FrameWriter {
    const present = this.writers.get(channel);
    if (present) return present;
    const writer = new FrameWriter((bytes) => {
      this.queuedBytes -= bytes;
    });
    this.writers.set(channel, writer);
    this.open(channel, writer).catch(this.onBroken);
    return writer;
  }

  private async open(channel: string, writer: FrameWriter): Promise<void> {
    // Heartbeats carry the time, so they never repeat.
    const protocol = channel === MEMBERSHIP_CHANNEL ? CHANNEL_PROTOCOL : REPEATING_PROTOCOL;
    const stream = await withTimeout(this.clock, this.options.openTimeoutMs, (signal) =>
      this.connection.newStream(protocol, { signal, maxOutboundStreams: 256 }),
    );
    stream.addEventListener('close', () => {
      if (this.connection.status === 'open') this.onBroken(new Error(`the stream of channel ${channel} ended`));
    });
    writer.attach(stream, Buffer.from(channel), protocol === REPEATING_PROTOCOL);
  }
}

/** Reads a channel stream that the other side opened: its name first, then its messages. */
export function readChannel(
  stream: Stream,
  maxMessageBytes: number,
  onMessage: (channel: string, message: Uint8Array) => void,
): void {
  let channel: string | undefined;
  const onFrame = (message: Uint8Array) => {
    if (channel !== undefined) onMessage(channel, message);
    else if (message.length > MAX_CHANNEL_NAME_BYTES) throw new Error('the name of a channel is too long');
    else channel = Buffer.from(message).toString();
  };
  const recent = stream.protocol === REPEATING_PROTOCOL ? new RecentMessages() : undefined;
  readFrames(stream, maxMessageBytes, onFrame, announceHalfWindows(stream), recent);
}

/** Calls `onFrame` for every message of a stream; resets the stream when the framing is broken. */
export function readFrames(
  stream: Stream,
  maxBytes: number,
  onFrame: (message: Uint8Array) => void,
  onBytes?: (count: number) => void,
  recent?: RecentMessages,
): void {
  const reader = new FrameReader(maxBytes, onFrame, recent);
  stream.addEventListener('message', (event) => {
    try {
      onBytes?.(event.data.byteLength);
      reader.push(event.data instanceof Uint8Array ? event.data : event.data.subarray());
    } catch (error) {
      stream.abort(error instanceof Error ? error : new Error(String(error)));
    }
  });
}
