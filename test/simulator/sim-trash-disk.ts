/** The trash of a {@link SimPool}. It outlives the agent's process, and stores no records while the disk is full. */
import type { TrashRecord } from '../../src/api/storage/trash.js';
import { PoolError } from '../../src/volumes/pool/volume-pool.js';
import type { Area, Room, StoredEntry, TrashDisk, Weight } from '../../src/volumes/trash/trash-disk.js';
import type { SimPool } from './sim-pool.js';

/** The room that one record of a pod takes in the trash. */
export const RECORD_BYTES = 2 ** 17;

export class SimTrashDisk implements TrashDisk {
  /** By the id of an entry: the contents that its volume had. */
  readonly contents = new Map<string, string[]>();
  readonly records = new Map<string, TrashRecord>();

  constructor(private readonly pool: SimPool) {}

  inspect(volume: string): ReturnType<TrashDisk['inspect']> {
    const { volumes, contents } = this.pool;
    return Promise.resolve(volumes.has(volume) ? { area: 'btrfs', isEmpty: !contents.has(volume) } : undefined);
  }

  volumes(): Promise<string[]> {
    return Promise.resolve([...this.pool.volumes.keys()]);
  }

  volumeBytes(volume: string): Promise<number> {
    return Promise.resolve(this.pool.contents.get(volume)?.join('').length ?? 0);
  }

  load(): Promise<StoredEntry[]> {
    for (const id of this.records.keys()) if (!this.contents.has(id)) this.records.delete(id);
    return Promise.resolve(
      [...this.contents.keys()].map((id) => ({ id, area: 'btrfs', record: this.records.get(id) })),
    );
  }

  write(_area: Area, record: TrashRecord): Promise<void> {
    return this.change(() => {
      if (this.pool.isFull) throw new PoolError('ERR_POOL_FULL', 'no space left on device');
      this.records.set(record.id, record);
    });
  }

  moveIn(_area: Area, volume: string, id: string): Promise<void> {
    return this.change(() => {
      const { volumes, contents } = this.pool;
      if (!volumes.delete(volume)) throw new PoolError('ERR_POOL', `there is no volume ${volume} on this machine`);
      this.contents.set(id, contents.get(volume) ?? []);
      contents.delete(volume);
    });
  }

  moveSnapshotIn(): Promise<void> {
    return Promise.reject(new PoolError('ERR_POOL', 'a simulated pool has no snapshots'));
  }

  moveOut(_area: Area, id: string, volume: string, bytes: number): Promise<void> {
    return this.change(() => {
      const data = this.contents.get(id);
      if (!data) throw new PoolError('ERR_POOL', `there is no entry ${id} in the trash`);
      this.pool.volumes.set(volume, bytes);
      this.pool.contents.set(volume, data);
      this.drop(id);
    });
  }

  erase(_area: Area, id: string): Promise<void> {
    return this.change(() => this.drop(id));
  }

  eraseVolume(volume: string): Promise<void> {
    return this.change(() => {
      this.pool.volumes.delete(volume);
      this.pool.contents.delete(volume);
    });
  }

  settle(): Promise<void> {
    return Promise.resolve();
  }

  room(): Promise<Room> {
    const taken = [...this.contents.values()].reduce((sum, { length }) => sum + length * RECORD_BYTES, 0);
    return Promise.resolve({
      freeBytes: Math.max(0, this.pool.freeBytes - taken),
      totalBytes: this.pool.capacityBytes,
    });
  }

  weigh(_area: Area, id: string): Promise<Weight> {
    return Promise.resolve({ ownBytes: (this.contents.get(id)?.length ?? 0) * RECORD_BYTES, sharedBytes: 0 });
  }

  private drop(id: string): void {
    this.contents.delete(id);
    this.records.delete(id);
  }

  private async change(work: () => void): Promise<void> {
    await Promise.resolve();
    if (this.pool.broken) throw this.pool.broken;
    work();
  }
}
