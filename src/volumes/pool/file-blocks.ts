/** Takes blocks of the disk for a file, and gives them back. The contents of the other blocks never change. */
import { statfs } from 'node:fs/promises';
import { CommandError, runOrThrow, type Command } from '../../platform/host/command.js';
import type { Space } from '../trash/trash-disk.js';
import type { PoolSpace } from './volume-pool.js';

/** ZFS, bcachefs, NILFS and btrfs write every change to a new block, whatever was allocated before. */
const COPY_ON_WRITE = new Set([0x2fc12fc1, 0xca451a4e, 0x3434, 0x9123683e]);
const onDiskOf = (file: string) => ({ timeoutMs: 600_000, disk: file });
const MIN_PIECE_BYTES = 4 * 2 ** 20;

export async function spaceAt(path: string): Promise<Space> {
  const { bavail, blocks, bsize } = await statfs(path);
  return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
}

/** The room of a file system that does not grow. */
export const fixedSpace = (path: string): PoolSpace => ({
  space: () => spaceAt(path),
  makeRoom: () => Promise.resolve(),
});

const range = (from: number, to: number) => ['--offset', String(from), '--length', String(to - from)];

export class FileBlocks {
  constructor(
    private readonly command: Command,
    private readonly file: string,
  ) {}

  /** Whether the file system can promise that a later write to the file finds room. */
  async canAllocate(): Promise<boolean> {
    return !COPY_ON_WRITE.has((await statfs(this.file)).type) && (await this.fallocate(0, 4096)) !== 'unsupported';
  }

  /** Fills the holes in a range. False if that would leave less than `sparedBytes` free; a part may be filled then. */
  async allocate(from: number, to: number, sparedBytes: number, signal?: AbortSignal): Promise<boolean> {
    // How much of the range is holes is not known, so no piece is larger than what the disk can give.
    for (let start = from; start < to;) {
      signal?.throwIfAborted();
      const room = Math.floor((await spaceAt(this.file)).freeBytes - sparedBytes);
      const end = Math.min(to, start + room);
      if (end < Math.min(to, start + MIN_PIECE_BYTES) || (await this.fallocate(start, end)) !== 'done') return false;
      start = end;
    }
    return true;
  }

  /** Erases a range. */
  async release(from: number, to: number): Promise<void> {
    if (to > from)
      await runOrThrow(this.command, 'fallocate', ['--punch-hole', ...range(from, to), this.file], onDiskOf(this.file));
  }

  private async fallocate(from: number, to: number): Promise<'done' | 'full' | 'unsupported'> {
    const args = ['LC_ALL=C', 'fallocate', ...range(from, to), this.file];
    const result = await this.command.run('env', args, onDiskOf(this.file));
    if (result.code === 0) return 'done';
    if (/No space left|Disk quota exceeded|File too large/.test(result.stderr)) return 'full';
    if (/not supported|not implemented/.test(result.stderr)) return 'unsupported';
    throw new CommandError('env', args, result);
  }
}
