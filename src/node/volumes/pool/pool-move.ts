/**
 * Moves a mounted pool from its file to a device: the device joins the btrfs, and the loop device leaves it.
 *
 * Each step is a transaction of btrfs, so the move continues after a crash or a power loss. A note beside the file
 * holds the UUID of the btrfs from before the first step until the file is deleted. It tells this pool on the device
 * from another btrfs, also when the file no longer has a superblock.
 */
import { readFile, realpath, rm, writeFile } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { syncDirectory } from '../../../base/directories.js';
import { exists, unlessMissing } from '../../../base/expected-errors.js';
import { runOrThrow } from '../../../platform/host/command.js';
import type { BtrfsCounters } from './btrfs-counters.js';
import { loopsOf, mountDevice, signaturesOf, withLoop, type PoolDisk } from './pool-disk.js';
import { MIN_POOL_BYTES } from './size-plan.js';
import { PoolError } from './volume-pool.js';

const TIMEOUT_MS = 72 * 3_600_000;

export class PoolMove {
  private readonly note: string;

  constructor(
    private readonly disk: PoolDisk,
    private readonly file: string,
    private readonly device: string,
  ) {
    this.note = `${file}.moving`;
  }

  /** Whether the device is a part of the pool. */
  async hasBegun(): Promise<boolean> {
    const uuid = await readFile(this.note, 'utf8').catch(unlessMissing);
    return uuid !== undefined && (await signaturesOf(this.disk.command, this.device)).some((one) => one.uuid === uuid);
  }

  /** Mounts a pool whose move has begun. */
  async mount(): Promise<void> {
    const { disk, file, device } = this;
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
    const [found] = await signaturesOf(command, this.device);
    if (found) throw new PoolError('ERR_POOL', `${this.device} holds ${found.type}, which is left alone`);
    const bytes = Number(await runOrThrow(command, 'blockdev', ['--getsize64', this.device]));
    const needed = Math.ceil(1.1 * counters.usedBytes()) + MIN_POOL_BYTES;
    if (!(bytes >= needed))
      throw new PoolError('ERR_POOL_FULL', `${this.device} is smaller than ${Math.ceil(needed / 2 ** 20)} MiB`);
    await writeFile(this.note, counters.uuid, { flush: true });
    await syncDirectory(dirname(this.note));
    await runOrThrow(command, 'btrfs', ['device', 'add', '--nodiscard', this.device, mount], { timeoutMs: TIMEOUT_MS });
  }

  /** Moves the data, and deletes the file once the kernel has let go of it. */
  async finish(counters: BtrfsCounters, signal?: AbortSignal): Promise<void> {
    const { command, mount } = this.disk;
    const options = { timeoutMs: TIMEOUT_MS, ...(signal && { signal }) };
    const isInPool = (loop: string) => counters.devices().includes(basename(loop));
    for (const loop of (await loopsOf(command, this.file)).filter(isInPool))
      await runOrThrow(command, 'btrfs', ['device', 'remove', loop, mount], options);
    if (counters.devices().length !== 1 || !(await this.isMember(counters)) || !(await this.hasBegun()))
      throw new PoolError('ERR_POOL', `${this.file} is kept, because the pool is not on ${this.device} alone`);
    await rm(this.file, { force: true });
    await rm(this.note);
  }

  async isMember(counters: BtrfsCounters): Promise<boolean> {
    return counters.devices().includes(basename(await realpath(this.device)));
  }
}
