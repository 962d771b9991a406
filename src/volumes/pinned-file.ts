/**
 * A file or directory held by its descriptor, for work as root in a tree that containers can change at the same time.
 * Its path leads to the same inode whatever is renamed or replaced meanwhile, and no step from it follows a symbolic
 * link.
 *
 * Node.js has no openat(2); `/proc/self/fd` does the same. Systems other than Linux run no containers, and use plain
 * paths.
 */
import { constants, type Stats } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';

const IS_LINUX = process.platform === 'linux';
/** Refers to a file without opening it, so a device or a FIFO is not touched. The same number on x86-64 and arm64. */
const O_PATH = 0o10000000;
const FLAGS = IS_LINUX ? O_PATH : constants.O_RDONLY | constants.O_NONBLOCK;

export class PinnedFile {
  private constructor(
    private readonly handle: FileHandle,
    readonly path: Buffer,
    readonly stats: Stats,
  ) {}

  /** Follows links: for a path that no container can change. */
  static open(path: string): Promise<PinnedFile> {
    return PinnedFile.pin(Buffer.from(path), FLAGS);
  }

  private static async pin(path: Buffer, flags: number): Promise<PinnedFile> {
    const handle = await open(path, flags);
    try {
      return new PinnedFile(handle, IS_LINUX ? Buffer.from(`/proc/self/fd/${handle.fd}`) : path, await handle.stat());
    } catch (error) {
      await handle.close();
      throw error;
    }
  }

  get descriptor(): number {
    return this.handle.fd;
  }

  /** The path of an entry of this directory. Names are bytes: they need not be UTF-8. */
  entry(name: string | Buffer): Buffer {
    return Buffer.concat([this.path, Buffer.from('/'), Buffer.from(name)]);
  }

  /** An entry of this directory; for a symbolic link, the link itself. */
  child(name: string | Buffer): Promise<PinnedFile> {
    return PinnedFile.pin(this.entry(name), FLAGS | constants.O_NOFOLLOW);
  }

  close(): Promise<void> {
    return this.handle.close();
  }
}
