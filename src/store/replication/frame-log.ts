/**
 * The window of the log that this peer keeps: frames in order, in memory and (as bytes) on disk. A position is known
 * exactly when it is the base or the end of a kept frame. Older frames, which only a returning peer needs, are
 * compressed in memory.
 */
import { formatOf, frameEnd, sameEpoch, samePosition, START, unseal, type Frame, type Position } from '../log-entry.js';
import type { DiskOperation } from '../disk.js';
import type { Revision } from '../object-store.js';
import { Pack } from '../pack.js';

/** A larger frame is never compressed, because that would hold up other work. */
const MAX_PACKED_BYTES = 256 * 1024;

/** The last decoded frame, cached because a search for replies reads entries in sequence. */
let lastRead: { readonly kept: KeptFrame; readonly frame: Frame } | undefined;

export class KeptFrame {
  readonly end: Position;
  readonly hasMerges: boolean;
  /** The length of {@link bytes}. */
  readonly size: number;
  private decoded: Frame | undefined;
  private content: Uint8Array | Pack;
  private place = 0;

  constructor(frame: Frame, bytes: Uint8Array) {
    this.decoded = frame;
    this.content = bytes;
    this.size = bytes.length;
    this.end = frameEnd(frame);
    this.hasMerges = frame.entries.some(({ op }) => op === 'merge');
  }

  get bytes(): Uint8Array {
    return this.content instanceof Pack ? this.content.get(this.place) : this.content;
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

  moveInto(pack: Pack): void {
    this.place = pack.add(this.bytes);
    this.content = pack;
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

export class FrameLog {
  private frames: KeptFrame[] = [];
  private bytesKept = 0;
  private basePosition: Position = START;
  /** The frames that end at or before this revision have been offered to {@link pack}. */
  private packedUpTo: Revision = 0;
  private pack = new Pack();

  /** The position before the oldest kept frame. */
  get base(): Position {
    return this.basePosition;
  }

  /** The position after the newest frame. */
  get head(): Position {
    return this.frames.at(-1)?.end ?? this.basePosition;
  }

  get bytes(): number {
    return this.bytesKept;
  }

  get length(): number {
    return this.frames.length;
  }

  /** Starts over at a position, as after loading or a synchronisation. Returns what to do on disk. */
  reset(position: Position): DiskOperation[] {
    const operations = this.frames.map(({ end }): DiskOperation => ({ type: 'del', key: frameKey(end.revision) }));
    this.frames = [];
    this.bytesKept = 0;
    this.basePosition = position;
    this.packedUpTo = 0;
    this.pack = new Pack();
    return operations;
  }

  /** Appends a frame whose `previous` is the head; returns the disk write. */
  append(frame: Frame, bytes: Uint8Array): DiskOperation {
    const kept = new KeptFrame(frame, bytes);
    this.frames.push(kept);
    this.bytesKept += bytes.length;
    return { type: 'put', key: frameKey(kept.end.revision), value: bytes };
  }

  /** Removes the frames after a known position; returns what to do on disk. */
  truncate({ revision }: Position): DiskOperation[] {
    const dropped = this.frames.splice(this.firstEndingAfter(revision));
    for (const { size } of dropped) this.bytesKept -= size;
    this.packedUpTo = Math.min(this.packedUpTo, revision);
    return dropped.map(({ end }) => ({ type: 'del', key: frameKey(end.revision) }));
  }

  /** Whether that position is on this log's line and still known. */
  has(position: Position): boolean {
    if (samePosition(position, this.basePosition)) return true;
    const kept = this.frames[this.indexOfEnd(position.revision)];
    return kept !== undefined && samePosition(kept.end, position);
  }

  /**
   * Where each term ends in the kept part of the log, the newest first, at most `limit` of them; and where that part
   * begins.
   */
  ends(limit: number): Position[] {
    const ends: Position[] = [];
    for (let i = this.frames.length - 1; i >= 0 && ends.length < limit; i--) {
      const { end } = this.frames[i] as KeptFrame;
      const newer = ends.at(-1);
      if (!newer || !sameEpoch(newer.epoch, end.epoch)) ends.push(end);
    }
    return [...ends, this.basePosition];
  }

  /** The frames after a known position, in order, at most `limit`. */
  after(position: Position, limit = Number.POSITIVE_INFINITY): KeptFrame[] {
    const from = samePosition(position, this.basePosition) ? 0 : this.indexOfEnd(position.revision) + 1;
    return this.frames.slice(from, from + limit);
  }

  /** Frames whose entries are all newer than `revision`'s frame. */
  since(revision: Revision): KeptFrame[] {
    return this.frames.slice(this.firstEndingAfter(revision));
  }

  /** Drops the oldest frames that end at or before `upTo` until at most `limitBytes` and `limitFrames` are left. */
  trim(upTo: Revision, limitBytes: number, limitFrames: number): DiskOperation[] {
    let drop = 0;
    let bytes = this.bytesKept;
    while (drop < this.frames.length) {
      const oldest = this.frames[drop] as KeptFrame;
      if (oldest.end.revision > upTo) break;
      if (bytes <= limitBytes && this.frames.length - drop <= limitFrames) break;
      bytes -= oldest.size;
      drop += 1;
    }
    if (drop === 0) return [];
    const dropped = this.frames.splice(0, drop);
    this.bytesKept = bytes;
    this.basePosition = (dropped.at(-1) as KeptFrame).end;
    return dropped.map(({ end }) => ({ type: 'del', key: frameKey(end.revision) }));
  }

  /** Compresses about `budgetBytes` of the oldest uncompressed frames, and leaves the `recent` newest as they are. */
  compress(recent: number, budgetBytes: number): void {
    let left = budgetBytes;
    for (let i = this.firstEndingAfter(this.packedUpTo); i < this.frames.length - recent && left > 0; i++) {
      const kept = this.frames[i] as KeptFrame;
      this.packedUpTo = kept.end.revision;
      if (kept.size > MAX_PACKED_BYTES) continue;
      if (this.pack.isFull) this.pack = new Pack();
      kept.moveInto(this.pack);
      left -= kept.size;
    }
  }

  private indexOfEnd(revision: Revision): number {
    const index = this.firstEndingAfter(revision - 1);
    return this.frames[index]?.end.revision === revision ? index : -1;
  }

  private firstEndingAfter(revision: Revision): number {
    let low = 0;
    let high = this.frames.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.frames[middle] as KeptFrame).end.revision <= revision) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
