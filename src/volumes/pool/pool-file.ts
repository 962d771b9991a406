/**
 * Keeps the btrfs in a pool file within the blocks that the file owns, and gives it the size that `size-plan.ts`
 * decides (ADR 72).
 *
 * Guarantees, once {@link PoolFile.own} has succeeded: no write of the btrfs needs a new block of the disk. Blocks are
 * taken before the btrfs grows, and released after it has shrunk, so an interruption leaves at most some blocks too
 * many. Nothing is guaranteed on a disk that cannot allocate ahead: the file stays sparse there.
 */
import { readFile, stat, statfs, truncate, writeFile } from 'node:fs/promises';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { errorText, type Logger } from '../../base/log.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import type { Room, Space } from '../trash/trash-disk.js';
import type { BtrfsCounters } from './btrfs-counters.js';
import { FileBlocks, spaceAt } from './file-blocks.js';
import {
  capacityOf,
  grownSize,
  lacksMetadata,
  largestChunkOf,
  largestSize,
  MARGIN_BYTES,
  ownableSize,
  shrunkSize,
  sparedOf,
  type Demand,
  type FileState,
} from './size-plan.js';
import { PoolError } from './volume-pool.js';

export interface PoolFileDeps {
  readonly command: Command;
  readonly log: Logger;
  readonly counters: BtrfsCounters;
  /** The sizes of all volumes together. */
  readonly claimedBytes: () => Promise<number>;
}

export interface PoolFileOptions {
  readonly file: string;
  readonly mount: string;
  /** See {@link FileState.settingBytes}. */
  readonly settingBytes: number;
}

const MIB = 2 ** 20;
/** A resize may have to wait for another operation. */
const STALL_MS = 30 * 60_000;
/** A sparse file is trimmed when it has this share of its length unused. */
const MAX_UNUSED_SHARE = 1 / 8;
/** Takes the place of that share if it is less. */
const MAX_UNUSED_BYTES = 2 ** 30;
/** Smaller gaps stay with a sparse file: what is written there again costs the disk below no new extents. */
const MIN_TRIM = '4M';

export class PoolFile {
  private readonly turns = new KeyedMutex();
  private readonly blocks: FileBlocks;
  private canAllocate = false;
  /** The file owns every block of the btrfs. */
  private isOwned = false;
  private isConverting = false;
  /** The size at which {@link reserveMetadata} last acted. */
  private reservedAtBytes = 0;

  private constructor(
    private readonly deps: PoolFileDeps,
    private readonly options: PoolFileOptions,
  ) {
    this.blocks = new FileBlocks(deps.command, options.file);
  }

  /** Takes charge of a mounted pool. This is quick, and leaves a sparse pool to {@link own}. */
  static async open(deps: PoolFileDeps, options: PoolFileOptions): Promise<PoolFile> {
    const pool = new PoolFile(deps, options);
    pool.canAllocate = await pool.blocks.canAllocate();
    const { ownedBytes, sizeBytes } = await pool.measure();
    // More than that may be blocks beyond the end of the btrfs, which would hide as many holes in it.
    if (pool.canAllocate && ownedBytes >= sizeBytes && ownedBytes < sizeBytes + MIB) await pool.markOwned();
    return pool;
  }

  /** Changes when something is written or deleted. Cheap enough to be called several times a second. */
  activity(): number {
    return this.deps.counters.activity();
  }

  async state(): Promise<FileState> {
    return { ...(await this.measure()), claimedBytes: await this.deps.claimedBytes() };
  }

  /** The capacity, and the room that the pool has or can get from the disk now. */
  async space(): Promise<Space> {
    const state = await this.measure();
    const { freeBytes } = await spaceAt(this.options.mount);
    const gainBytes = this.canAllocate && !this.isOwned ? 0 : largestSize(state) - state.sizeBytes;
    return { totalBytes: capacityOf(state), freeBytes: freeBytes + Math.max(0, gainBytes) };
  }

  /** For the trash: the pool as if it had grown to its capacity, and the disk as if the pool took only what it uses. */
  async room(): Promise<Required<Omit<Room, 'reservedBytes'>>> {
    const state = await this.measure();
    const { freeBytes } = await spaceAt(this.options.mount);
    const totalBytes = capacityOf(state);
    const below = { ...state.disk, freeBytes: state.disk.freeBytes + (this.isOwned ? freeBytes : 0) };
    return { totalBytes, freeBytes: freeBytes + totalBytes - state.sizeBytes, below };
  }

  /** Grows the pool if it is short of room and the disk has some. Never waits for a conversion. */
  async grow(demand: Demand = {}): Promise<void> {
    if (this.canAllocate && !this.isOwned) return;
    if (grownSize(await this.state(), demand) === undefined) return;
    await this.turns.take('', async () => {
      const state = await this.state();
      const size = grownSize(state, demand);
      const [device, ...others] = this.deps.counters.devices();
      if (size === undefined || others.length > 0) return;
      if (size > state.lengthBytes) await truncate(this.options.file, size);
      // The loop device may be shorter than the file after an interruption too.
      await runOrThrow(this.deps.command, 'losetup', ['--set-capacity', `/dev/${device}`]);
      try {
        // The commit that makes the new size durable flushes the file, and with it the allocation.
        if (!this.canAllocate || (await this.blocks.allocate(state.sizeBytes, size, sparedOf(state.disk) / 2)))
          await this.resize(size);
      } finally {
        if (this.canAllocate && (await this.measure()).sizeBytes < size) await this.shrinkTo(state.sizeBytes);
      }
    });
  }

  /** Gives a pool that has grown the room for metadata that one created at this size would have. */
  async reserveMetadata(signal?: AbortSignal): Promise<void> {
    const state = await this.measure();
    if (!this.isOwned || state.sizeBytes === this.reservedAtBytes) return;
    if (!lacksMetadata(state, this.deps.counters.metadataBytes())) return;
    this.reservedAtBytes = state.sizeBytes;
    // The filter leaves out the system chunk.
    await this.turns.take('', () => this.btrfs(['balance', 'start', '--force', '-m', '-susage=0'], signal));
  }

  /** Gives the unused room of a sparse file back to the disk. @param isUrgent also when that is little. */
  async trimIfSparse(isUrgent: boolean): Promise<void> {
    if (this.isOwned) return;
    const { ownedBytes, usedBytes, lengthBytes } = await this.measure();
    const isMuch = ownedBytes - usedBytes >= Math.min(MAX_UNUSED_BYTES, lengthBytes * MAX_UNUSED_SHARE);
    // A conversion needs the blocks that it has allocated.
    if ((isUrgent || isMuch) && !this.isConverting) await this.turns.take('', () => this.trim());
  }

  /** Gives unused room back to the disk. This moves data, and can take long. */
  async shrink(signal?: AbortSignal): Promise<void> {
    // The pool cannot grow while it shrinks, so growth gets a turn after each step.
    const step = async (hasBegun: boolean) => {
      const state = await this.state();
      const size = shrunkSize(state, hasBegun);
      if (size === undefined || this.deps.counters.devices().length > 1) return false;
      const withoutChunks = state.chunkBytes + size - state.usedBytes;
      return this.compactTo(Math.max(size, Math.min(withoutChunks, state.sizeBytes - largestChunkOf(state))), signal);
    };
    for (let last = Infinity; this.isOwned;) {
      const { sizeBytes } = await this.measure();
      if (sizeBytes >= last || !(await this.turns.take('', () => step(last < Infinity)))) return;
      last = sizeBytes;
    }
  }

  /**
   * Makes the file own every block of the btrfs: converts a sparse pool, and fills holes that were punched since.
   * Throws {@link PoolError} with the reason if that is not possible now.
   */
  async own(signal?: AbortSignal): Promise<void> {
    if (!this.canAllocate) throw new PoolError('ERR_POOL', 'the file system below it cannot allocate blocks ahead');
    const found = await this.measure();
    if (this.isOwned && found.ownedBytes >= found.sizeBytes) return;
    this.isConverting = true;
    const converting = this.turns.take('', async () => {
      if (this.deps.counters.devices().length > 1) throw new PoolError('ERR_POOL', 'it has several devices');
      this.isOwned = false;
      await this.releaseEnd(signal);
      if (!(await this.allocateAll(signal))) {
        await this.moveToFront(signal);
        if (!(await this.allocateAll(signal))) throw await this.giveUp();
      }
      await this.markOwned();
      const megabytes = (await this.measure()).sizeBytes / MIB;
      this.deps.log.info('allocated the volume pool file', { file: this.options.file, megabytes });
    });
    await converting.finally(() => (this.isConverting = false));
  }

  /** Releases what an interrupted resize has left beyond the end of the btrfs. */
  private async releaseEnd(signal: AbortSignal | undefined): Promise<void> {
    const { sizeBytes, ownedBytes, disk } = await this.measure();
    // This takes a commit, which would turn a sparse pool on a full disk read-only.
    if (ownedBytes >= sizeBytes || disk.freeBytes >= 8 * MARGIN_BYTES) await this.shrinkTo(sizeBytes, signal);
  }

  /** Allocates the front of the file, and then shrinks the btrfs to it, so that moved data lands on owned blocks. */
  private async allocateAll(signal: AbortSignal | undefined): Promise<boolean> {
    let state = await this.state();
    if (state.ownedBytes >= state.sizeBytes) {
      // The count includes the file's extent tree, so small holes may be left. A full disk cannot fill them.
      if (state.disk.freeBytes >= 8 * MARGIN_BYTES) await this.blocks.allocate(0, state.sizeBytes, 0, signal);
      return true;
    }
    if (state.disk.freeBytes - sparedOf(state.disk) < ownableSize(state)) {
      await this.trim();
      state = await this.state();
    }
    const size = ownableSize(state);
    const leftBytes = state.ownedBytes + state.disk.freeBytes - size;
    if (leftBytes < MARGIN_BYTES) return false;
    const sparedBytes = Math.min(sparedOf(state.disk), leftBytes) / 2;
    return (await this.blocks.allocate(0, size, sparedBytes, signal)) && this.tryShrinkTo(size, signal);
  }

  /** For a disk that cannot hold the data twice: each step releases the blocks whose data it has moved. */
  private async moveToFront(signal: AbortSignal | undefined): Promise<void> {
    await this.trim();
    const size = ownableSize(await this.state());
    for (let failures = 0; failures < 3;) {
      const state = await this.measure();
      // Moved data is written to holes here. If the disk ran full, the pool would turn read-only. A step moves what it
      // cuts off, and the rest of the chunk that it cuts through.
      const chunk = largestChunkOf(state);
      const room = state.disk.freeBytes - MARGIN_BYTES;
      const step = room >= state.usedBytes ? chunk : Math.min(chunk, room - chunk);
      if (state.sizeBytes <= size || step < MARGIN_BYTES) return;
      // After a step has failed, a chunk is dissolved and the step is tried once more.
      if (failures === 1) await this.dissolveChunk(signal);
      const hasShrunk = failures !== 1 && (await this.tryShrinkTo(Math.max(size, state.sizeBytes - step), signal));
      failures = hasShrunk ? 0 : failures + 1;
      if (!hasShrunk) await this.trim();
    }
  }

  /** A pool that stays sparse needs the free blocks of the disk more than blocks that it may never write to. */
  private async giveUp(): Promise<PoolError> {
    await this.trim();
    const free = Math.floor((await spaceAt(this.options.file)).freeBytes / MIB);
    return new PoolError('ERR_POOL_FULL', `the ${free} MiB that are free on the disk are too few to convert it`);
  }

  private async compactTo(bytes: number, signal: AbortSignal | undefined): Promise<boolean> {
    if (await this.tryShrinkTo(bytes, signal)) return true;
    await this.dissolveChunk(signal);
    return this.tryShrinkTo(bytes, signal);
  }

  /** A chunk can move only to room that no chunk takes. Dissolving a half-empty one makes such room. */
  private async dissolveChunk(signal: AbortSignal | undefined): Promise<void> {
    const args = ['balance', 'start', '-dusage=75,limit=1', this.options.mount];
    await this.deps.command.run('btrfs', args, {
      timeoutMs: STALL_MS,
      disk: this.options.mount,
      ...(signal && { signal }),
    });
  }

  private async tryShrinkTo(bytes: number, signal: AbortSignal | undefined): Promise<boolean> {
    try {
      await this.shrinkTo(Math.ceil(bytes / MIB) * MIB, signal);
      return true;
    } catch (error) {
      signal?.throwIfAborted();
      this.deps.log.debug('failed to shrink the volume pool', { error: errorText(error) });
      return false;
    }
  }

  /**
   * The resize is needed even if the btrfs seems to have that size already. It fails while another one is running, as
   * that of an agent that was killed may be, and so proves that nothing beyond the size is still in use.
   */
  private async shrinkTo(bytes: number, signal?: AbortSignal): Promise<void> {
    await this.resize(bytes, signal);
    await this.btrfs(['filesystem', 'sync'], signal);
    await this.blocks.release(bytes, (await stat(this.options.file)).size);
  }

  private resize(bytes: number, signal?: AbortSignal): Promise<void> {
    return this.btrfs(['filesystem', 'resize', String(bytes)], signal);
  }

  private async btrfs(args: readonly string[], signal: AbortSignal | undefined): Promise<void> {
    const options = { timeoutMs: STALL_MS, disk: this.options.mount, ...(signal && { signal }) };
    await runOrThrow(this.deps.command, 'btrfs', [...args, this.options.mount], options);
  }

  /** Punches holes where the btrfs is unused. That is no longer possible once the file has owned its blocks. */
  private async trim(): Promise<void> {
    const args = ['--minimum', MIN_TRIM, this.options.mount];
    const { code, stderr } = await this.deps.command.run('fstrim', args, {
      timeoutMs: STALL_MS,
      disk: this.options.mount,
    });
    if (code !== 0) this.deps.log.warn('failed to trim the volume pool', { error: stderr.trim() });
  }

  /**
   * A loop device turns a discard into a hole, and many systems run `fstrim` on all mounts every week. Some kernels
   * cannot turn discards on again. Those before 5.19 ignore the setting, and {@link own} fills the holes there.
   */
  private async markOwned(): Promise<void> {
    this.isOwned = true;
    const setting = `/sys/block/${this.deps.counters.devices()[0]}/queue/discard_max_bytes`;
    try {
      if (Number(await readFile(setting, 'latin1')) > 0) await writeFile(setting, '0', { flag: 'r+' });
    } catch (error) {
      this.deps.log.warn('failed to turn off discards for the volume pool', { error: errorText(error) });
    }
  }

  /** Leaves out the claims, which take more work to find. */
  private async measure(): Promise<FileState> {
    const { file, mount, settingBytes } = this.options;
    const { blocks, bsize } = await statfs(mount);
    const [found, disk] = await Promise.all([stat(file), spaceAt(file)]);
    return {
      sizeBytes: blocks * bsize,
      usedBytes: this.deps.counters.usedBytes(),
      chunkBytes: this.deps.counters.chunkBytes(),
      lengthBytes: found.size,
      ownedBytes: found.blocks * 512,
      disk,
      settingBytes,
      claimedBytes: 0,
    };
  }
}
