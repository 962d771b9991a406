/** Collects the commands for the next frame. Each change is applied first and recorded then, in one step. */
import { COMMAND, FIELD, writeCommand, type Fields } from '../log/commands.js';
import { HEADER_BYTES, MAX_FRAME_BYTES } from '../log/frames.js';
import type { Inode, Inodes } from './inodes.js';
import { checked, STATX, statx } from './syscalls.js';

/** After an operation that passes one of these, a frame is due. What one operation adds still fits. */
const FULL_BYTES = 128 * 1024;
const MAX_TOUCHED = 64;

const timeAt = (at: number) => statx.subarray(at, at + 12);

export class Recorder {
  isOn = false;
  /** What the commands so far make a replay write. */
  weight = 0;
  private readonly body = Buffer.allocUnsafeSlow(MAX_FRAME_BYTES - HEADER_BYTES);
  private used = 0;
  /** The files whose times are recorded at the end of the frame. Invariant: each has a path that can be logged. */
  private readonly touched = new Set<Inode>();

  constructor(private readonly inodes: Inodes) {}

  get bytes(): number {
    return this.used;
  }

  get isEmpty(): boolean {
    return this.used === 0 && this.touched.size === 0;
  }

  get isFull(): boolean {
    return this.used > FULL_BYTES || this.touched.size > MAX_TOUCHED;
  }

  record(command: number, ...fields: Fields): void {
    if (!this.isOn) return;
    const start = this.used;
    this.used = writeCommand(this.body, start, command, fields);
    this.weight += this.used - start;
  }

  /** Records a change of a file that `Inodes.prepare` has passed. */
  change(node: Inode, command: number, ...fields: Fields): void {
    if (!this.isOn || node.isUnlinked) return;
    this.record(command, FIELD.path, this.pathOf(node), ...fields);
    this.touched.add(node);
  }

  zeros(node: Inode, offset: number, size: number): void {
    this.change(node, COMMAND.zeros, FIELD.offset, offset, FIELD.size, size);
    if (this.isOn) this.weight += size;
  }

  touch(node: Inode): void {
    if (this.isOn && !node.isUnlinked) this.touched.add(node);
  }

  /** Must be called before a file's path ends or changes. It overwrites `statx`. */
  recordTimes(node: Inode): void {
    if (!this.touched.delete(node)) return;
    checked('stat of a changed file', this.inodes.stat(node));
    const times = [
      FIELD.atime,
      timeAt(STATX.atime),
      FIELD.mtime,
      timeAt(STATX.mtime),
      FIELD.ctime,
      timeAt(STATX.ctime),
    ];
    this.record(COMMAND.utimes, FIELD.path, this.pathOf(node), ...times);
  }

  recordAllTimes(): void {
    for (const node of this.touched) this.recordTimes(node);
  }

  /** The commands since the last call. They are valid until the next is recorded. */
  take(): Buffer {
    this.recordAllTimes();
    const body = this.body.subarray(0, this.used);
    this.used = 0;
    return body;
  }

  turnOff(): void {
    this.isOn = false;
    this.used = 0;
    this.touched.clear();
  }

  private pathOf(node: Inode): string {
    return node === this.inodes.root ? '' : this.inodes.pathOf(node);
  }
}
