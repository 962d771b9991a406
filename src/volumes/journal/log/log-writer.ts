/**
 * Appends the frames of one log to the segments in a directory. A segment begins with a frame, which says where it
 * belongs. Segments are filled with zeros ahead and used again, so that a flush usually changes no metadata.
 *
 * A log is written by one process and never opened again. After an error it takes nothing more.
 */
import { closeSync, fdatasync, openSync, rmSync, writeSync } from 'node:fs';
import { open, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { syncDirectory } from '../../../base/directories.js';
import { keepFromOf } from './frames.js';

export const SEGMENT_BYTES = 4 * 2 ** 20;
/** Rounds shorten a log long before, unless they cannot keep up. */
export const MAX_LOG_BYTES = 2 * 2 ** 30;
/** A log leaves this much of its disk free. */
const SPARED_BYTES = 256 * 2 ** 20;
/** Further segments that are no longer needed are deleted. */
const MAX_FREE_SEGMENTS = 64;

interface Segment {
  readonly path: string;
  readonly fd: number;
  /** Positions in the log. */
  start: number;
  end: number;
}

const flushFile = promisify(fdatasync);

export class LogWriter {
  /** Invariant: `durable <= end`, and the disk has every frame from the last `keepFrom` up to `durable`. */
  durable = 0;
  end = 0;
  private wanted = 0;
  private readonly used: Segment[] = [];
  private readonly free: Segment[] = [];
  private readonly dirty = new Set<Segment>();
  private made = 0;
  private hasNewFile = false;
  private flushing: Promise<void> | undefined;
  private preparing: Promise<void> | undefined;
  private isClosed = false;

  constructor(
    private readonly directory: string,
    private readonly events: { onDurable(): void; onError(error: unknown): void },
  ) {}

  /** Resolves when the first segment is ready. */
  prepare(): Promise<void> {
    return (this.preparing ??= this.makeSegment().finally(() => (this.preparing = undefined)));
  }

  append(frame: Buffer): void {
    if (this.isClosed) return;
    try {
      this.recycle(keepFromOf(frame));
      const last = this.used.at(-1);
      const segment = last && this.end + frame.length - last.start <= SEGMENT_BYTES ? last : this.nextSegment();
      if (writeSync(segment.fd, frame, 0, frame.length, this.end - segment.start) < frame.length)
        throw new Error('its disk is full');
      segment.end = this.end += frame.length;
      this.dirty.add(segment);
      if (this.free.length === 0 && 2 * (this.end - segment.start) > SEGMENT_BYTES)
        this.prepare().catch((error: unknown) => this.fail(error));
    } catch (error) {
      this.fail(error);
    }
  }

  /** Makes all that was appended durable. Requests that arrive during a flush share the next. */
  flush(): void {
    this.wanted = this.end;
    if (this.flushing || this.isClosed || this.durable === this.wanted) return;
    this.flushing = this.flushOnce().then(
      () => {
        this.flushing = undefined;
        if (this.isClosed) return;
        if (this.wanted > this.durable) this.flush();
        this.events.onDurable();
      },
      (error: unknown) => this.fail(error),
    );
  }

  /** Nothing is appended or reported as durable from the moment of this call. */
  async close(): Promise<void> {
    this.isClosed = true;
    await Promise.allSettled([this.flushing, this.preparing]);
    for (const { fd } of [...this.used.splice(0), ...this.free.splice(0)]) closeSync(fd);
  }

  private async flushOnce(): Promise<void> {
    const { end, hasNewFile } = this;
    const flushes = [...this.dirty].map(({ fd }) => flushFile(fd));
    this.dirty.clear();
    this.hasNewFile = false;
    await Promise.all(hasNewFile ? [...flushes, syncDirectory(this.directory)] : flushes);
    if (!this.isClosed) this.durable = end;
  }

  private recycle(keepFrom: number): void {
    const unneeded = Math.min(keepFrom, this.durable);
    for (let [first] = this.used; first && this.used.length > 1 && first.end <= unneeded; [first] = this.used) {
      this.used.shift();
      if (this.free.length < MAX_FREE_SEGMENTS) this.free.push(first);
      else {
        closeSync(first.fd);
        rmSync(first.path);
      }
    }
  }

  private nextSegment(): Segment {
    if (this.used.length * SEGMENT_BYTES >= MAX_LOG_BYTES) throw new Error('it has grown faster than copies follow');
    // A burst does not wait for zeros.
    this.hasNewFile ||= this.free.length === 0;
    const segment = Object.assign(this.free.shift() ?? this.newFile(), { start: this.end, end: this.end });
    this.used.push(segment);
    return segment;
  }

  private newFile(): Segment {
    const path = join(this.directory, String(this.made++));
    return { path, fd: openSync(path, 'wx', 0o600), start: 0, end: 0 };
  }

  private async makeSegment(): Promise<void> {
    const { bavail, bsize } = await statfs(this.directory);
    if (bavail * bsize < SPARED_BYTES) throw new Error('its disk is nearly full');
    const segment = this.newFile();
    try {
      await using file = await open(segment.path, 'r+');
      const zeros = Buffer.alloc(SEGMENT_BYTES / 64);
      await file.writev(Array.from({ length: 64 }, () => zeros));
      await file.sync();
      await syncDirectory(this.directory);
    } catch (error) {
      closeSync(segment.fd);
      throw error;
    }
    this.free.push(segment);
  }

  private fail(error: unknown): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.events.onError(error);
  }
}
