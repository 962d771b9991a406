/**
 * The volumes of this machine, below `<data directory>/volumes`:
 *
 * | the data directory | volumes are |
 * |---|---|
 * | anywhere, and there is a disk for volumes (`volumeDevice`) | subvolumes on it, mounted at `volumes/btrfs` |
 * | on btrfs | subvolumes, in `volumes/btrfs` |
 * | elsewhere, and this is root with btrfs-progs and loop devices | subvolumes in a file that grows, `volumes/pool.img`, mounted at `volumes/btrfs` |
 * | elsewhere | plain directories, in `volumes/plain`, without limits |
 *
 * Nothing is made before the first volume is, and nothing is unmounted when the agent ends: containers go on with what
 * they have. Volumes that were made as directories stay so when btrfs becomes available.
 */
import { constants } from 'node:fs';
import { access, mkdir, readdir, readFile, statfs } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { Command } from '../../platform/host/command.js';
import { errorText, type Logger } from '../../base/log.js';
import { exists, fallBackOn, ifMissing, unlessMissing } from '../../base/expected-errors.js';
import { isMountPoint, refusesWrites } from '../../platform/host/mounts.js';
import { exportedVolumes } from '../replicated/volume-users.js';
import { poolWriters } from '../../platform/host/writers.js';
import { eraseDirectory, eraseSubvolume, GOING } from '../trash/erase.js';
import type { Area, Room, Space } from '../trash/trash-disk.js';
import { Accounting } from './accounting.js';
import { BtrfsCounters, uuidAt } from './btrfs-counters.js';
import { BtrfsPool } from './btrfs-pool.js';
import { DirectoryPool } from './directory-pool.js';
import { DirtyLimit } from './dirty-limit.js';
import { Extents, totalOf } from './extents.js';
import { spaceAt } from './file-blocks.js';
import { PoolDevice } from './pool-device.js';
import { loopsOf, mountDevice, mountFile } from './pool-disk.js';
import { PoolFile } from './pool-file.js';
import { deviceAt, mountedVolumes, unmountEverywhere } from './pool-mounts.js';
import { PoolMove } from './pool-move.js';
import { MIN_POOL_BYTES } from './size-plan.js';
import { isVolumeName, PoolError, type PoolSpace, type VolumePool, type VolumeUse } from './volume-pool.js';
import type { VolumeQuota } from './volume-quota.js';

export interface MachinePoolOptions {
  /** The node's data directory. */
  readonly root: string;
  /** The size that the file for volumes may grow to, in bytes; 0: what the disk has room for. */
  readonly fileBytes: number;
  /** A disk or partition for volumes, in place of a file. */
  readonly device?: string;
}

/** What keeps the volumes of a pool busy. */
export interface PoolUsers {
  /** Stops serving a volume over NFS. */
  unexport(volume: string): Promise<void>;
  /** Kills the processes that have a mount whose line in mountinfo(5) matches a basic regular expression. */
  kill(volume: string, mounts: string): Promise<void>;
}

const BTRFS_MAGIC = 0x9123683e;
/** One turn of reclaiming moves at most this much. */
const MAX_MOVED_BYTES = 256 * 2 ** 20;
/** What reclaiming leaves free in the pool. */
const SPARED_BYTES = 32 * 2 ** 20;

export const poolMountIn = (dataDir: string): string => join(dataDir, 'volumes', 'btrfs');

export class MachinePool implements VolumePool, PoolSpace {
  private readonly plain: string;
  /** Where the volumes' btrfs is mounted, when there is one. */
  readonly mount: string;
  readonly extents: Extents;
  /** Defined while the pool is open, and in its file alone. */
  poolFile: PoolFile | undefined;
  /** Defined while the pool is open, and is a file system of its own. */
  dirtyLimit: DirtyLimit | undefined;
  /** Defined while the pool is open, and is a mount of its own. */
  accounting: Accounting | undefined;
  private readonly file: string;
  private readonly device: PoolDevice | undefined;
  private readonly move: PoolMove | undefined;
  /** Defined while the pool is open, and has a file. */
  private counters: BtrfsCounters | undefined;
  /** Settled once it was tried; a pool that could not be opened is tried again. */
  private opened: Promise<VolumePool> | undefined;
  private limited: BtrfsPool | undefined;

  constructor(
    private readonly deps: { readonly command: Command; readonly log: Logger },
    private readonly options: MachinePoolOptions,
  ) {
    const directory = join(options.root, 'volumes');
    this.plain = join(directory, 'plain');
    this.mount = poolMountIn(options.root);
    this.file = join(directory, 'pool.img');
    if (options.device !== undefined) {
      this.device = new PoolDevice(this.disk, options.device, join(directory, 'device'));
      this.move = new PoolMove(this.disk, this.file, this.device);
    }
    this.extents = new Extents(deps.command, join(directory, 'extents'));
  }

  get unlimited(): string | undefined {
    return this.limited ? undefined : this.directories.unlimited;
  }

  async create(name: string, bytes: number, isDirectory = false): Promise<void> {
    if (await this.find(name)) return;
    if (!isDirectory) return (await this.open()).create(name, bytes);
    await mkdir(this.plain, { recursive: true, mode: 0o711 });
    await this.directories.create(name);
  }

  async find(name: string): Promise<string | undefined> {
    return (await this.holder(name))?.find(name);
  }

  async resize(name: string, bytes: number): Promise<void> {
    await (await this.holder(name))?.resize(name, bytes);
  }

  async remove(name: string): Promise<void> {
    await (await this.holder(name))?.remove(name);
  }

  async listEmpty(): Promise<string[]> {
    const limited = (await this.isMade()) ? await (await this.open()).listEmpty() : [];
    return [...new Set([...limited, ...(await this.directories.listEmpty())])];
  }

  async use(name: string, orRecent = false): Promise<VolumeUse> {
    const pool = await this.holder(name);
    if (!pool) throw new PoolError('ERR_POOL', `there is no volume ${name} on this machine`);
    try {
      return await pool.use(name, orRecent);
    } catch (error) {
      if (!(pool instanceof BtrfsPool) || !(await refusesWrites(this.mount))) throw error;
      // A btrfs that has failed may be unable to read its quotas. That it is read-only matters more than the figures.
      const { freeBytes, totalBytes } = await spaceAt(this.mount);
      return {
        usedBytes: totalBytes - freeBytes,
        capacityBytes: totalBytes,
        availableBytes: freeBytes,
        isReadOnly: true,
      };
    }
  }

  /** Undefined for a volume that is not on btrfs here, or has not been looked at yet. */
  quotaOf(name: string): VolumeQuota | undefined {
    return this.limited?.quotas.get(name);
  }

  /** See {@link BtrfsPool.adjust}. */
  async adjust(name: string, bytes: number, signal?: AbortSignal): Promise<void> {
    if (await this.isMade()) await (await this.btrfs()).pool.adjust(name, bytes, signal);
  }

  /** See {@link VolumeQuota.guard}. */
  async guard(name: string, signal?: AbortSignal): Promise<void> {
    await this.limited?.guard(name, signal);
  }

  /** Frees some of a volume's overhead. Returns the bytes moved for that, or undefined if the pool is too full. */
  async reclaim(name: string, signal: AbortSignal): Promise<number | undefined> {
    // Moved data takes its room twice for as long as a snapshot has the old extent.
    const { freeBytes, totalBytes, below } = await this.room('btrfs');
    const room = Math.min(freeBytes - totalBytes / 20, below?.freeBytes ?? Infinity) - SPARED_BYTES;
    const path = await this.limited?.find(name);
    if (path === undefined || room <= 0) return undefined;
    return this.extents.reclaim(path, Math.min(MAX_MOVED_BYTES, Math.ceil(room / 2)), signal);
  }

  /** See {@link Accounting.canPause}. False until the pool is open. */
  canPauseCounting(): boolean {
    return this.accounting?.canPause === true;
  }

  async checkReserve(): Promise<void> {
    await this.limited?.checkReserve();
  }

  async checkQuotas(): Promise<void> {
    if (!this.accounting?.isPaused) await this.limited?.checkQuotas();
  }

  /** Completes the erasures that a crash or an error interrupted. */
  async finishErasing(area: Area): Promise<void> {
    const directory = area === 'plain' ? this.plain : this.subvolumes;
    for (const name of (await exists(directory)) ? await readdir(directory) : []) {
      if (!name.startsWith(GOING)) continue;
      const path = join(directory, name);
      await (area === 'plain' ? eraseDirectory(path) : eraseSubvolume(this.deps.command, path)).catch(
        (error: unknown) => this.deps.log.warn('failed to erase a volume', { path, error: errorText(error) }),
      );
    }
  }

  /** Whether the pool is a file of its own that refuses all writes, as a sparse one does after the disk was full. */
  async isFileReadOnly(): Promise<boolean> {
    return (await refusesWrites(this.mount)) && (await exists(this.file)) && (await isMountPoint(this.mount));
  }

  async freeBytesBelow(): Promise<number> {
    return (await spaceAt(this.file)).freeBytes;
  }

  /**
   * Mounts a read-only pool file again. Whoever asks for a volume meanwhile waits. Throws unless it is writable then.
   */
  async remount(users: PoolUsers): Promise<void> {
    if (await this.isFileReadOnly()) {
      // Nothing here may read the pool: a btrfs that has failed can answer every read with EIO.
      for (const volume of await exportedVolumes(this.options.root)) await users.unexport(volume);
      const unmounted = (async () => {
        for (const volume of new Set(await mountedVolumes(this.mount)))
          await users.kill(volume, await poolWriters(this.mount, volume));
        await unmountEverywhere(this.deps.command, this.mount);
      })();
      const mounted = Promise.allSettled([unmounted]).then(() => this.openOnce());
      const [unmounting] = await Promise.allSettled([unmounted, this.openWith(mounted)]);
      if (unmounting.status === 'rejected') throw unmounting.reason;
      await this.open();
      // A runtime that started a container in between has given it an empty directory below the mount point.
      const below = await deviceAt(dirname(this.mount));
      for (const volume of (await readdir(this.subvolumes)).filter(isVolumeName))
        await users.kill(volume, ` ${below} [^ ]*/btrfs/volumes/${volume}[/ ]`);
    }
    await this.open();
    if (await refusesWrites(this.mount)) throw new PoolError('ERR_POOL', 'it is still read-only: see the kernel log');
  }

  /** See {@link PoolFile.trimIfSparse}. */
  async trim(isUrgent = false): Promise<void> {
    await this.finishErasing('plain');
    if (this.limited) await this.finishErasing('btrfs');
    await this.poolFile?.trimIfSparse(isUrgent);
  }

  /** The btrfs of this machine, made if need be: for what plain directories cannot do. Throws {@link PoolError}. */
  async btrfs(): Promise<{ readonly pool: BtrfsPool; readonly root: string }> {
    const pool = await this.open();
    if (pool instanceof BtrfsPool) return { pool, root: this.mount };
    throw new PoolError('ERR_POOL', `this machine has no btrfs: ${this.why}`);
  }

  /** The directory that holds the volumes of an area. Mounts the btrfs if need be. */
  async directoryOf(area: Area): Promise<string> {
    if (area === 'plain') return this.plain;
    await this.btrfs();
    return this.subvolumes;
  }

  async room(area: Area): Promise<Room> {
    const directory = await this.directoryOf(area);
    if (area === 'plain') return spaceAt(directory);
    const room = await (this.poolFile?.room() ?? spaceAt(directory));
    return { ...room, reservedBytes: this.limited?.reservedBytes ?? 0 };
  }

  space(): Promise<Space> {
    return this.poolFile?.space() ?? spaceAt(this.mount);
  }

  async makeRoom(comingBytes = 0): Promise<void> {
    await this.poolFile?.grow({ comingBytes }).catch((error: unknown) => {
      this.deps.log.warn('failed to grow the volume pool', { error: errorText(error) });
    });
  }

  async uncountedBytes(subvolume: string, signal?: AbortSignal): Promise<number | undefined> {
    const quotas = await this.extents.quotas(subvolume);
    return quotas.isCounted ? undefined : totalOf(await this.extents.sizes(subvolume, quotas, signal));
  }

  /** Whether {@link moveToDevice} has work to do. */
  get isMisplaced(): boolean {
    return this.move !== undefined && this.counters !== undefined;
  }

  /** Moves an open pool from its file to `volumeDevice`, and returns that. Undefined if there is nothing to move. */
  async moveToDevice(signal?: AbortSignal): Promise<string | undefined> {
    const { move, counters } = this;
    if (!move || !counters) return undefined;
    await move.begin(counters);
    this.poolFile = undefined;
    await move.finish(counters, signal);
    this.counters = undefined;
    return this.options.device;
  }

  /** Whether there is a btrfs already. */
  async hasBtrfs(): Promise<boolean> {
    return this.isMade();
  }

  private why = 'not looked at yet';
  private get directories(): DirectoryPool {
    return new DirectoryPool(this.deps.command, this.plain, this.why);
  }

  /** Which pool has the volume. What is on disk is opened for it; nothing is made. */
  private async holder(name: string): Promise<VolumePool | undefined> {
    if (await this.directories.find(name)) return this.directories;
    if (!(await this.isMade())) return undefined;
    const pool = await this.open();
    return (await pool.find(name)) ? pool : undefined;
  }

  private get subvolumes(): string {
    return join(this.mount, 'volumes');
  }

  private async isMade(): Promise<boolean> {
    return this.options.device !== undefined || (await exists(this.file)) || (await exists(this.subvolumes));
  }

  private open(): Promise<VolumePool> {
    return this.opened ?? this.openWith(this.openOnce());
  }

  private openWith(opening: Promise<VolumePool>): Promise<VolumePool> {
    this.opened = opening.catch((error: unknown) => {
      this.opened = undefined;
      throw error;
    });
    return this.opened;
  }

  private async openOnce(): Promise<VolumePool> {
    const made = await this.isMade();
    const problem = await this.problem();
    if (problem !== undefined) {
      // A new directory must never be created beside data that is only temporarily unreachable.
      if (made) throw new PoolError('ERR_POOL', `the volumes of this machine cannot be opened: ${problem}`);
      this.why = problem;
      await mkdir(this.plain, { recursive: true, mode: 0o711 });
      return this.directories;
    }
    await mkdir(this.mount, { recursive: true, mode: 0o711 });
    this.poolFile = this.counters = this.dirtyLimit = this.accounting = undefined;
    if (!(await isMountPoint(this.mount))) await this.mountPool();
    await this.rememberDevice();
    const pool = new BtrfsPool(this.deps.command, this.subvolumes, this.deps.log, this.extents, this);
    await pool.prepare();
    // This is skipped on a file system that others use too.
    const uuid = (await isMountPoint(this.mount)) ? await uuidAt(this.deps.command, this.mount) : undefined;
    if (uuid !== undefined) {
      const counters = new BtrfsCounters(uuid);
      if (await exists(this.file)) await this.openFile(pool, counters);
      // A subvolume of the machine's own btrfs may be mounted here too.
      const isOwn = this.counters !== undefined || this.options.device !== undefined;
      if (isOwn) this.dirtyLimit = new DirtyLimit(this.deps.log, counters);
      this.accounting = await Accounting.open(this.disk, counters, isOwn);
    }
    this.limited = pool;
    return pool;
  }

  private get disk() {
    return { ...this.deps, mount: this.mount };
  }

  /** Nothing is mounted over volumes that are in the data directory's own btrfs. */
  private async mountPool(): Promise<void> {
    const { device } = this;
    const hasFile = await exists(this.file);
    const hasSubvolumes = await exists(this.subvolumes);
    if (device !== undefined && !hasFile && !hasSubvolumes) return mountDevice(this.disk, await device.toMount());
    if (await isBtrfs(this.mount)) {
      if (device !== undefined)
        this.deps.log.warn('ignoring volumeDevice: the volumes are on the btrfs of the data directory', {
          device: device.name,
        });
    } else if (await this.move?.hasBegun()) await this.move?.mount();
    else await mountFile(this.disk, this.file, () => this.fileSize());
  }

  /** This also covers a pool that was mounted already. A full disk must not keep the pool from opening. */
  private async rememberDevice(): Promise<void> {
    const { command, log } = this.deps;
    if (!this.device || (await exists(this.file)) || !(await isMountPoint(this.mount))) return;
    try {
      const uuid = await uuidAt(command, this.mount);
      if (uuid !== undefined && (await this.device.has(uuid))) await this.device.remember(uuid);
    } catch (error) {
      log.warn('failed to record the disk of the volume pool', { error: errorText(error) });
    }
  }

  /** A file is resized only if it is the one device of the mounted btrfs. */
  private async openFile(pool: BtrfsPool, counters: BtrfsCounters): Promise<void> {
    const { command, log } = this.deps;
    const devices = counters.devices();
    const loops = await loopsOf(command, this.file);
    const isInFile = devices.length === 1 && loops.some((loop) => basename(loop) === devices[0]);
    if (isInFile || (await this.move?.hasBegun())) this.counters = counters;
    if (!isInFile) return;
    // A pool whose volumes cannot be measured must still grow.
    const claimedBytes = () =>
      pool.claimedBytes().catch((error: unknown) => {
        log.debug('failed to measure the volumes', { error: errorText(error) });
        return Infinity;
      });
    const options = { file: this.file, mount: this.mount, settingBytes: this.options.fileBytes };
    this.poolFile = await PoolFile.open({ command, log, counters, claimedBytes }, options);
  }

  /** The length of a new file, which is the capacity that the pool has at least. */
  private async fileSize(): Promise<number> {
    const { bavail, bsize } = await statfs(this.options.root);
    const free = bavail * bsize;
    const bytes = this.options.fileBytes || Math.floor(free / 2 / 2 ** 20) * 2 ** 20;
    if (bytes >= MIN_POOL_BYTES) return bytes;
    const text = `only ${Math.floor(free / 2 ** 20)} MiB are free for volumes`;
    throw new PoolError('ERR_POOL_FULL', text);
  }

  /** Why there can be no btrfs here; undefined when there can. */
  private async problem(): Promise<string | undefined> {
    if (process.getuid?.() !== 0) return 'the agent does not run as root';
    if (!(await this.deps.command.run('btrfs', ['--version']).catch(unlessMissing)))
      return 'btrfs is not installed (Debian: btrfs-progs)';
    if (await isBtrfs(this.options.root)) return undefined;
    const loop = await access('/dev/loop-control', constants.W_OK).then(
      () => true,
      fallBackOn(['ENOENT', 'EACCES', 'EPERM', 'EROFS'], false),
    );
    if (!loop && this.options.device === undefined)
      return 'the data directory is not on btrfs, and there are no loop devices';
    const known = await readFile('/proc/filesystems', 'utf8').catch(ifMissing(''));
    if (/\bbtrfs$/m.test(known)) return undefined;
    const { code } = await this.deps.command.run('modprobe', ['btrfs']).catch(ifMissing({ code: 1 }));
    return code === 0 ? undefined : 'the kernel has no btrfs';
  }
}

const isBtrfs = async (path: string) => (await statfs(path)).type === BTRFS_MAGIC;
