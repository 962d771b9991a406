/**
 * The points on this machine's disk, and the one rule about them: each is an earlier state of the volume here, or of
 * the newest snapshot if there is only a copy. Replication keeps those two a linear history, so a point goes before the
 * data that descends from it does. A stale writer's points therefore go with its writes, whatever the Lease has
 * forgotten since.
 */
import type { Readable } from 'node:stream';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import type { ReplicaDisk } from '../replicated/replica-disk.js';
import { compareNumbers, newestOf, type SnapshotNumber } from '../replicated/snapshot-number.js';
import type { FromWorker } from '../replicated/snapshots.js';
import { Refused } from '../replicated/transfer.js';
import type { PointDisk } from './point-disk.js';
import type { Point } from './point.js';

export type NewPoint = Omit<Point, 'within'>;

const NO_SNAPSHOT: SnapshotNumber = { term: 0, count: 0 };

export const isWithin = ({ within }: Point, snapshot: SnapshotNumber | undefined): boolean =>
  snapshot !== undefined && compareNumbers(within, snapshot) <= 0;

export class LocalPoints {
  private readonly turns = new KeyedMutex();
  /** The points on their way here. One is refused if a snapshot was removed meanwhile, which may have been its base. */
  private readonly arriving = new Set<Point>();

  constructor(
    readonly disk: PointDisk,
    private readonly replica: ReplicaDisk,
  ) {}

  /** Oldest first. */
  async of(volume: string): Promise<Point[]> {
    return (await this.disk.list()).filter((one) => one.volume === volume).sort((a, b) => a.atMs - b.atMs);
  }

  /** Takes points of one instant. A volume that has a point of that time keeps it. */
  take(wanted: readonly NewPoint[]): Promise<Point[]> {
    const volumes = wanted.map(({ volume }) => volume);
    return this.turns.takeAll(volumes, async () => {
      const present = await this.disk.list();
      const isTaken = ({ volume, atMs }: NewPoint) => present.some((one) => one.volume === volume && one.atMs === atMs);
      const parts = new Map(wanted.filter((one) => !isTaken(one)).map((one) => [one.volume, one]));
      if (parts.size === 0) return [];
      return this.disk.take([...parts.keys()], (volume, { term, count } = NO_SNAPSHOT, isSame) => {
        const point = parts.get(volume);
        if (!point) throw new Error(`no point of ${volume} was asked for`);
        return { ...point, within: { term, count: isSame ? count : count + 1 } };
      });
    });
  }

  /** The sender has made the stream from a snapshot that descends from the point, and btrfs finds that by its UUID. */
  async receive(point: Point, content: Readable, fromWorker: FromWorker | undefined): Promise<void> {
    const { volume } = point;
    const admit = (keep: () => Promise<void>) =>
      this.turns.take(volume, async () => this.arriving.has(point) && keep().then(() => true));
    try {
      await this.turns.take(volume, async () => {
        if (isWithin(point, newestOf(await this.replica.list(volume)))) this.arriving.add(point);
        else throw new Refused(`the copy of ${volume} is older than the point`);
      });
      await this.disk.receive(point, content, admit, fromWorker);
    } finally {
      this.arriving.delete(point);
    }
  }

  /** No data of these volumes is removed meanwhile. */
  locked<T>(volumes: readonly string[], work: () => Promise<T>): Promise<T> {
    return this.turns.takeAll(volumes, work);
  }

  drop(volume: string): Promise<void> {
    return this.dropBefore(
      volume,
      () => undefined,
      () => Promise.resolve(),
    );
  }

  /** The replica's disk, through which replication must remove and make all data. */
  guarded(): ReplicaDisk {
    const { replica } = this;
    const overrides: Partial<ReplicaDisk> = {
      removeVolume: (volume, disposal) =>
        this.dropBefore(volume, newestOf, () => replica.removeVolume(volume, disposal)),
      restore: (volume, from, bytes) =>
        this.dropBefore(
          volume,
          () => from,
          () => replica.restore(volume, from, bytes),
        ),
      removeSnapshot: (volume, number, disposal) => {
        const earlier = (all: SnapshotNumber[]) => newestOf(all.filter((one) => compareNumbers(one, number) < 0));
        return this.dropBefore(volume, earlier, () => replica.removeSnapshot(volume, number, disposal));
      },
    };
    return Object.assign(Object.create(replica) as ReplicaDisk, overrides);
  }

  /** Erases the points that the snapshot `staying` does not descend from, and then does the work. */
  private dropBefore(
    volume: string,
    staying: (snapshots: SnapshotNumber[]) => SnapshotNumber | undefined,
    work: () => Promise<void>,
  ): Promise<void> {
    return this.turns.take(volume, async () => {
      for (const point of this.arriving) if (point.volume === volume) this.arriving.delete(point);
      const points = await this.of(volume);
      const kept = points.length > 0 ? staying(await this.replica.list(volume)) : undefined;
      for (const point of points) if (!isWithin(point, kept)) await this.disk.erase(point);
      await work();
    });
  }
}
