/**
 * Reads what is added to a log file that is put aside and started over under way (`x`, then `x.1`, `x.2` with older
 * ones), without losing a line as long as the one it reads is kept. The open file outlives its removal.
 */
import { open, stat, type FileHandle } from 'node:fs/promises';

const BLOCK_BYTES = 64 * 1024;
/** A longer line is none: what is in the file is not a log. */
const MAX_LINE_BYTES = 4 * 1024 * 1024;
/** The maximum number of rotated files to look for. */
const MAX_ASIDE = 20;

const inodeOf = (path: string): Promise<number | undefined> =>
  stat(path).then(
    ({ ino }) => ino,
    () => undefined,
  );

export class RotatedFile {
  private file: FileHandle | undefined;
  private inode = 0;
  private offset = 0;
  private rest: Buffer = Buffer.alloc(0);

  constructor(readonly path: string) {}

  /** Begins with the oldest file that is there, or behind everything that has been written. */
  async open(from: 'oldest' | 'end'): Promise<void> {
    const paths = await this.present();
    const path = from === 'end' ? this.path : (paths.at(-1) ?? this.path);
    await this.take(path);
    if (from === 'end' && this.file) this.offset = (await this.file.stat()).size;
  }

  /** The next complete lines; none when there is nothing new. */
  async read(): Promise<string[]> {
    // The buffer is not kept, because most containers log nothing for long periods.
    const block = Buffer.allocUnsafe(BLOCK_BYTES);
    for (;;) {
      if (!this.file && !(await this.next())) return [];
      const { bytesRead } = (await this.file?.read(block, 0, BLOCK_BYTES, this.offset)) ?? { bytesRead: 0 };
      if (bytesRead === 0) {
        if (await this.next()) continue;
        return [];
      }
      this.offset += bytesRead;
      const all = Buffer.concat([this.rest, block.subarray(0, bytesRead)]);
      const end = all.lastIndexOf(10);
      this.rest = all.length - end > MAX_LINE_BYTES ? Buffer.alloc(0) : all.subarray(end + 1);
      if (end >= 0) return all.toString('utf8', 0, end).split('\n');
    }
  }

  async close(): Promise<void> {
    const { file } = this;
    this.file = undefined;
    await file?.close();
  }

  /** Goes on with the file that was begun after this one; false when this is the newest. */
  private async next(): Promise<boolean> {
    if (this.file && (await inodeOf(this.path)) === this.inode) return false;
    const paths = await this.present();
    const inodes = await Promise.all(paths.map(inodeOf));
    const at = this.file ? inodes.indexOf(this.inode) : -1;
    const path = at > 0 ? paths[at - 1] : at < 0 ? paths.at(-1) : undefined;
    if (path === undefined) return false;
    // The writer may have added to this one between the last read and the rotation.
    if (this.file && (await this.file.stat()).size > this.offset) return true;
    return this.take(path);
  }

  private async take(path: string): Promise<boolean> {
    const file = await open(path, 'r').catch(() => undefined);
    if (!file) return false;
    await this.close();
    this.file = file;
    this.inode = (await file.stat()).ino;
    this.offset = 0;
    this.rest = Buffer.alloc(0);
    return true;
  }

  /** The files that exist, newest first. */
  private async present(): Promise<string[]> {
    const found: string[] = [];
    for (let aside = 0; aside <= MAX_ASIDE; aside++) {
      const path = aside === 0 ? this.path : `${this.path}.${aside}`;
      if ((await inodeOf(path)) !== undefined) found.push(path);
      else if (aside > 0) break;
    }
    return found;
  }
}
