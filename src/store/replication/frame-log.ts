/**
 * The window of the log that this peer keeps. A position is known exactly when it is the base or the end of a kept
 * frame. The newest frames are in memory. Of the older ones, which only a returning peer needs, memory holds an index,
 * and they are read from the disk.
 */
import { formatOf, frameEnd, sameEpoch, samePosition, START, unseal } from '../log-entry.js';
import type { Epoch, Frame, Position } from '../log-entry.js';
import type { DiskOperation } from '../disk.js';
import type { Revision } from '../object-store.js';

/** One call reads about this much from the disk. */
const READ_BYTES = 1024 * 1024;

/** The last decoded frame, cached because a search for replies reads entries in sequence. */
let lastRead: { readonly kept: KeptFrame; readonly frame: Frame } | undefined;

export class KeptFrame {
  readonly end: Position;
  readonly hasMerges: boolean;
  private decoded: Frame | undefined;

  constructor(
    frame: Frame,
    readonly bytes: Uint8Array,
  ) {
    this.decoded = frame;
    this.end = frameEnd(frame);
    this.hasMerges = frame.entries.some(({ op }) => op === 'merge');
  }

  get frame(): Frame {
    if (this.decoded) return this.decoded;
    if (lastRead?.kept === this) return lastRead.frame;
    const { bytes } = this;
    // Whether this build supports the format was checked on receipt.
    const format = formatOf(bytes);
    lastRead = { kept: this, frame: unseal(bytes, { oldest: format, newest: format }) as Frame };
    return lastRead.frame;
  }

  /**
   * Keeps only the bytes of an applied frame, which is rarely read again. That halves the memory and leaves no work for
   * the garbage collector.
   */
  rest(): void {
    this.decoded = undefined;
  }
}

/** Disk key of a frame: ordered by the revision it ends with. */
export const frameKey = (end: Revision): string => `l/${end.toString(16).padStart(14, '0')}`;
export const FRAME_RANGE = ['l/', 'l0'] as const;

const removal = (end: Revision): DiskOperation => ({ type: 'del', key: frameKey(end) });

export class FrameLog {
  /** For every frame: the revision that it ends with, its epoch and its length. */
  private readonly revisions: Revision[] = [];
  private readonly epochs: Epoch[] = [];
  private readonly sizes: number[] = [];
  /** The last of those frames. */
  private readonly newest: KeptFrame[] = [];
  private bytesKept = 0;
  private bytesInMemory = 0;
  private basePosition: Position = START;
  private headPosition: Position = START;
  /** Removes the frames that were given up because one could not be read. */
  private unreadable: DiskOperation[] = [];

  /** @param read Returns the frame with that key from the disk, or undefined if it cannot. */
  constructor(private readonly read: (key: string) => KeptFrame | undefined = () => undefined) {}

  /** The position before the oldest kept frame. */
  get base(): Position {
    return this.basePosition;
  }

  /** The position after the newest frame. */
  get head(): Position {
    return this.headPosition;
  }

  get bytes(): number {
    return this.bytesKept;
  }

  get residentBytes(): number {
    return this.bytesInMemory;
  }

  get length(): number {
    return this.revisions.length;
  }

  /** Starts over at a position, as after loading or a synchronisation. Returns what to do on disk. */
  reset(position: Position): DiskOperation[] {
    const operations = [...this.unreadable.splice(0), ...this.remove(0, this.length)];
    this.basePosition = this.headPosition = position;
    return operations;
  }

  /** Appends a frame whose `previous` is the head; returns the disk write. */
  append(frame: Frame, bytes: Uint8Array): DiskOperation {
    const kept = new KeptFrame(frame, bytes);
    const { revision, epoch } = kept.end;
    const last = this.epochs.at(-1);
    this.revisions.push(revision);
    this.epochs.push(last && sameEpoch(last, epoch) ? last : epoch);
    this.sizes.push(bytes.length);
    this.newest.push(kept);
    this.bytesKept += bytes.length;
    this.bytesInMemory += bytes.length;
    this.headPosition = kept.end;
    return { type: 'put', key: frameKey(revision), value: bytes };
  }

  /** Removes the frames after a known position; returns what to do on disk. */
  truncate({ revision }: Position): DiskOperation[] {
    const operations = this.remove(this.firstEndingAfter(revision), this.length);
    this.headPosition = this.endOf(this.length - 1);
    return operations;
  }

  /** Whether that position is on this log's line and still known. */
  has(position: Position): boolean {
    return samePosition(this.endOf(this.firstEndingAfter(position.revision) - 1), position);
  }

  /**
   * Where each term ends in the kept part of the log, the newest first, at most `limit` of them; and where that part
   * begins.
   */
  ends(limit: number): Position[] {
    const ends: Position[] = [];
    for (let i = this.length - 1; i >= 0 && ends.length < limit; i--) {
      if (this.epochs[i] !== this.epochs[i + 1]) ends.push(this.endOf(i));
    }
    return [...ends, this.basePosition];
  }

  /**
   * The next frames after a revision, in order: at most `limit`, and fewer when they come from the disk. If one cannot
   * be read, the log begins after it from now on, so that peers which lack it are resynchronized.
   */
  after({ revision }: Pick<Position, 'revision'>, limit = Number.POSITIVE_INFINITY): KeptFrame[] {
    const frames: KeptFrame[] = [];
    let readBytes = 0;
    for (let i = this.firstEndingAfter(revision); i < this.length && frames.length < limit; i++) {
      if (i >= this.released) {
        frames.push(this.newest[i - this.released] as KeptFrame);
        continue;
      }
      if (readBytes >= READ_BYTES) break;
      const end = this.endOf(i);
      const kept = this.read(frameKey(end.revision));
      if (!kept || !samePosition(kept.end, end)) {
        this.unreadable = this.trim(end.revision, 0, 0);
        return [];
      }
      readBytes += kept.bytes.length;
      frames.push(kept);
    }
    return frames;
  }

  /** The frames in memory that end after `revision`. All that are not applied are in memory. */
  since(revision: Revision): KeptFrame[] {
    return this.newest.slice(Math.max(0, this.firstEndingAfter(revision) - this.released));
  }

  /** Drops the oldest frames that end at or before `upTo` until at most `limitBytes` and `limitFrames` are left. */
  trim(upTo: Revision, limitBytes: number, limitFrames: number): DiskOperation[] {
    const most = this.firstEndingAfter(upTo);
    let count = 0;
    for (let bytes = this.bytesKept; count < most && (bytes > limitBytes || this.length - count > limitFrames); count++)
      bytes -= this.sizes[count] as number;
    this.basePosition = this.endOf(count - 1);
    return [...this.unreadable.splice(0), ...this.remove(0, count)];
  }

  /**
   * Past `limitBytes`, frees the memory of the oldest frames that end at or before `upTo`. They must be applied and on
   * the disk.
   */
  release(upTo: Revision, limitBytes: number): void {
    if (this.bytesInMemory <= limitBytes) return;
    let count = 0;
    // A quarter goes at once, so that the cost for each frame stays constant.
    for (const { end, bytes } of this.newest) {
      if (end.revision > upTo || this.bytesInMemory <= limitBytes * 0.75) break;
      this.bytesInMemory -= bytes.length;
      count += 1;
    }
    this.newest.splice(0, count);
  }

  /** The number of frames that are only on the disk. */
  private get released(): number {
    return this.length - this.newest.length;
  }

  private remove(from: number, to: number): DiskOperation[] {
    const first = Math.max(0, from - this.released);
    for (const { bytes } of this.newest.splice(first, to - this.released - first)) this.bytesInMemory -= bytes.length;
    for (const size of this.sizes.splice(from, to - from)) this.bytesKept -= size;
    this.epochs.splice(from, to - from);
    return this.revisions.splice(from, to - from).map(removal);
  }

  private endOf(index: number): Position {
    if (index < 0) return this.basePosition;
    return { revision: this.revisions[index] as Revision, epoch: this.epochs[index] as Epoch };
  }

  private firstEndingAfter(revision: Revision): number {
    let low = 0;
    let high = this.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.revisions[middle] as Revision) <= revision) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
