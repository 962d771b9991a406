/**
 * The trash on a machine's pool. An entry lies beside the volumes: its data is `.trash-<id>`, and its record is
 * `.record-<id>`. A rename within one directory is atomic, needs no room for data, and is the only rename that btrfs
 * allows for a read-only subvolume.
 *
 * A record is written before its data arrives and removed after its data has left, so a crash leaves at worst a record
 * without data, which {@link PoolTrashDisk.load} removes.
 */
import { open, opendir, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { renameForGood, syncDirectory } from '../../base/directories.js';
import { errorText } from '../../base/log.js';
import { ifMissing } from '../../base/expected-errors.js';
import { isTrashId, parseTrashRecord, type TrashRecord } from '../../api/storage/trash.js';
import { totalOf } from '../pool/extents.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { checkVolumeName, isVolumeName, PoolError } from '../pool/volume-pool.js';
import { eraseDirectory, eraseSubvolume, GOING } from './erase.js';
import type { Area, Room, StoredEntry, TrashDisk, Weight } from './trash-disk.js';

export const DATA = '.trash-';
const RECORD = '.record-';
const NEW_RECORD = '.new-record';
const waitingFor = (disk: string) => ({ timeoutMs: 120_000, disk });

export class PoolTrashDisk implements TrashDisk {
  constructor(
    private readonly command: Command,
    private readonly pool: MachinePool,
  ) {}

  async inspect(volume: string): ReturnType<TrashDisk['inspect']> {
    const path = await this.pool.find(volume);
    if (path === undefined) return undefined;
    const directory = await opendir(path);
    try {
      return { area: path.startsWith(this.pool.mount) ? 'btrfs' : 'plain', isEmpty: (await directory.read()) === null };
    } finally {
      await directory.close();
    }
  }

  async volumes(): Promise<string[]> {
    const names: string[] = [];
    for (const area of await this.areas())
      names.push(...(await readdir(await this.pool.directoryOf(area)).catch(ifMissing<string[]>([]))));
    return [...new Set(names)].filter(isVolumeName);
  }

  async volumeBytes(volume: string): Promise<number> {
    const path = await this.pool.find(volume);
    if (path === undefined) throw new PoolError('ERR_POOL', `there is no volume ${volume} on this machine`);
    const { ownBytes, sharedBytes } = await this.weightAt(path.startsWith(this.pool.mount) ? 'btrfs' : 'plain', path);
    return ownBytes + sharedBytes;
  }

  async load(): Promise<StoredEntry[]> {
    const entries: StoredEntry[] = [];
    for (const area of await this.areas()) {
      const directory = await this.pool.directoryOf(area);
      const names = await readdir(directory).catch(ifMissing<string[]>([]));
      const idsWith = (prefix: string) =>
        names.flatMap((name) => (name.startsWith(prefix) ? [name.slice(prefix.length)] : [])).filter(isTrashId);
      const ids = new Set(idsWith(DATA));
      for (const id of ids) {
        const text = await readFile(join(directory, RECORD + id), 'utf8').catch(ifMissing(''));
        const record = parseTrashRecord(text);
        entries.push({ id, area, record: record?.id === id ? record : undefined });
      }
      for (const id of idsWith(RECORD)) if (!ids.has(id)) await rm(join(directory, RECORD + id), { force: true });
    }
    return entries;
  }

  async write(area: Area, record: TrashRecord): Promise<void> {
    const directory = await this.pool.directoryOf(area);
    try {
      const file = await open(join(directory, NEW_RECORD), 'w', 0o600);
      try {
        await file.writeFile(JSON.stringify(record));
        await file.sync();
      } finally {
        await file.close();
      }
      await renameForGood(join(directory, NEW_RECORD), join(directory, RECORD + record.id));
    } catch (error) {
      const isFull = ['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '');
      throw new PoolError(isFull ? 'ERR_POOL_FULL' : 'ERR_POOL', errorText(error), { cause: error });
    }
  }

  async moveIn(area: Area, volume: string, id: string): Promise<void> {
    checkVolumeName(volume);
    await renameForGood(join(await this.pool.directoryOf(area), volume), await this.pathOf(area, id));
  }

  async moveSnapshotIn(path: string, id: string): Promise<void> {
    // A writable snapshot drops the received UUID, so `btrfs receive` never takes the entry for the parent of a copy.
    await this.btrfs('subvolume', 'snapshot', path, await this.pathOf('btrfs', id));
    await syncDirectory(await this.pool.directoryOf('btrfs'));
    await eraseSubvolume(this.command, path);
  }

  async moveOut(area: Area, id: string, volume: string, bytes: number): Promise<void> {
    checkVolumeName(volume);
    const directory = await this.pool.directoryOf(area);
    const path = await this.pathOf(area, id);
    if (area === 'btrfs') {
      // The volume of a fenced writer is read-only.
      await this.btrfs('property', 'set', '-ts', path, 'ro', 'false');
      await (await this.pool.btrfs()).pool.publish(path, volume, bytes);
    } else await renameForGood(path, join(directory, volume));
    await rm(join(directory, RECORD + id), { force: true });
  }

  async erase(area: Area, id: string): Promise<void> {
    await this.eraseAt(area, await this.pathOf(area, id), id);
    await rm(join(await this.pool.directoryOf(area), RECORD + id), { force: true });
  }

  async eraseVolume(volume: string): Promise<void> {
    const path = await this.pool.find(volume);
    if (path !== undefined) await this.eraseAt(path.startsWith(this.pool.mount) ? 'btrfs' : 'plain', path, volume);
  }

  async settle(area: Area): Promise<void> {
    await this.pool.finishErasing(area);
    if (area === 'plain') return;
    const directory = await this.pool.directoryOf(area);
    // btrfs frees the extents of a deleted subvolume in the background, starting with the next commit.
    await this.btrfs('filesystem', 'sync', directory);
    await this.btrfs('subvolume', 'sync', directory);
    await this.btrfs('filesystem', 'sync', directory);
    await this.pool.trim(true);
  }

  room(area: Area): Promise<Room> {
    return this.pool.room(area);
  }

  async weigh(area: Area, id: string): Promise<Weight> {
    return this.weightAt(area, await this.pathOf(area, id));
  }

  private async areas(): Promise<Area[]> {
    return (await this.pool.hasBtrfs()) ? ['plain', 'btrfs'] : ['plain'];
  }

  private async weightAt(area: Area, path: string): Promise<Weight> {
    if (area === 'btrfs') {
      // Quotas count only what is committed.
      await this.btrfs('filesystem', 'sync', path);
      const counts = await this.pool.extents.weights(path);
      const ownBytes = totalOf(counts, 'exclusive');
      return { ownBytes, sharedBytes: totalOf(counts) - ownBytes };
    }
    const text = await runOrThrow(this.command, 'du', ['-sx', '--block-size=1', path], waitingFor(path));
    return { ownBytes: Number.parseInt(text, 10), sharedBytes: 0 };
  }

  /** The data is renamed first, so that half of it cannot be restored after a crash. */
  private async eraseAt(area: Area, path: string, name: string): Promise<void> {
    const going = join(await this.pool.directoryOf(area), GOING + name.slice(0, 200));
    const erase = () => (area === 'btrfs' ? eraseSubvolume(this.command, going) : eraseDirectory(going));
    await erase();
    await renameForGood(path, going);
    await erase();
  }

  private async pathOf(area: Area, id: string): Promise<string> {
    if (!isTrashId(id)) throw new PoolError('ERR_POOL', `invalid trash id ${JSON.stringify(id)}`);
    return join(await this.pool.directoryOf(area), DATA + id);
  }

  private btrfs(...args: readonly string[]): Promise<string> {
    return runOrThrow(this.command, 'btrfs', args, waitingFor(this.pool.mount));
  }
}
