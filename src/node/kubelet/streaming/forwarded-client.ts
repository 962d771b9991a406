/**
 * The client's end of one forwarded connection, as a stream that a relay can join to the pod's.
 *
 * Clients of port-forward know no half-close from the pod: they take it for the end, and stop sending. A half-close
 * cannot be told from a close either. So while an upload may be under way, the pod's end is held back until the client
 * has ended too, or has been silent for a while. If the client has been told first, its own end may be that of an
 * upload that was cut short, so the pod gets a reset in place of it.
 */
import { Duplex, type Readable, type Writable } from 'node:stream';
import type { Cancel, Clock } from '../../../base/clock.js';
import { LINGER_MS, relayStreams, resetConnection } from '../../../platform/net/relay.js';

/** An upload is over after this long without a byte, in milliseconds. */
export const SILENCE_MS = 2_000;
/** A pod that closes after it has answered fewer bytes than this has served a request, and nobody has to wait. */
const REQUEST_BYTES = 64 * 1024;

export interface ClientStreams {
  readonly input: Readable;
  /** It is ended in any case: the protocol has no reset that spares the client's other connections. */
  readonly output: Writable;
  /** Whether the connection is not being read because of another stream, so that silence means nothing. */
  readonly isHeldUp: () => boolean;
}

export class ForwardedClient extends Duplex {
  private receivedBytes = 0;
  private isAnswered = false;
  private isPodGone = false;
  /** The client has been told of the pod's end before its own. */
  private isToldFirst = false;
  private pod: Duplex | undefined;
  /** Set while the pod's end is held back. */
  private held: { readonly release: () => void; readonly stopWaiting: Cancel } | undefined;
  private readonly hasLeft = Promise.withResolvers<void>();

  constructor(
    private readonly streams: ClientStreams,
    private readonly clock: Clock,
  ) {
    super();
    const { input } = streams;
    input.on('end', () => {
      if (this.isToldFirst) return this.breakOff();
      this.push(null);
      this.held?.release();
    });
    input.on('data', (data: Buffer) => {
      this.receivedBytes += data.length;
      if (!this.push(data)) input.pause();
    });
  }

  /** Resolves when both ends are closed. */
  async relayTo(pod: Duplex): Promise<void> {
    this.pod = pod;
    pod.once('close', () => {
      this.isPodGone = true;
      this.held?.release();
    });
    const relayed = relayStreams(this, pod);
    await Promise.race([relayed, this.hasLeft.promise]);
    const cancel = this.clock.timer(LINGER_MS, () => [this, pod].forEach(resetConnection));
    await relayed;
    cancel();
  }

  /** The client is gone. The pod has a limited time to read what is left. */
  leave(): void {
    this.hasLeft.resolve();
  }

  override _read(): void {
    this.streams.input.resume();
  }

  override _write(data: Buffer, _encoding: string, done: () => void): void {
    this.isAnswered ||= this.receivedBytes > 0;
    const { output } = this.streams;
    if (output.write(data)) done();
    else output.once('drain', done);
  }

  override _final(done: () => void): void {
    const { input, output, isHeldUp } = this.streams;
    const release = () => {
      this.stopHolding();
      this.isToldFirst = !input.readableEnded;
      output.end();
      done();
    };
    const wasRequest = this.isAnswered && this.receivedBytes < REQUEST_BYTES;
    if (input.readableEnded || this.isPodGone || wasRequest) return release();
    let seenBytes = this.receivedBytes;
    const stopWaiting = this.clock.interval(SILENCE_MS, () => {
      if (seenBytes === this.receivedBytes && !input.isPaused() && !isHeldUp()) release();
      seenBytes = this.receivedBytes;
    });
    this.held = { release, stopWaiting };
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.stopHolding();
    // Unread input would block all streams of the connection.
    this.streams.input.destroy();
    this.streams.output.end();
    done(error);
  }

  /** Hands the pod what is left. The relay resets its connection when this stream closes without having ended. */
  private breakOff(): void {
    const { pod } = this;
    this.leave();
    if (!pod?.writable) return void this.destroy();
    this.unpipe(pod);
    pod.write((this.read() as Buffer | null) ?? Buffer.alloc(0), () => this.destroy());
  }

  private stopHolding(): void {
    this.held?.stopWaiting();
    this.held = undefined;
  }
}
