/**
 * Volumes as btrfs subvolumes, each with a quota of its size.
 *
 * A volume has its final name only when it is complete, and loses it before its data goes: whoever is killed in between
 * leaves a name with a dot in front, which {@link BtrfsPool.sweep} removes.
 */
import { chmod, mkdir, readdir, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { runOrThrow, type Command } from '../../../host/command.js';
import { renameForGood } from '../../../base/directories.js';
import { errorText, type Logger } from '../../../base/log.js';
import { refusesWrites } from '../../../host/mounts.js';
import { eraseSubvolume, GOING } from '../trash/erase.js';
import { enableQuotas, needsRescan } from './btrfs-quotas.js';
import {
  checkVolumeName,
  emptyDirectories,
  inodesOf,
  PoolError,
  PoolTooSmallError,
  type VolumePool,
  type VolumeUse,
} from './volume-pool.js';

/** The smallest quota: an empty subvolume has 16 KiB, and each change reserves several times that. */
const MIN_QUOTA_BYTES = 2 ** 20;
const TIMEOUT_MS = 60_000;
const MAKING = '.making-';

export class BtrfsPool implements VolumePool {
  readonly unlimited = undefined;

  /** @param root a directory on btrfs, for this pool alone. */
  constructor(
    private readonly command: Command,
    private readonly root: string,
    private readonly log: Logger,
  ) {}

  /** Makes the pool usable: quotas on, remains of interrupted work gone. */
  async prepare(): Promise<void> {
    await mkdir(this.root, { recursive: true, mode: 0o711 });
    if (await enableQuotas(this.command, this.root))
      this.log.info('enabled btrfs quotas for the whole file system', { path: this.root });
    await this.checkQuotas();
    await this.sweep();
  }

  async create(name: string, bytes: number): Promise<void> {
    if (await this.find(name)) return;
    await this.checkRoom(bytes, MIN_FREE_BYTES);
    const path = join(this.root, `${MAKING}${name}`);
    await eraseSubvolume(this.command, path);
    await this.btrfs('subvolume', 'create', path);
    await chmod(path, 0o777);
    await this.limit(path, bytes);
    await renameForGood(path, join(this.root, name));
  }

  /** A volume with the content of a snapshot of this file system. There must be none of that name. */
  async restore(name: string, bytes: number, snapshot: string): Promise<void> {
    checkVolumeName(name);
    const path = join(this.root, `${MAKING}${name}`);
    await eraseSubvolume(this.command, path);
    await this.btrfs('subvolume', 'snapshot', snapshot, path);
    await this.limit(path, bytes);
    await renameForGood(path, join(this.root, name));
  }

  async find(name: string): Promise<string | undefined> {
    checkVolumeName(name);
    const path = join(this.root, name);
    return (await exists(path)) ? path : undefined;
  }

  async resize(name: string, bytes: number): Promise<void> {
    const path = await this.need(name);
    await this.checkRoom(bytes);
    await this.limit(path, bytes);
  }

  /** Volumes may together be larger than the disk, none alone. Throws {@link PoolError}. */
  async checkRoom(bytes: number, freeBytes = 0): Promise<void> {
    const { bavail, bsize, blocks } = await statfs(this.root);
    if (bytes <= blocks * bsize && bavail * bsize >= Math.min(bytes, freeBytes)) return;
    const has = `${Math.floor((bavail * bsize) / 2 ** 20)} MiB of ${Math.floor((blocks * bsize) / 2 ** 20)} MiB are free`;
    const text = `not enough free space for ${Math.ceil(bytes / 2 ** 20)} MiB: ${has}`;
    throw bytes > blocks * bsize ? new PoolTooSmallError(text, blocks * bsize) : new PoolError('ERR_POOL_FULL', text);
  }

  async remove(name: string): Promise<void> {
    const path = await this.find(name);
    if (!path) return;
    const going = join(this.root, `${GOING}${name}`);
    await eraseSubvolume(this.command, going);
    await renameForGood(path, going);
    await eraseSubvolume(this.command, going);
  }

  async listEmpty(): Promise<string[]> {
    return emptyDirectories(this.root);
  }

  async use(name: string): Promise<VolumeUse> {
    const path = await this.need(name);
    const { referenced, limit } = await this.quotaAt(path);
    const { blocks, bavail, bsize, ...rest } = await statfs(path);
    const capacityBytes = limit ?? blocks * bsize;
    const availableBytes = Math.max(0, Math.min(capacityBytes - referenced, bavail * bsize));
    const isReadOnly = await refusesWrites(path);
    return { usedBytes: referenced, capacityBytes, availableBytes, inodes: inodesOf(rest), isReadOnly };
  }

  /** Starts a rescan when the kernel has stopped enforcing sizes. It runs in the background. */
  async checkQuotas(): Promise<void> {
    const options = { timeoutMs: TIMEOUT_MS };
    if (!needsRescan((await this.command.run('btrfs', ['qgroup', 'show', '-f', this.root], options)).stderr)) return;
    const { code, stderr } = await this.command.run('btrfs', ['quota', 'rescan', this.root], options);
    const fields = { path: this.root, ...(code === 0 ? {} : { error: stderr.trim() }) };
    this.log.warn('btrfs quotas are inconsistent: volume sizes are not enforced until a rescan ends', fields);
  }

  async quotaAt(path: string): Promise<ReturnType<typeof quotaOf>> {
    return quotaOf(await this.btrfs('qgroup', 'show', '-reF', '--raw', path));
  }

  async limit(path: string, bytes: number): Promise<void> {
    await this.btrfs('qgroup', 'limit', String(Math.max(Math.ceil(bytes), MIN_QUOTA_BYTES)), path);
  }

  private async sweep(): Promise<void> {
    for (const name of await readdir(this.root)) {
      if (!name.startsWith(MAKING) && !name.startsWith(GOING)) continue;
      // Remains must not keep the volumes from opening, also when the pool is read-only.
      await eraseSubvolume(this.command, join(this.root, name)).catch((error: unknown) => {
        this.log.warn('failed to erase the remains of a volume', { name, error: errorText(error) });
      });
    }
  }

  private async need(name: string): Promise<string> {
    const path = await this.find(name);
    if (!path) throw new PoolError('ERR_POOL', `there is no volume ${name} on this machine`);
    return path;
  }

  private async btrfs(...args: readonly string[]): Promise<string> {
    try {
      return await runOrThrow(this.command, 'btrfs', args, { timeoutMs: TIMEOUT_MS });
    } catch (error) {
      const text = errorText(error);
      const full = /No space left|Disk quota exceeded/.test(text);
      throw new PoolError(full ? 'ERR_POOL_FULL' : 'ERR_POOL', text, { cause: error });
    }
  }
}

/** A new volume needs at least this much of what it asks for. */
const MIN_FREE_BYTES = 64 * 2 ** 20;

const exists = (path: string) =>
  stat(path).then(
    () => true,
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return false;
      throw error;
    },
  );

/** The last line of `btrfs qgroup show -re --raw`: id, referenced, exclusive, limits of both. */
export function quotaOf(text: string): { readonly referenced: number; readonly limit: number | undefined } {
  const words = text.trim().split('\n').at(-1)?.trim().split(/\s+/) ?? [];
  const [id = '', referenced = '', , limit = ''] = words;
  if (!id.startsWith('0/') || !/^\d+$/.test(referenced)) {
    throw new PoolError('ERR_POOL', `unexpected output of btrfs qgroup show: ${text.slice(0, 200)}`);
  }
  return { referenced: Number(referenced), limit: /^\d+$/.test(limit) ? Number(limit) : undefined };
}
