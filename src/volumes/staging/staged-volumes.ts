/**
 * New data that waits in the pool until it takes the place of a claim's data (see api/storage/staging.ts).
 *
 * Data has its staged name only when all of it is on the disk, and becomes a volume by one rename. Nothing here touches
 * the old data. Staged data is always a second copy of a source, so it is erased without the trash.
 */
import { dirname, join } from 'node:path';
import { isStaged, type StagingRoom } from '../../api/storage/staging.js';
import { makeDirectories, renameForGood } from '../../base/directories.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { Refusal } from '../archives/archive-error.js';
import { expectedVolume, type ExpectedVolumeDeps } from '../archives/expected-volume.js';
import { loadingNameOf } from '../archives/volume-archives.js';
import { roomIn, SPARED_BY_LOAD } from '../archives/volume-filler.js';
import type { MachinePool } from '../pool/machine-pool.js';
import type { TrashKeeper } from '../trash/keeper.js';
import { isErasedAfter, roomBeforePressure } from '../trash/purge-plan.js';

export interface StagedVolumesDeps extends ExpectedVolumeDeps {
  readonly pool: MachinePool;
  readonly keeper: Pick<TrashKeeper, 'trash' | 'list' | 'volumeBytes'>;
}

export interface Shape {
  readonly bytes: number;
  readonly isDirectory: boolean;
}

export class StagedVolumes {
  private readonly turns = new KeyedMutex();

  constructor(private readonly deps: StagedVolumesDeps) {}

  /** `old` are the volumes that go to the trash when `newBytes` have taken their place. */
  async room(newBytes: number, isDirectory: boolean, old: readonly string[]): Promise<StagingRoom> {
    const { pool, keeper } = this.deps;
    const area = isDirectory || !(await pool.hasBtrfs()) ? 'plain' : 'btrfs';
    if (area === 'plain') await makeDirectories(await pool.directoryOf(area), 0o711);
    let oldBytes = 0;
    for (const volume of old) if (await pool.find(volume)) oldBytes += await keeper.volumeBytes(volume);
    const deleted = (await keeper.list()).filter(({ cause }) => cause === 'deleted');
    const room = await keeper.trash.room(area);
    return {
      roomBytes: Math.floor(roomIn(room, SPARED_BY_LOAD)),
      safeBytes: Math.floor(roomBeforePressure(room)),
      oldBytes,
      trashBytes: deleted.reduce((sum, { usedBytes = 0 }) => sum + usedBytes, 0),
      keepsOld: keeper.trash.retentionMs === 0 || !isErasedAfter(room, newBytes, oldBytes),
    };
  }

  /** Stages what `fill` puts into the empty volume whose name it gets. Leaves nothing behind if that fails. */
  build<T>(name: string, { bytes, isDirectory }: Shape, fill: (volume: string) => Promise<T>): Promise<T> {
    const { pool, keeper } = this.deps;
    return this.inTurn(name, async () => {
      const scratch = loadingNameOf(name);
      await this.erase(name);
      await pool.create(scratch, bytes, isDirectory);
      try {
        const result = await fill(scratch);
        await this.rename(scratch, name);
        return result;
      } finally {
        await keeper.trash.eraseScratch(scratch);
      }
    });
  }

  has(name: string): Promise<boolean> {
    return this.inTurn(name, async () => (await this.deps.pool.find(name)) !== undefined);
  }

  /** Makes staged data the volume of a claim that waits on this node. False if there is neither. Can be repeated. */
  swap(name: string, volume: string): Promise<boolean> {
    const { pool, node, volumes } = this.deps;
    return this.inTurn(name, async () => {
      if (await pool.find(volume)) return true;
      const expected = volumes.get('', volume) ? undefined : await expectedVolume(this.deps, volume);
      if (!expected) throw new Refusal(`no claim waits for the volume ${volume} on node ${node}`);
      if (!(await this.rename(name, volume))) return false;
      if ((await pool.find(volume))?.startsWith(pool.mount)) await pool.adjust(volume, expected.bytes);
      return true;
    });
  }

  discard(name: string): Promise<void> {
    return this.inTurn(name, () => this.erase(name));
  }

  private async erase(name: string): Promise<void> {
    for (const one of [loadingNameOf(name), name]) await this.deps.keeper.trash.eraseScratch(one);
  }

  private async rename(from: string, to: string): Promise<boolean> {
    const path = await this.deps.pool.find(from);
    if (path !== undefined) await renameForGood(path, join(dirname(path), to));
    return path !== undefined;
  }

  private async inTurn<T>(name: string, work: () => Promise<T>): Promise<T> {
    if (!isStaged(name)) throw new Refusal(`${name} is not the name of staged data`);
    return this.turns.take(name, work);
  }
}
