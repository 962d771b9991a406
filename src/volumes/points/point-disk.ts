/** The points of a machine, as the code that decides about them sees them. The simulator has its own. */
import type { Readable } from 'node:stream';
import type { SnapshotNumber } from '../replicated/snapshot-number.js';
import type { FromWorker } from '../replicated/snapshots.js';
import type { Room } from '../trash/trash-disk.js';
import type { Point } from './point.js';

/** What a volume can be rewound to: a point, or the entry of the trash with what a rewind has replaced. */
export type Source = Point | { readonly volume: string; readonly entry: string };

export interface PointDisk {
  /** Creates no pool. */
  list(): Promise<Point[]>;
  /** Why the volume can have no points. */
  refusalOf(volume: string): Promise<string | undefined>;
  /**
   * Takes snapshots of one instant. `describe` names each. It is told the volume's newest snapshot once the point
   * exists, because a round may take one meanwhile, and whether the two have the same files.
   */
  take(
    volumes: readonly string[],
    describe: (volume: string, newest: SnapshotNumber | undefined, isSame: boolean) => Point,
  ): Promise<Point[]>;
  /** True only if the volume still has the files of the point. It writes nothing. */
  isUnchangedSince(point: Point): Promise<boolean>;
  send(point: Point, base: SnapshotNumber, signal: AbortSignal): Promise<Readable>;
  /** The point counts only if `admit` calls `keep`, once all of it is on the disk. */
  receive(
    point: Point,
    content: Readable,
    admit: (keep: () => Promise<void>) => Promise<boolean>,
    fromWorker: FromWorker | undefined,
  ): Promise<void>;
  /** The point no longer counts when this resolves, although its room may come back later. */
  erase(point: Point): Promise<void>;
  /**
   * Gives each volume the data of its source, in one step for each. What it had goes to the trash, under a name with
   * `atMs`. `mayGoOn` throws to stop before a volume is changed.
   */
  replace(sources: readonly Source[], atMs: number, mayGoOn: (volume: string) => void): Promise<void>;
  room(): Promise<Room>;
}
