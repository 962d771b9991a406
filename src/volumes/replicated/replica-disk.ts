/**
 * A machine's disk as replication sees it. The real one is a btrfs pool with its trash, and the simulator has its own.
 */
import { mkdir, open, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { renameForGood } from '../../base/directories.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Gauge } from '../../base/progress.js';
import type { Command } from '../../platform/host/command.js';
import { diskProgress } from '../../platform/host/disk-progress.js';
import { refusesWrites } from '../../platform/host/mounts.js';
import { loadingNameOf } from '../archives/volume-archives.js';
import { totalOf } from '../pool/extents.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { checkVolumeName } from '../pool/volume-pool.js';
import type { Disposal, Trash } from '../trash/trash.js';
import { lineageText, parseLineage, withHead, type Lineage } from './lineage.js';
import type { SnapshotNumber } from './snapshot-number.js';
import type { Snapshots } from './snapshots.js';

export type SnapshotStore = Pick<
  Snapshots,
  'list' | 'take' | 'takeTogether' | 'hasChanged' | 'send' | 'receive' | 'stage' | 'commit' | 'prune' | 'shed'
>;

/** The data of a snapshot that its volume has overwritten or deleted since. */
export interface Pin {
  readonly number: SnapshotNumber;
  readonly bytes: number;
}

export interface ReplicaDisk {
  snapshots(): Promise<SnapshotStore>;
  /** The complete snapshots of a volume. Creates no pool. */
  list(volume: string): Promise<SnapshotNumber[]>;
  hasVolume(volume: string): Promise<boolean>;
  /** True only with proof that the snapshot has all that the volume has. */
  isAllIn(volume: string, snapshot: SnapshotNumber): Promise<boolean>;
  /** An estimate for each snapshot, as of the pool's last commit. Empty if the volume itself is not here. */
  pins(volume: string): Promise<Pin[]>;
  /** Includes what the pool can grow by. Creates no pool. */
  freeBytes(): Promise<number>;
  /** Whether the whole pool refuses writes. */
  isReadOnly(): Promise<boolean>;
  /** Throws if the pool cannot be read. With `writes`, it waits until all pending writes have succeeded or failed. */
  probe(writes: boolean): Promise<void>;
  /** Counts the writes that the pool's disk completes. */
  writeProgress(): Gauge;
  lineageOf(volume: string): Promise<Lineage>;
  /** Atomic and durable. */
  saveLineage(volume: string, lineage: Lineage): Promise<void>;
  /** Makes the volume, which must not exist, from a snapshot. */
  restore(volume: string, from: SnapshotNumber, bytes: number): Promise<void>;
  /** Moves the volume to the trash. Without a disposal it is erased: a snapshot here must have all of it. */
  removeVolume(volume: string, disposal: Disposal | undefined): Promise<void>;
  /** The same for a snapshot. Without a disposal, something that descends from it must be in the trash. */
  removeSnapshot(volume: string, number: SnapshotNumber, disposal: Disposal | undefined): Promise<void>;
}

export interface PoolReplicaDiskDeps {
  readonly command: Command;
  readonly log: Logger;
  readonly pool: MachinePool;
  readonly trash: Pick<Trash, 'put' | 'putSnapshot' | 'eraseScratch'>;
  readonly snapshots: () => Promise<Snapshots>;
}

/** A write that hangs cannot be killed, so another would only queue behind it. */
const PROBE_MS = 24 * 3_600_000;

/** While btrfs does not count, this share of a volume that has changed is taken to be overwritten. */
const ASSUMED_SHARE = 1 / 8;

export class PoolReplicaDisk implements ReplicaDisk {
  constructor(private readonly deps: PoolReplicaDiskDeps) {}

  snapshots(): Promise<Snapshots> {
    return this.deps.snapshots();
  }

  async list(volume: string): Promise<SnapshotNumber[]> {
    return (await this.deps.pool.hasBtrfs()) ? (await this.snapshots()).list(volume) : [];
  }

  async hasVolume(volume: string): Promise<boolean> {
    return (await this.deps.pool.find(volume)) !== undefined;
  }

  async isAllIn(volume: string, snapshot: SnapshotNumber): Promise<boolean> {
    const { log, pool } = this.deps;
    try {
      const path = await pool.find(volume);
      // No snapshot has the subvolumes that a pod has created.
      if (path === undefined || (await pool.extents.quotas(path)).nested.length > 0) return false;
      return await (await this.snapshots()).equals(volume, snapshot);
    } catch (error) {
      log.warn('failed to compare a volume with its snapshot', { volume, error: errorText(error) });
      return false;
    }
  }

  async pins(volume: string): Promise<Pin[]> {
    const { pool } = this.deps;
    const numbers = await this.list(volume);
    const path = numbers.length > 0 ? await pool.find(volume) : undefined;
    if (path === undefined) return [];
    const live = await pool.extents.quotas(path);
    const pins: Pin[] = [];
    let liveBytes: number | undefined;
    for (const number of numbers) {
      const snapshot = await (await this.snapshots()).pathOf(volume, number);
      const quotas = await pool.extents.quotas(snapshot);
      let bytes = 0;
      if (live.isCounted && quotas.isCounted) {
        // What two snapshots have in common is exclusive to neither.
        bytes = Math.max(quotas.own.exclusive, quotas.own.referenced - (live.own.referenced - live.own.exclusive));
      } else if (live.generation > quotas.generation) {
        const referenced = totalOf(await pool.extents.sizes(snapshot, quotas));
        liveBytes ??= totalOf(await pool.extents.sizes(path, live));
        bytes = Math.max(referenced - liveBytes, referenced * ASSUMED_SHARE);
      }
      pins.push({ number, bytes });
    }
    return pins;
  }

  async freeBytes(): Promise<number> {
    const { pool } = this.deps;
    return (await pool.hasBtrfs()) ? (await pool.space()).freeBytes : Infinity;
  }

  isReadOnly(): Promise<boolean> {
    return refusesWrites(join(this.deps.pool.mount, 'volumes'));
  }

  async probe(writes: boolean): Promise<void> {
    const { command, pool } = this.deps;
    if (!(await pool.hasBtrfs())) return;
    const note = (error: unknown) =>
      this.deps.log.debug('failed to probe the volume pool', { error: errorText(error) });
    // Only the outcome counts. An agent that is short of descriptors or processes says nothing about a mounted pool.
    await pool.btrfs().catch(note);
    await readdir(join(pool.mount, 'volumes')).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT' || error.code === 'EIO') throw error;
      note(error);
    });
    // A pool with nothing to write is left alone. Another process waits, because a thread that hangs would keep this
    // agent from exiting.
    if (writes) await command.run('sync', ['-f', pool.mount], { timeoutMs: PROBE_MS }).catch(note);
    // A frozen file system has nothing to sync. This waits for write access, and then fails without a write.
    await command.run('rmdir', [join(pool.mount, '.skein-never-created')], { timeoutMs: PROBE_MS }).catch(note);
  }

  writeProgress(): Gauge {
    return diskProgress(this.deps.pool.mount, 'writes');
  }

  async lineageOf(volume: string): Promise<Lineage> {
    if (!(await this.deps.pool.hasBtrfs())) return [];
    const text = await readFile(join(await this.directory(volume), volume), 'utf8').catch(
      (error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') return undefined;
        throw error;
      },
    );
    return parseLineage(text);
  }

  async saveLineage(volume: string, lineage: Lineage): Promise<void> {
    // The snapshots themselves say how far the current term has come, so the file changes once per term.
    const text = lineageText(withHead(lineage, 0));
    if (text === lineageText(await this.lineageOf(volume))) return;
    const directory = await this.directory(volume);
    if (text === '') return rm(join(directory, volume), { force: true });
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const file = await open(join(directory, `.${volume}`), 'w', 0o600);
    try {
      await file.writeFile(text);
      await file.sync();
    } finally {
      await file.close();
    }
    await renameForGood(join(directory, `.${volume}`), join(directory, volume));
  }

  async restore(volume: string, from: SnapshotNumber, bytes: number): Promise<void> {
    await this.restoreFrom(volume, await (await this.snapshots()).pathOf(volume, from), bytes);
  }

  async restoreFrom(volume: string, path: string, bytes: number): Promise<void> {
    const { pool } = await this.deps.pool.btrfs();
    await pool.restore(volume, bytes, path);
  }

  async removeVolume(volume: string, disposal: Disposal | undefined): Promise<void> {
    const { pool, trash } = this.deps;
    if (disposal) await trash.put(volume, disposal);
    else await pool.remove(volume);
    // Left by an agent that was killed while it loaded an archive.
    await trash.eraseScratch(loadingNameOf(volume));
  }

  async removeSnapshot(volume: string, number: SnapshotNumber, disposal: Disposal | undefined): Promise<void> {
    const snapshots = await this.snapshots();
    if (disposal) await this.deps.trash.putSnapshot(await snapshots.pathOf(volume, number), volume, disposal);
    await snapshots.remove(volume, number);
  }

  private async directory(volume: string): Promise<string> {
    checkVolumeName(volume);
    return join((await this.deps.pool.btrfs()).root, 'lineages');
  }
}
