/**
 * Moves a mounted pool from its file to a device: the device joins the btrfs, and the loop device leaves it.
 *
 * Each step is a transaction of btrfs, so the move continues after a crash or a power loss. A note beside the file
 * holds the UUID of the btrfs from before the first step until the file is deleted. It tells this pool on the device
 * from another btrfs, also when the file no longer has a superblock.
 */
import { readFile, realpath, rm, writeFile } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { syncDirectory } from '../../base/directories.js';
import { exists, unlessMissing } from '../../base/expected-errors.js';
import { runOrThrow } from '../../platform/host/command.js';
import type { BtrfsCounters } from './btrfs-counters.js';
import type { PoolDevice } from './pool-device.js';
import { loopsOf, mountDevice, signaturesOf, withLoop, type PoolDisk } from './pool-disk.js';
import { MIN_POOL_BYTES } from './size-plan.js';
import { PoolError } from './volume-pool.js';

/** How long the disks of the pool may stand still. */
const STALL_MS = 30 * 60_000;

export class PoolMove {
  private readonly note: string;

  constructor(
    private readonly disk: PoolDisk,
    private readonly file: string,
    private readonly device: PoolDevice,
  ) {
    this.note = `${file}.moving`;
  }

  /** Whether the device is a part of the pool. */
  async hasBegun(): Promise<boolean> {
    return (await this.joined()) !== undefined;
  }

  /** Mounts a pool whose move has begun. */
  async mount(): Promise<void> {
    const { disk, file } = this;
    const device = await this.joined();
    if (device === undefined) throw new PoolError('ERR_POOL', `the disk to which ${file} was moving is gone`);
    if (!(await exists(file)) || (await signaturesOf(disk.command, file)).length === 0)
      return mountDevice(disk, device);
    await withLoop(disk.command, file, async (loop) => {
      await runOrThrow(disk.command, 'btrfs', ['device', 'scan', loop]);
      await mountDevice(disk, device);
    });
  }

  /** Throws {@link PoolError}, with nothing changed, unless the device is empty and large enough. */
  async begin(counters: BtrfsCounters): Promise<void> {
    const { command, mount } = this.disk;
    if (await this.isMember(counters)) return;
    const device = await this.device.confirmed();
    const [found] = await signaturesOf(command, device);
    if (found) throw new PoolError('ERR_POOL', `${device} holds ${found.type}, which is left alone`);
    const bytes = Number(await runOrThrow(command, 'blockdev', ['--getsize64', device]));
    const needed = Math.ceil(1.1 * counters.usedBytes()) + MIN_POOL_BYTES;
    if (!(bytes >= needed))
      throw new PoolError('ERR_POOL_FULL', `${device} is smaller than ${Math.ceil(needed / 2 ** 20)} MiB`);
    await writeFile(this.note, counters.uuid, { flush: true });
    await syncDirectory(dirname(this.note));
    await runOrThrow(command, 'btrfs', ['device', 'add', '--nodiscard', device, mount], {
      timeoutMs: STALL_MS,
      disk: mount,
    });
  }

  /** Moves the data, and deletes the file once the kernel has let go of it. */
  async finish(counters: BtrfsCounters, signal?: AbortSignal): Promise<void> {
    const { command, mount } = this.disk;
    // The data is read from the file, whichever device the mount names.
    const options = { timeoutMs: STALL_MS, disk: this.file, ...(signal && { signal }) };
    const isInPool = (loop: string) => counters.devices().includes(basename(loop));
    for (const loop of (await loopsOf(command, this.file)).filter(isInPool))
      await runOrThrow(command, 'btrfs', ['device', 'remove', loop, mount], options);
    if (counters.devices().length !== 1 || !(await this.isMember(counters)))
      throw new PoolError('ERR_POOL', `${this.file} is kept, because the pool is not on ${this.device.name} alone`);
    await this.device.remember(counters.uuid);
    await rm(this.file, { force: true });
    await rm(this.note);
  }

  private async isMember(counters: BtrfsCounters): Promise<boolean> {
    const device = await this.joined();
    return device !== undefined && counters.devices().includes(basename(await realpath(device)));
  }

  /** The device that has joined the pool, under the name that it has now. */
  private async joined(): Promise<string | undefined> {
    const uuid = await readFile(this.note, 'utf8').catch(unlessMissing);
    if (!uuid) return undefined;
    return this.device.holding(uuid, (await exists(this.file)) ? await loopsOf(this.disk.command, this.file) : []);
  }
}
