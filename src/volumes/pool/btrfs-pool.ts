/**
 * Volumes as btrfs subvolumes, each with a quota that lets it hold its size.
 *
 * A volume has its final name only when it is complete, and loses it before its data goes: whoever is killed in between
 * leaves a name with a dot in front, which {@link BtrfsPool.sweep} removes.
 */
import { chmod, mkdir, readdir, statfs } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { renameForGood } from '../../base/directories.js';
import { errorText, type Logger } from '../../base/log.js';
import { exists } from '../../base/expected-errors.js';
import { refusesWrites } from '../../platform/host/mounts.js';
import { eraseSubvolume, GOING } from '../trash/erase.js';
import { enableQuotas, needsRescan } from './btrfs-quotas.js';
import type { Extents } from './extents.js';
import { overheadOf, poolReserveOf } from './quota-plan.js';
import {
  checkVolumeName,
  emptyDirectories,
  inodesOf,
  isVolumeName,
  PoolError,
  PoolTooSmallError,
  type PoolSpace,
  type VolumePool,
  type VolumeUse,
} from './volume-pool.js';
import { VolumeQuota } from './volume-quota.js';

const TIMEOUT_MS = 60_000;
export const MAKING = '.making-';

export class BtrfsPool implements VolumePool {
  readonly unlimited = undefined;
  /** By the name in {@link root}. */
  readonly quotas = new Map<string, VolumeQuota>();

  /** @param root a directory on btrfs, for this pool alone. */
  constructor(
    private readonly command: Command,
    private readonly root: string,
    private readonly log: Logger,
    private readonly extents: Extents,
    private readonly room: PoolSpace,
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
    await this.publish(path, name, bytes);
  }

  /** A volume with the content of a snapshot of this file system. There must be none of that name. */
  async restore(name: string, bytes: number, snapshot: string): Promise<void> {
    checkVolumeName(name);
    const path = join(this.root, `${MAKING}${name}`);
    await eraseSubvolume(this.command, path);
    await this.btrfs('subvolume', 'snapshot', snapshot, path);
    await this.publish(path, name, bytes);
  }

  /** Turns the subvolume at `path` into a volume. */
  async publish(path: string, name: string, bytes: number): Promise<void> {
    const quota = this.newQuota();
    await quota.begin(path, bytes);
    await renameForGood(path, join(this.root, name));
    this.quotas.set(name, quota);
    await this.room.makeRoom();
  }

  /** Swaps the data of two volumes of one size. Atomic and durable. */
  async exchange(name: string, other: string): Promise<void> {
    const quota = this.quotaOf(other);
    await this.extents.exchange(await this.need(name), await this.need(other));
    this.quotas.set(name, quota).delete(other);
    await this.btrfs('filesystem', 'sync', this.root);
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
    await this.room.makeRoom();
  }

  /** The sizes of all volumes together. */
  async claimedBytes(): Promise<number> {
    let bytes = 0;
    for (const name of (await readdir(this.root)).filter(isVolumeName))
      bytes += await this.quotaOf(name).claimedBytes(join(this.root, name));
    return bytes;
  }

  /** The part of the free room that is kept for the overhead of the volumes here. */
  get reservedBytes(): number {
    return [...this.quotas.values()].reduce((sum, { last }) => sum + (last ? poolReserveOf(last) : 0), 0);
  }

  /** Throws {@link PoolError} if a new claim would begin in the room that is reserved. */
  async checkReserve(): Promise<void> {
    if ((await this.room.space()).freeBytes >= this.reservedBytes) return;
    const text = `not enough free space: ${Math.ceil(this.reservedBytes / 2 ** 20)} MiB are reserved for overwrites in other volumes`;
    throw new PoolError('ERR_POOL_FULL', text);
  }

  /** Volumes may together be larger than the disk, none alone. Throws {@link PoolError}. */
  async checkRoom(bytes: number, neededBytes = 0): Promise<void> {
    const { freeBytes, totalBytes } = await this.room.space();
    if (bytes <= totalBytes && freeBytes >= Math.min(bytes, neededBytes)) return;
    const has = `${Math.floor(freeBytes / 2 ** 20)} MiB of ${Math.floor(totalBytes / 2 ** 20)} MiB are free`;
    const text = `not enough free space for ${Math.ceil(bytes / 2 ** 20)} MiB: ${has}`;
    throw bytes > totalBytes ? new PoolTooSmallError(text, totalBytes) : new PoolError('ERR_POOL_FULL', text);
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

  async use(name: string, orRecent = false): Promise<VolumeUse> {
    const path = await this.need(name);
    const quota = this.quotaOf(name);
    const found = (orRecent ? quota.last : undefined) ?? (await quota.measure(path));
    const { usedBytes, sizeBytes, quotas } = found;
    const { freeBytes, totalBytes } = await this.room.space();
    const capacityBytes = sizeBytes || totalBytes;
    const belowLimit = (quotas.own.limit || Infinity) - quotas.own.referenced;
    return {
      usedBytes,
      capacityBytes,
      availableBytes: Math.max(0, Math.min(capacityBytes - usedBytes, belowLimit, freeBytes)),
      overheadBytes: overheadOf(found),
      isReserveShort: this.reservedBytes > freeBytes,
      nestedSubvolumes: quotas.nested.length,
      inodes: inodesOf(await statfs(path)),
      isReadOnly: await refusesWrites(path),
    };
  }

  /** Brings the limit of a volume in step with its files. Nothing happens if there is none of that name. */
  async adjust(name: string, bytes: number, signal?: AbortSignal): Promise<void> {
    const path = await this.find(name);
    if (path === undefined) this.quotas.delete(name);
    else await this.quotaOf(name).adjust(path, bytes, signal);
  }

  /** See {@link VolumeQuota.guard}. */
  async guard(name: string, signal?: AbortSignal): Promise<void> {
    const path = await this.find(name);
    if (path !== undefined) await this.quotas.get(name)?.guard(path, signal);
  }

  /** Starts a rescan when the kernel has stopped enforcing sizes. It runs in the background. */
  async checkQuotas(): Promise<void> {
    for (const name of this.quotas.keys()) if (!(await this.find(name))) this.quotas.delete(name);
    const options = { timeoutMs: TIMEOUT_MS, disk: this.root };
    if (!needsRescan((await this.command.run('btrfs', ['qgroup', 'show', '-f', this.root], options)).stderr)) return;
    const { code, stderr } = await this.command.run('btrfs', ['quota', 'rescan', this.root], options);
    const fields = { path: this.root, ...(code === 0 ? {} : { error: stderr.trim() }) };
    this.log.warn('btrfs quotas are inconsistent: volume sizes are not enforced until a rescan ends', fields);
  }

  /** Sets the size of the volume at `path`, whether or not the pool has the room. */
  async limit(path: string, bytes: number): Promise<void> {
    await this.quotaOf(basename(path)).resize(path, bytes);
  }

  private quotaOf(name: string): VolumeQuota {
    const quota = this.quotas.get(name) ?? this.newQuota();
    this.quotas.set(name, quota);
    return quota;
  }

  private newQuota(): VolumeQuota {
    const setLimit = (id: number, bytes: number) => this.btrfs('qgroup', 'limit', String(bytes), `0/${id}`, this.root);
    return new VolumeQuota({ command: this.command, extents: this.extents, setLimit });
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
      return await runOrThrow(this.command, 'btrfs', args, { timeoutMs: TIMEOUT_MS, disk: this.root });
    } catch (error) {
      const text = errorText(error);
      const full = /No space left|Disk quota exceeded/.test(text);
      throw new PoolError(full ? 'ERR_POOL_FULL' : 'ERR_POOL', text, { cause: error });
    }
  }
}

/** A new volume needs at least this much of what it asks for. */
const MIN_FREE_BYTES = 64 * 2 ** 20;
