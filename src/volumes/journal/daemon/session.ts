/**
 * One log of a volume, from the moment that its daemon is attached to a receiver until it goes on alone.
 *
 * | state | changes | an fsync |
 * |---|---|---|
 * | attached | are not logged | waits for btrfs |
 * | logging, from the first cut on | are logged | waits for the copy's disk too |
 * | halted | wait, once it was logging | waits until the session has ended |
 *
 * Invariant: from the first cut on, no fsync succeeds unless the copy's disk has the log up to that fsync. Only the
 * agent ends a session, after the Lease has stopped naming it.
 */
import type { Cancel, Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import type { DaemonMethods, DaemonOptions, SessionStatus } from '../contracts.js';
import { COMMAND, FIELD } from '../log/commands.js';
import { makeFrame, seedOf } from '../log/frames.js';
import type { Inode } from './inodes.js';
import { Link } from './link.js';
import { LocalLog } from './local-log.js';
import type { Recorder } from './recorder.js';

const MIB = 2 ** 20;
/** Changes wait this long for others to share their frame. */
const FRAME_MS = 20;
/** `sync` and `syncfs` never reach a FUSE daemon, so every change is flushed after this long. */
const FLUSH_MS = 5_000;
const FLUSH_BYTES = 4 * MIB;
/** Changes wait while a disk is further behind. */
const MAX_UNFLUSHED_BYTES = 16 * MIB;
/** A replay of this much takes some seconds. */
export const LONG_LOG_BYTES = 256 * MIB;

export interface SessionDeps {
  readonly clock: Clock;
  readonly recorder: Recorder;
  readonly root: Inode;
  readonly options: DaemonOptions & { readonly rootFd: number };
  /** Waiting requests may be able to go on, and the status may have changed. */
  readonly onProgress: () => void;
}

export class Session {
  readonly local: LocalLog | undefined;
  private readonly link: Link;
  private readonly seed: number;
  /** The bytes of all frames, and how many of them are being flushed. */
  private end = 0;
  private flushTo = 0;
  private keepFrom = 0;
  /** Those that the copy may still need. */
  private cuts: { readonly number: string; readonly position: number }[] = [];
  private since: string | undefined;
  private arrived: string | undefined;
  private haltedBy: string | undefined;
  private cancelFrame: Cancel | undefined;
  private cancelFlush: Cancel | undefined;

  constructor(
    private readonly deps: SessionDeps,
    readonly terms: Parameters<DaemonMethods['attach']>[0],
  ) {
    const { clock, onProgress, options } = deps;
    const onError = (error: unknown) => this.halt(`the log on this machine has failed: ${errorText(error)}`);
    this.seed = seedOf(terms.log);
    this.link = new Link(clock, terms, { onProgress, onRefused: (why) => this.halt(why) });
    if (terms.variant === 'fast')
      this.local = new LocalLog({ ...options, log: terms.log }, { onDurable: onProgress, onError });
  }

  async start(): Promise<void> {
    await this.local?.open();
    this.link.start();
  }

  get isLogging(): boolean {
    return this.since !== undefined;
  }

  get status(): SessionStatus {
    const { log, node, members, variant } = this.terms;
    return {
      log,
      node,
      members,
      variant,
      // Until then the log could not show what it continues.
      since: this.flushed > 0 ? this.since : undefined,
      arrived: this.arrived,
      trouble: this.haltedBy ?? (this.link.isStalled ? 'it does not answer' : undefined),
      isHalted: this.haltedBy !== undefined,
      isLong: this.deps.recorder.isOn && this.deps.recorder.weight >= LONG_LOG_BYTES,
    };
  }

  /** Whether changes must wait, because too much is under way. */
  get isBehind(): boolean {
    const { end, link } = this;
    // They would be in no log, and a recovery or a takeover would lose them however old they were.
    if (this.haltedBy !== undefined) return this.isLogging;
    return end - link.received > 4 * link.windowBytes + MIB / 2 || end - this.flushed > MAX_UNFLUSHED_BYTES;
  }

  /** Must be called after each change. */
  changed(): void {
    const { clock, recorder } = this.deps;
    if (!recorder.isOn) return;
    if (recorder.isFull) this.send(false);
    else this.cancelFrame ??= clock.timer(FRAME_MS, () => this.send(false));
    this.cancelFlush ??= clock.timer(FLUSH_MS, () => this.send(true));
  }

  /** Returns a test of whether every disk has the changes so far. */
  flush(): () => boolean {
    this.send(true);
    const { end, haltedBy, isLogging } = this;
    return () => !isLogging || (haltedBy === undefined && this.flushed >= end);
  }

  /** Returns a test of whether a file that has just logged so many bytes may write more, or undefined if it may now. */
  throttle(node: Inode, bytes: number): (() => boolean) | undefined {
    const { link } = this;
    const { recorder } = this.deps;
    if (!recorder.isOn) return undefined;
    const last = node.inFlight.at(-1);
    // Writes that share a frame share an entry.
    if (last && last.end > this.end) node.inFlight.pop();
    node.inFlight.push({ bytes: bytes + (last && last.end > this.end ? last.bytes : 0), end: this.end + 1 });
    const hasRoom = () => {
      node.inFlight = node.inFlight.filter(({ end }) => end > link.received && end <= this.end + 1);
      return this.haltedBy !== undefined || node.inFlight.reduce((sum, one) => sum + one.bytes, 0) <= link.windowBytes;
    };
    if (hasRoom()) return undefined;
    this.send(false);
    return hasRoom;
  }

  /** No change may have been applied since the snapshot was taken. */
  cut(number: string, uuid: Buffer): void {
    const { recorder, root } = this.deps;
    if (this.haltedBy !== undefined) return;
    this.send(false);
    this.since ??= number;
    this.cuts.push({ number, position: this.end });
    Object.assign(recorder, { isOn: true, weight: 0 });
    recorder.record(COMMAND.cut, FIELD.uuid, uuid, FIELD.data, number);
    recorder.touch(root);
    this.send(true);
  }

  async noteArrival(number: string): Promise<void> {
    const index = this.cuts.findLastIndex((cut) => cut.number === number);
    const cut = this.cuts[index];
    if (!cut || this.flushed <= cut.position || this.haltedBy !== undefined) return;
    await this.local?.replaceFsync();
    [this.arrived, this.keepFrom, this.cuts] = [number, cut.position, this.cuts.slice(index)];
  }

  halt(why: string): void {
    this.haltedBy ??= why;
    this.deps.recorder.turnOff();
    this.link.close();
    this.cancelFrame?.();
    this.cancelFlush?.();
    this.deps.onProgress();
  }

  private get flushed(): number {
    return Math.min(this.link.durable, this.local?.writer.durable ?? Infinity);
  }

  private send(isFlushWanted: boolean): void {
    const { recorder } = this.deps;
    this.cancelFrame?.();
    this.cancelFrame = undefined;
    const wantsFlush = isFlushWanted || this.end - this.flushTo > FLUSH_BYTES;
    if (wantsFlush) {
      this.cancelFlush?.();
      this.cancelFlush = undefined;
    }
    if (!recorder.isOn || (recorder.isEmpty && (!wantsFlush || this.flushTo === this.end))) return;
    const { end: position, flushed, keepFrom } = this;
    const frame = makeFrame(this.seed, { position, flushed, keepFrom, wantsFlush }, recorder.take());
    this.end += frame.length;
    if (wantsFlush) this.flushTo = this.end;
    this.link.send(frame, wantsFlush);
    this.local?.writer.append(frame);
    if (wantsFlush) this.local?.writer.flush();
  }
}
