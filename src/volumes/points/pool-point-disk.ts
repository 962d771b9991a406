/**
 * Points in the machine's btrfs. Each is the only snapshot of its name, like one that a user took.
 *
 * A rewind stages a writable snapshot of the point beside the volume, exchanges the two names, and moves what is then
 * under the staged name to the trash. Nothing under that name is ever erased, so a crash at any step loses no data.
 */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { capacityOf } from '../../api/storage/claims.js';
import { pointText } from '../../api/storage/points.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { errorText, type Logger } from '../../base/log.js';
import { safeSuffix, type Random } from '../../base/random.js';
import type { Lister } from '../../client/informer.js';
import type { Command } from '../../platform/host/command.js';
import type { Count } from '../pool/extents.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { isVolumeName } from '../pool/volume-pool.js';
import { newestOf, type SnapshotNumber } from '../replicated/snapshot-number.js';
import { CLONE, POINT, type FromWorker, type Snapshots } from '../replicated/snapshots.js';
import { ONLY, Refused } from '../replicated/transfer.js';
import { Subvolumes } from '../subvolumes/subvolumes.js';
import { originOf } from '../trash/origin.js';
import { DATA } from '../trash/pool-trash-disk.js';
import type { Room } from '../trash/trash-disk.js';
import type { Trash } from '../trash/trash.js';
import { writeBack } from '../write-back.js';
import type { PointDisk, Source } from './point-disk.js';
import { MAX_VOLUME_LENGTH, nameOf, parsePoint, parseReplaced, replacedName, type Point } from './point.js';

export interface PoolPointDiskDeps {
  readonly command: Command;
  readonly log: Logger;
  readonly random: Random;
  readonly pool: MachinePool;
  readonly trash: Pick<Trash, 'put'>;
  readonly volumes: Lister<PersistentVolume>;
  readonly claims: NonNullable<Parameters<typeof originOf>[1]>;
  readonly snapshots: () => Promise<Snapshots>;
}

/** The next agent erases what is left under these names. */
const TAKING = `${CLONE}taking-`;
const GOING = `${CLONE}going-`;

export class PoolPointDisk implements PointDisk {
  private readonly subvolumes: Subvolumes;
  private readonly turns = new KeyedMutex();

  constructor(private readonly deps: PoolPointDiskDeps) {
    this.subvolumes = new Subvolumes(deps.command, deps.pool.mount);
  }

  async list(): Promise<Point[]> {
    if (!(await this.deps.pool.hasBtrfs())) return [];
    return (await (await this.deps.snapshots()).names(POINT)).flatMap((name) => parsePoint(name) ?? []);
  }

  async refusalOf(volume: string): Promise<string | undefined> {
    const { pool } = this.deps;
    const path = await pool.find(volume);
    if (!path?.startsWith(pool.mount)) return 'it is a plain directory';
    if (volume.length > MAX_VOLUME_LENGTH) return 'the name of its volume is too long';
    return (await pool.extents.quotas(path)).nested.length > 0 ? 'it contains btrfs subvolumes' : undefined;
  }

  async take(...[volumes, describe]: Parameters<PointDisk['take']>): Promise<Point[]> {
    const { command, pool, random } = this.deps;
    const snapshots = await this.deps.snapshots();
    const set = volumes.map((volume) => ({ volume, as: TAKING + safeSuffix(random, 16), number: ONLY }));
    const [first, second] = set;
    const points: Point[] = [];
    try {
      // A container that starts meanwhile voids the attempt.
      // error-exempt: the second attempt reports what is wrong.
      if (second) await snapshots.takeTogether(set).catch(() => snapshots.takeTogether(set));
      else if (first) await writeBack(command, pool.mount).then(() => snapshots.take(first.volume, ONLY, first.as));
      for (const { volume, as } of set) {
        const newest = await snapshots.newestTaken(volume);
        const point = describe(volume, newest, await this.isSame(as, volume, newest));
        await snapshots.rename(as, nameOf(point));
        points.push(point);
      }
    } finally {
      for (const { as } of set.slice(points.length)) await snapshots.forget(as);
    }
    return points;
  }

  /** Any snapshot makes a volume look changed, so the snapshot of its last round speaks for it. */
  async isUnchangedSince(point: Point): Promise<boolean> {
    const { volume } = point;
    const snapshots = await this.deps.snapshots();
    const path = await this.deps.pool.find(volume);
    if (path !== undefined && !(await this.subvolumes.differs(path, await this.pathOf(point)))) return true;
    const newest = newestOf(await snapshots.list(volume));
    return (
      newest !== undefined &&
      !(await snapshots.hasChanged(volume, newest)) &&
      this.isSame(nameOf(point), volume, newest)
    );
  }

  /** Unlike {@link isUnchangedSince}, it looks at the files, and leaves out those that the project has brought. */
  async hasChangedFiles(point: Point): Promise<boolean> {
    const path = await this.deps.pool.find(point.volume);
    if (path === undefined) return true;
    if (await this.isUnchangedSince(point)) return false;
    const { hasChangedFiles } = await import('./tree-changes.js');
    return hasChangedFiles(await this.pathOf(point), path);
  }

  async send(point: Point, base: SnapshotNumber, signal: AbortSignal): Promise<Readable> {
    const named = { volume: nameOf(point), number: ONLY };
    return (await this.deps.snapshots()).sendAgainst(named, { volume: point.volume, number: base }, signal);
  }

  async receive(
    point: Point,
    content: Readable,
    admit: (keep: () => Promise<void>) => Promise<boolean>,
    fromWorker: FromWorker | undefined,
  ): Promise<void> {
    const limits = fromWorker && { ...fromWorker, volume: point.volume };
    await (await this.deps.snapshots()).receive(nameOf(point), ONLY, content, admit, limits);
  }

  /** The kernel refuses to delete a snapshot that is being sent, so it loses its name first. */
  async erase(point: Point): Promise<void> {
    const snapshots = await this.deps.snapshots();
    const going = GOING + safeSuffix(this.deps.random, 16);
    await this.turns.take('erase', async () => {
      try {
        await snapshots.rename(nameOf(point), going);
      } catch (error) {
        // A full pool may refuse a new name, and still delete.
        if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
        await snapshots.forget(nameOf(point));
      }
    });
    await this.finishErasing();
  }

  /** Never rejects for a snapshot that is still being read. */
  async finishErasing(): Promise<void> {
    const snapshots = await this.deps.snapshots();
    await this.turns.take('erase', async () => {
      for (const name of await snapshots.names(GOING))
        await snapshots.forget(name).catch((error: unknown) => {
          this.deps.log.debug('failed to erase a point', { name, error: errorText(error) });
        });
    });
  }

  /** Resolves when the free room reflects the erased points. */
  async settle(): Promise<void> {
    const { command, pool } = this.deps;
    await this.subvolumes.wakeCleaner();
    await command.run('btrfs', ['subvolume', 'sync', pool.mount], { timeoutMs: 60_000, disk: pool.mount });
    await this.subvolumes.wakeCleaner();
  }

  replace(sources: readonly Source[], atMs: number, mayGoOn: (volume: string) => void): Promise<void> {
    return this.turns.take('replace', async () => {
      const { pool } = await this.deps.pool.btrfs();
      const retire = () => this.retireAll((volume) => sources.some((one) => one.volume === volume));
      await retire();
      try {
        for (const source of sources)
          await this.copy(source, replacedName(source.volume, atMs), capacityOf(this.objectOf(source.volume)).value);
        for (const { volume } of sources) {
          mayGoOn(volume);
          await pool.exchange(volume, replacedName(volume, atMs));
        }
      } finally {
        await retire();
      }
    });
  }

  /** Makes a new volume, which shares all its data with the source. */
  async copy(source: Source, as: string, bytes: number): Promise<void> {
    await (await this.deps.pool.btrfs()).pool.restore(as, bytes, await this.pathOf(source));
  }

  /** Moves to the trash what an agent has left that was killed in a rewind. */
  finishReplacing(): Promise<void> {
    return this.turns.take('replace', () => this.retireAll(() => true));
  }

  room(): Promise<Room> {
    return this.deps.pool.room('btrfs');
  }

  /** The room that only each of them holds. */
  async ownBytesOf(sources: readonly Source[]): Promise<(number | undefined)[]> {
    const { extents, mount } = this.deps.pool;
    const sizes: (number | undefined)[] = [];
    const quotasOf = async (source: Source) => extents.quotas(await this.pathOf(source));
    let all: Count[] | undefined;
    for (const source of sources) {
      // error-exempt: a point that has expired meanwhile has no size.
      const quotas = await quotasOf(source).catch(() => undefined);
      const counts = quotas && (quotas.isCounted ? [quotas.own] : (all ??= await extents.countAll(mount)));
      sizes.push(counts?.find(({ id }) => id === quotas?.own.id)?.exclusive);
    }
    return sizes;
  }

  /** Tries each of these volumes, and then throws the first failure. */
  private async retireAll(isWanted: (volume: string) => boolean): Promise<void> {
    const { pool, volumes } = this.deps;
    const directory = await pool.directoryOf('btrfs');
    const errors: unknown[] = [];
    for (const name of (await readdir(directory)).filter(isVolumeName)) {
      const { volume = '', atMs = 0 } = parseReplaced(name) ?? {};
      if (!isWanted(volume) || !volumes.get('', volume) || volumes.get('', name)) continue;
      await this.retire(directory, volume, atMs).catch((error: unknown) => errors.push(error));
    }
    if (errors.length > 0) throw errors[0];
  }

  /** Only the data of which the rewind has taken its point keeps the name by which it is offered again. */
  private async retire(directory: string, volume: string, atMs: number): Promise<void> {
    const { trash, volumes, claims } = this.deps;
    const name = replacedName(volume, atMs);
    const point = (await this.list()).find((one) => one.volume === volume && one.atMs === atMs);
    const isFormer = point && (await this.subvolumes.isTakenOf(await this.pathOf(point), join(directory, name)));
    const claim = originOf(volumes.get('', volume), claims);
    const note = `The claim had this data ${isFormer ? 'before' : 'during'} the rewind of ${pointText(atMs)}.`;
    const reason = isFormer ? 'Rewound' : 'RewindInterrupted';
    await trash.put(name, { cause: 'deleted', reason, note, claim }, isFormer ? name : `${volume}.interrupted`);
  }

  private objectOf(volume: string): PersistentVolume {
    const object = this.deps.volumes.get('', volume);
    if (!object) throw new Refused(`there is no PersistentVolume ${volume}`);
    return object;
  }

  private async pathOf(source: Source): Promise<string> {
    if ('entry' in source) return join(await this.deps.pool.directoryOf('btrfs'), DATA + source.entry);
    return (await this.deps.snapshots()).pathOf(nameOf(source), ONLY);
  }

  /** False also if a round has pruned the snapshot meanwhile. */
  private async isSame(name: string, volume: string, number: SnapshotNumber | undefined): Promise<boolean> {
    const snapshots = await this.deps.snapshots();
    try {
      if (!number) return false;
      return await this.subvolumes.isSame(await snapshots.pathOf(name, ONLY), await snapshots.pathOf(volume, number));
    } catch (error) {
      this.deps.log.debug('failed to compare a point with a snapshot', { volume, error: errorText(error) });
      return false;
    }
  }
}
