/**
 * Volumes as plain directories, where there is no btrfs: nothing keeps a pod from filling the disk, but what it uses is
 * reported.
 */
import { chmod, mkdir, rename, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { renameForGood } from '../../base/directories.js';
import { refusesWrites } from '../../platform/host/mounts.js';
import { eraseDirectory, GOING } from '../trash/erase.js';
import {
  checkVolumeName,
  emptyDirectories,
  inodesOf,
  PoolError,
  type VolumePool,
  type VolumeUse,
} from './volume-pool.js';

const COUNT_TIMEOUT_MS = 120_000;

export class DirectoryPool implements VolumePool {
  constructor(
    private readonly command: Command,
    private readonly root: string,
    readonly unlimited: string,
  ) {}

  async create(name: string): Promise<void> {
    if (await this.find(name)) return;
    const making = join(this.root, `.making-${name}`);
    await mkdir(making, { recursive: true });
    await chmod(making, 0o777);
    await renameForGood(making, join(this.root, name));
  }

  async find(name: string): Promise<string | undefined> {
    checkVolumeName(name);
    const path = join(this.root, name);
    const found = await stat(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error;
    });
    return found ? path : undefined;
  }

  resize(): Promise<void> {
    return Promise.resolve();
  }

  async remove(name: string): Promise<void> {
    const path = await this.find(name);
    const going = join(this.root, `${GOING}${name}`);
    if (path) await rename(path, going);
    await eraseDirectory(going);
  }

  async listEmpty(): Promise<string[]> {
    return emptyDirectories(this.root);
  }

  async use(name: string): Promise<VolumeUse> {
    const path = await this.find(name);
    if (!path) throw new PoolError('ERR_POOL', `there is no volume ${name} on this machine`);
    const { blocks, bavail, bsize, ...rest } = await statfs(path);
    const text = await runOrThrow(this.command, 'du', ['-sx', '--block-size=1', path], {
      timeoutMs: COUNT_TIMEOUT_MS,
      disk: path,
    });
    return {
      usedBytes: Number.parseInt(text, 10),
      capacityBytes: blocks * bsize,
      availableBytes: bavail * bsize,
      inodes: inodesOf(rest),
      isReadOnly: await refusesWrites(path),
    };
  }
}
