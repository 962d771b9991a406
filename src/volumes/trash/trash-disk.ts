/** The disk as the trash sees it. The real one is `pool-trash-disk.ts`, and the simulator has its own. */
import type { TrashRecord } from '../../api/storage/trash.js';

/** The two places where a machine keeps volumes. They may be on different file systems. */
export type Area = 'btrfs' | 'plain';

export interface StoredEntry {
  readonly id: string;
  readonly area: Area;
  /** Undefined when the record is missing or damaged. */
  readonly record: TrashRecord | undefined;
}

export interface Space {
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** What must stay free for the overhead of volumes. */
  readonly reservedBytes?: number;
}

export interface Room extends Space {
  /** The space of the disk that holds the pool's file, if there is one. The pool's free room counts as free. */
  readonly below?: Space;
}

/** The room that an entry takes. */
export interface Weight {
  /** What erasing it frees. */
  readonly ownBytes: number;
  /** What it has in common with snapshots, clones or volumes. */
  readonly sharedBytes: number;
}

export interface TrashDisk {
  /** Where a volume is, and whether it has no files. Undefined when this machine does not have it. */
  inspect(volume: string): Promise<{ readonly area: Area; readonly isEmpty: boolean } | undefined>;
  /** The names of this machine's volumes. */
  volumes(): Promise<string[]>;
  /** The size of the files in a volume. */
  volumeBytes(volume: string): Promise<number>;
  /** The entries that have data. Also cleans up after a crash, so nothing else may run at the same time. */
  load(): Promise<StoredEntry[]>;
  /** Writes or replaces a record, atomically and durably. */
  write(area: Area, record: TrashRecord): Promise<void>;
  /** Turns a volume into the data of an entry, atomically and durably. */
  moveIn(area: Area, volume: string, id: string): Promise<void>;
  /** Turns the btrfs snapshot at a path into the data of an entry. After a crash both may exist, but never neither. */
  moveSnapshotIn(path: string, id: string): Promise<void>;
  /**
   * Turns the data of an entry into a writable volume of that size, and drops the record. The volume must not exist.
   */
  moveOut(area: Area, id: string, volume: string, bytes: number): Promise<void>;
  /** Erases the data and the record of an entry. */
  erase(area: Area, id: string): Promise<void>;
  /** Erases a volume that never enters the trash. */
  eraseVolume(volume: string): Promise<void>;
  /** Resolves when {@link room} reflects all that was erased. */
  settle(area: Area): Promise<void>;
  room(area: Area): Promise<Room>;
  weigh(area: Area, id: string): Promise<Weight>;
}
