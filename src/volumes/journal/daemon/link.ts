/** Sends a log to its receiver, dials again after an outage, and measures how much the connection can take. */
import { connect, type TLSSocket } from 'node:tls';
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Endpoint } from '../contracts.js';
import { positionOf } from '../log/frames.js';
import { ANSWER_BYTES, answerAt, identityOf, TLS_OPTIONS } from '../log/wire.js';

/** A shorter outage only delays fsyncs. */
export const STALL_MS = 5_000;
/** TCP doubles the pauses between its own retries. */
const REDIAL_MS = 1_000;
const RETRY_MS = 100;
const KEEP_ALIVE_MS = 10_000;
const MEASURE_MS = 250;
/** One file may have this much of the link's time under way, so that an upload delays no fsync for long. */
const WINDOW_MS = 100;
const [LEAST_WINDOW_BYTES, MOST_WINDOW_BYTES] = [32 * 1024, 4 * 2 ** 20];

export interface LinkEvents {
  onProgress(): void;
  /** The receiver will never take more of this log. */
  onRefused(why: string): void;
}

export class Link {
  /** Invariant: `durable <= received <= end`, and none of them falls. */
  durable = 0;
  received = 0;
  private end = 0;
  /** The end of the last frame that wants a flush. */
  private flushTo = 0;
  windowBytes = LEAST_WINDOW_BYTES;
  isStalled = false;
  private unreceived: Buffer[] = [];
  /** Set once the receiver has said where to resume. */
  private socket: TLSSocket | undefined;
  private dialled: TLSSocket | undefined;
  private progressMs = 0;
  /** When it was dialled, or has last said anything. */
  private heardMs = 0;
  private redialMs = REDIAL_MS;
  private measured = 0;
  private cancelWatch: Cancel | undefined;
  private isClosed = false;

  constructor(
    private readonly clock: Clock,
    private readonly to: Endpoint & { readonly source: string },
    private readonly events: LinkEvents,
  ) {}

  start(): void {
    this.watch();
    this.dial();
  }

  send(frame: Buffer, wantsFlush: boolean): void {
    if (this.isClosed) return;
    this.watch();
    this.end += frame.length;
    if (wantsFlush) this.flushTo = this.end;
    this.unreceived.push(frame);
    this.socket?.write(frame);
  }

  close(): void {
    this.isClosed = true;
    this.cancelWatch?.();
    this.dialled?.destroy();
    this.unreceived = [];
  }

  private get isSettled(): boolean {
    return this.socket !== undefined && this.received === this.end && this.durable >= this.flushTo;
  }

  /** No timer runs while nothing is under way. */
  private watch(): void {
    if (this.isSettled || !this.cancelWatch) this.progressMs = this.clock.monotonicMs();
    this.cancelWatch ??= this.clock.timer(MEASURE_MS, () => this.look());
  }

  private look(): void {
    const nowMs = this.clock.monotonicMs();
    const window = ((this.received - this.measured) * WINDOW_MS) / MEASURE_MS;
    this.windowBytes = Math.max(LEAST_WINDOW_BYTES, Math.min(MOST_WINDOW_BYTES, window));
    this.measured = this.received;
    this.cancelWatch = this.isSettled ? undefined : this.clock.timer(MEASURE_MS, () => this.look());
    if (this.isSettled) return;
    if (nowMs - Math.max(this.progressMs, this.heardMs) >= this.redialMs) {
      // A far receiver needs longer for its handshake.
      this.redialMs = Math.min(2 * this.redialMs, STALL_MS / 2);
      this.dialled?.destroy();
    }
    if (this.isStalled || nowMs - this.progressMs < STALL_MS) return;
    this.isStalled = true;
    this.events.onProgress();
  }

  private dial(): void {
    const { host, port, key, source } = this.to;
    const pskCallback = () => ({ psk: Buffer.from(key, 'hex'), identity: identityOf(key) });
    // The receiver has no certificate, so a server without the key fails the verification.
    const identity = { pskCallback, ca: [], checkServerIdentity: () => undefined };
    const route = { host, port, localAddress: source };
    const socket = connect({ ...TLS_OPTIONS, ...identity, ...route });
    [this.dialled, this.heardMs] = [socket, this.clock.monotonicMs()];
    socket.setNoDelay(true).setKeepAlive(true, KEEP_ALIVE_MS);
    let rest: Buffer = Buffer.of();
    socket.on('data', (data: Buffer) => {
      rest = rest.length > 0 ? Buffer.concat([rest, data]) : data;
      const whole = rest.length - (rest.length % ANSWER_BYTES);
      if (whole > 0) this.heard(socket, answerAt(rest, whole - ANSWER_BYTES));
      rest = rest.subarray(whole);
    });
    socket.on('error', ({ code = '' }: NodeJS.ErrnoException) => {
      const isUnknown = this.socket !== socket && (code === 'ECONNRESET' || code.startsWith('ERR_SSL_'));
      if (code === 'ECONNREFUSED' || isUnknown) this.events.onRefused('it no longer takes the log');
    });
    socket.on('close', () => {
      if (this.isClosed) return;
      this.watch();
      this.socket = undefined;
      this.clock.timer(RETRY_MS, () => this.isClosed || this.dial());
    });
  }

  private heard(socket: TLSSocket, { received, durable }: { received: number; durable: number }): void {
    if (this.isClosed) return;
    if (durable < this.durable || received < this.received || durable > received || received > this.end)
      return this.events.onRefused('it has lost a part of the log');
    const hasAdvanced = received > this.received || durable > this.durable;
    [this.received, this.durable, this.heardMs] = [received, durable, this.clock.monotonicMs()];
    if (this.isSettled) this.redialMs = REDIAL_MS;
    const kept = this.unreceived.findIndex((frame) => positionOf(frame) >= received);
    this.unreceived.splice(0, kept < 0 ? Infinity : kept);
    if (this.socket !== socket) for (const frame of this.unreceived) socket.write(frame);
    this.socket = socket;
    if (!hasAdvanced && !this.isSettled) return;
    [this.progressMs, this.isStalled] = [this.clock.monotonicMs(), false];
    this.events.onProgress();
  }
}
