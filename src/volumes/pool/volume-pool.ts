/**
 * Where a machine keeps the data of volumes: what the rest of the node knows of it. Real ones are beside this file, a
 * simulated one in `testing`.
 */

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Space } from '../trash/trash-disk.js';

/** The room of a btrfs that may be able to grow. */
export interface PoolSpace {
  /** Includes what it can grow by. */
  space(): Promise<Space>;
  /** Grows it ahead of its volumes' writes and by `bytes` more, as far as it can. Never rejects. */
  makeRoom(bytes?: number): Promise<void>;
  /** The room of a subvolume, shared or not. Undefined while the kernel counts it, and so enforces its limit. */
  uncountedBytes?(subvolume: string, signal?: AbortSignal): Promise<number | undefined>;
}

export interface VolumeUse {
  readonly usedBytes: number;
  /** What the volume may hold: its size where that is enforced, else what the disk has. */
  readonly capacityBytes: number;
  readonly availableBytes: number;
  /** What it takes in the pool beyond its files. This is not charged to it. */
  readonly overheadBytes?: number;
  /** The pool has less free room than it reserves for the overhead of its volumes. */
  readonly isReserveShort?: boolean;
  /** The btrfs subvolumes that pods have created in it. Snapshots show them as empty directories. */
  readonly nestedSubvolumes?: number;
  /** The inodes of its file system; zero where files need none (btrfs). */
  readonly inodes?: { readonly total: number; readonly free: number };
  /** Nobody can write to it now, whatever their rights. */
  readonly isReadOnly?: boolean;
}

/** Returns a file system's inode usage from its statfs(2) counts. */
export function inodesOf({ files, ffree }: { readonly files: number; readonly ffree: number }) {
  return { total: files, free: ffree };
}

export interface VolumePool {
  /** The reason why sizes are not enforced, or undefined if they are; read after {@link create}. */
  readonly unlimited: string | undefined;
  /** Throws {@link PoolError} if the free room is reserved for the volumes that are here. */
  checkReserve?(): Promise<void>;
  /**
   * Makes an empty volume; nothing happens to one that is there. Throws {@link PoolError}.
   * @param isDirectory it is to be a plain directory, also where sizes can be enforced.
   */
  create(name: string, bytes: number, isDirectory?: boolean): Promise<void>;
  /** The directory of a volume; undefined when there is none of that name here. */
  find(name: string): Promise<string | undefined>;
  /** Gives a volume another size. */
  resize(name: string, bytes: number): Promise<void>;
  /** Erases a volume that has no files; nothing happens when there is none. Data goes to the trash instead. */
  remove(name: string): Promise<void>;
  /** @param orRecent a measurement of a moment ago will do, which saves counting the files. */
  use(name: string, orRecent?: boolean): Promise<VolumeUse>;
  /** Lists the volumes that have not been written to, the only ones that may be removed without a request. */
  listEmpty(): Promise<string[]>;
  /** Gives room that deleted files had back to the disk below, where there is one. */
  trim?(): Promise<void>;
  /** Repairs the enforcement of sizes, where that can lapse. */
  checkQuotas?(): Promise<void>;
}

/** A volume that cannot be made or changed here. */
export class PoolError extends Error {
  constructor(
    /** `ERR_POOL_FULL`: another machine may have the room. */
    readonly code: 'ERR_POOL_FULL' | 'ERR_POOL',
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** A volume that is larger than the whole pool. */
export class PoolTooSmallError extends PoolError {
  constructor(
    message: string,
    readonly poolBytes: number,
  ) {
    super('ERR_POOL_FULL', message);
  }
}

/** Names become parts of paths and arguments of programs. */
export const isVolumeName = (name: string): boolean => /^[a-z0-9][a-z0-9.-]{0,252}$/.test(name);

export function checkVolumeName(name: string): void {
  if (!isVolumeName(name)) throw new PoolError('ERR_POOL', `invalid volume name ${JSON.stringify(name)}`);
}

/** Directories with nothing in them; none when there is no such place. */
export async function emptyDirectories(root: string): Promise<string[]> {
  const entries = await readdir(root, { withFileTypes: true }).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  const empty: string[] = [];
  for (const entry of entries) {
    if (!entry.isDirectory() || entry.name.startsWith('.')) continue;
    if ((await readdir(join(root, entry.name))).length === 0) empty.push(entry.name);
  }
  return empty;
}
