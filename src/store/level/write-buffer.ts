/**
 * When LevelDB's write buffer becomes a table, and its log gives way to a new one. That is not left to LevelDB:
 *
 * - It does not force the old log to the medium, so a loss of power may take that one's end and keep what came after
 *   it. Here the last batch of a log is always forced.
 * - It knows one size. Each table is merged with most of those before it, so a busy peer wants few and large ones, and
 *   one that rests wants the memory.
 */
import type { DiskOperation } from '../disk.js';

/** What is buffered where little is written, in bytes. */
const RESTING_BYTES = 1.5 * 2 ** 20;
/** Little: that share takes longer than this, in milliseconds. */
const RESTING_MS = 5_000;
/** What LevelDB needs for an entry besides its bytes, at most. */
const ENTRY_BYTES = 64;

export const bytesOf = (operation: DiskOperation): number =>
  ENTRY_BYTES + operation.key.length + (operation.type === 'put' ? operation.value.length : 0);

export class WriteBuffer {
  private bytes = 0;
  /** When the present share began, and what was there then. */
  private share: { readonly atMs: number; readonly bytes: number } | undefined;

  constructor(private readonly limitBytes: number) {}

  /**
   * The limit given to LevelDB, which must never reach it first: its memory blocks have some overhead, and it may skip
   * a request to flush the buffer.
   */
  get ownLimitBytes(): number {
    return 8 * this.limitBytes;
  }

  get usedBytes(): number {
    return this.bytes;
  }

  /** Counts a batch. True when it is to be the last of this buffer. */
  endsWith(batchBytes: number, nowMs: number): boolean {
    const shareBytes = Math.min(this.limitBytes, RESTING_BYTES);
    this.share ??= { atMs: nowMs, bytes: 0 };
    const isPacked = nowMs - this.share.atMs > RESTING_MS;
    this.bytes += batchBytes;
    if (this.bytes - this.share.bytes >= shareBytes) this.share = { atMs: nowMs, bytes: this.bytes };
    return this.bytes >= (isPacked ? shareBytes : this.limitBytes);
  }

  /** The next batch is the first of another. */
  renew(): void {
    this.bytes = 0;
    this.share = undefined;
  }
}
