/**
 * Reads and changes files in a claim as root, while containers may change it too. No step follows a symbolic link or
 * writes into an existing file, so nothing outside the claim can be reached. Each change is on the disk when it
 * resolves.
 */
import { chmod, chown, mkdir, open, rename, rm, rmdir, unlink } from 'node:fs/promises';
import { syncDirectory } from '../../base/directories.js';
import { PinnedFile } from '../pinned-file.js';
import { relativeSegments } from '../safe-paths.js';
import { VolumeError } from '../volume-error.js';
import { ignoring } from './sub-path.js';

export type Owner = readonly [uid: number, gid: number];
/** The owner of what is made at a path. */
type OwnerOf = (path: string) => Owner | undefined;

const TEMPORARY = '.skein-writing';
/** Some file systems keep no owners, and only root may give files away. */
const NO_OWNERS = ['EPERM', 'EINVAL', 'ENOTSUP'];

function segmentsOf(path: string): string[] {
  const segments = relativeSegments(path);
  if (!segments?.length) throw new VolumeError(`invalid path: must be relative and not contain '..': ${path}`);
  return segments;
}

export class ClaimTree {
  constructor(private readonly root: string) {}

  /** Null if nothing is there, and `other` for a file whose size is not of interest. */
  async read(path: string, hasSize: (bytes: number) => boolean): Promise<Buffer | null | 'other' | 'link' | 'blocked'> {
    return this.at(segmentsOf(path), undefined, async ({ path: pinned, stats }) => {
      if (!stats.isFile()) return stats.isDirectory() ? 'blocked' : 'link';
      if (!hasSize(stats.size)) return 'other';
      const file = await open(pinned);
      try {
        const { buffer, bytesRead } = await file.read(Buffer.alloc(stats.size + 1), 0, stats.size + 1, 0);
        return bytesRead === stats.size ? buffer.subarray(0, bytesRead) : 'other';
      } finally {
        await file.close();
      }
    });
  }

  /** A file that is replaced keeps its owner, and with `keepsMode` its mode. */
  async write(path: string, data: Uint8Array, mode: number, ownerOf: OwnerOf, keepsMode = false): Promise<void> {
    const segments = segmentsOf(path);
    const earlier = await this.at(segments, undefined, ({ stats }) => Promise.resolve(stats));
    const [name = ''] = segments.splice(-1);
    const stats = earlier === null || typeof earlier === 'string' ? undefined : earlier;
    const owner = stats?.isFile() ? ([stats.uid, stats.gid] as const) : ownerOf(path);
    await this.inDirectory(segments, ownerOf, async (directory) => {
      await rm(directory.entry(TEMPORARY), { force: true });
      const file = await open(directory.entry(TEMPORARY), 'wx', 0o600);
      try {
        await file.writeFile(data);
        if (owner) await ignoring(NO_OWNERS, file.chown(...owner));
        await file.chmod(keepsMode && stats?.isFile() ? stats.mode & 0o777 : mode);
        await file.sync();
      } finally {
        await file.close();
      }
      if (stats?.isDirectory()) await rmdir(directory.entry(name));
      await rename(directory.entry(TEMPORARY), directory.entry(name));
    });
  }

  /** Leaves whatever is there as it is. */
  async makeDirectory(path: string, mode: number, ownerOf: OwnerOf): Promise<void> {
    if ((await this.read(path, () => false)) === null)
      await this.inDirectory(segmentsOf(path), ownerOf, (directory) => chmod(directory.path, mode));
  }

  async setMode(path: string, mode: number): Promise<void> {
    await this.at(segmentsOf(path), undefined, async (file) => file.stats.isFile() && chmod(file.path, mode));
  }

  remove(path: string): Promise<void> {
    return this.unlist(path, (entry) => ignoring(['ENOENT'], unlink(entry)));
  }

  removeIfEmpty(path: string): Promise<void> {
    return this.unlist(path, (entry) => ignoring(['ENOENT', 'ENOTEMPTY', 'ENOTDIR', 'EBUSY'], rmdir(entry)));
  }

  private async unlist(path: string, remove: (entry: Buffer) => Promise<void>): Promise<void> {
    const segments = segmentsOf(path);
    const [name = ''] = segments.splice(-1);
    await this.at(segments, undefined, async (directory) => {
      if (!directory.stats.isDirectory()) return;
      await remove(directory.entry(name));
      await syncDirectory(directory.path.toString());
    });
  }

  private async inDirectory(segments: string[], ownerOf: OwnerOf, work: (directory: PinnedFile) => Promise<void>) {
    const isDone = await this.at(segments, ownerOf, async (directory) => {
      if (!directory.stats.isDirectory()) return false;
      await work(directory);
      await syncDirectory(directory.path.toString());
      return true;
    });
    if (isDone !== true) throw new VolumeError(`${segments.join('/')} is not a directory`);
  }

  /** With `ownerOf`, missing directories are made. */
  private async at<T>(
    segments: readonly string[],
    ownerOf: OwnerOf | undefined,
    work: (file: PinnedFile) => Promise<T>,
  ) {
    let file = await PinnedFile.open(this.root);
    try {
      for (const [depth, name] of segments.entries()) {
        if (!file.stats.isDirectory()) return file.stats.isSymbolicLink() ? 'link' : 'blocked';
        const parent = file;
        const present = await ignoring(['ENOENT'], parent.child(name));
        if (!present && !ownerOf) return null;
        if (!present) await mkdir(parent.entry(name), 0o700);
        file = present ?? (await parent.child(name));
        try {
          if (present || !file.stats.isDirectory()) continue;
          const owner = ownerOf?.(segments.slice(0, depth + 1).join('/'));
          if (owner) await ignoring(NO_OWNERS, chown(file.path, ...owner));
          await chmod(file.path, 0o755);
          await syncDirectory(parent.path.toString());
        } finally {
          await parent.close();
        }
      }
      return await work(file);
    } finally {
      await file.close();
    }
  }
}
