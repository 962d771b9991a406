/**
 * Decides the size of the btrfs in a pool file (ADR 72). Pure.
 *
 * A write that finds the btrfs full fails at once and cannot wait for the agent. So the btrfs is kept ahead of its
 * contents: by what its claims could write, as far as the disk below can spare that.
 */
import type { Space } from '../trash/trash-disk.js';

export interface FileState {
  /** The size of the btrfs. */
  readonly sizeBytes: number;
  /** Its data, with the writes that are still in memory, and its chunks of metadata. */
  readonly usedBytes: number;
  /** The part of it that is divided into chunks. */
  readonly chunkBytes: number;
  /** The length of the file. Nothing is written beyond the end of the btrfs. */
  readonly lengthBytes: number;
  /** What the file takes on the disk. */
  readonly ownedBytes: number;
  readonly disk: Space;
  /** The size that the administrator has set, or 0. */
  readonly settingBytes: number;
  /** The sizes of all volumes together. */
  readonly claimedBytes: number;
}

export interface Demand {
  /** What the writers will add in the next seconds at their present speed. */
  readonly burstBytes?: number;
  /** What the agent is about to write itself. */
  readonly comingBytes?: number;
}

const [MIB, GIB] = [2 ** 20, 2 ** 30];
/** The kernel does not shrink a btrfs below this. */
export const MIN_POOL_BYTES = 256 * MIB;
/** Room for a commit. */
export const MARGIN_BYTES = 32 * MIB;
const MIN_AHEAD_BYTES = 128 * MIB;
/** The usual size of a chunk of metadata. */
const METADATA_CHUNK_BYTES = 256 * MIB;
/** A disk with less than this share free is about to lose images and entries of the trash. */
const SHORT_SHARE = 0.2;

const roundUp = (bytes: number) => Math.ceil(bytes / MIB) * MIB;
const roundDown = (bytes: number) => Math.floor(bytes / MIB) * MIB;

/** What a growing pool leaves free on the disk: a little more than the default threshold for evicting pods. */
export const sparedOf = ({ totalBytes }: Space): number => Math.min(totalBytes * 0.12, 2.5 * GIB);

export const isDiskShort = ({ disk }: FileState): boolean => disk.freeBytes < disk.totalBytes * SHORT_SHARE;

/** The largest size that the disk has room for. */
const reachOf = ({ ownedBytes, disk }: FileState) => roundDown(ownedBytes + disk.freeBytes - sparedOf(disk));

/** The size that claims are measured against. It stays when something else fills the disk for a while. */
export const capacityOf = (state: FileState): number =>
  Math.max(state.sizeBytes, roundDown(state.lengthBytes), roundDown(state.settingBytes) || reachOf(state));

/** The size that the pool could grow to now. */
export const largestSize = (state: FileState): number => Math.min(capacityOf(state), reachOf(state));

/** The free room to keep. */
function aheadOf(state: FileState, burstBytes = 0): number {
  const { usedBytes, ownedBytes, disk, claimedBytes } = state;
  const unusedBytes = ownedBytes + disk.freeBytes - usedBytes;
  const ample = (unusedBytes - disk.totalBytes * SHORT_SHARE) / 8;
  const needed = Math.min(Math.max(GIB, burstBytes), (unusedBytes - sparedOf(disk)) / 2);
  const least = Math.max(MIN_AHEAD_BYTES, Math.min(GIB, usedBytes / 8));
  return Math.max(least, Math.min(claimedBytes + least, Math.max(ample, needed)));
}

/** The room outside all chunks to keep, because metadata cannot use what is free in chunks of data. */
const unchunkedOf = (aheadBytes: number) => Math.min(METADATA_CHUNK_BYTES, aheadBytes / 2);

/** A quarter more than is needed, so that the pool grows in steps. */
const comfortableOf = ({ usedBytes }: FileState, aheadBytes: number) =>
  roundUp(Math.max(MIN_POOL_BYTES, usedBytes + 1.25 * aheadBytes));

/** The size to grow to, or undefined if the pool is large enough or cannot grow. */
export function grownSize(now: FileState, { burstBytes = 0, comingBytes = 0 }: Demand = {}): number | undefined {
  const state = { ...now, usedBytes: now.usedBytes + comingBytes };
  const { sizeBytes, usedBytes, chunkBytes } = state;
  const ahead = aheadOf(state, burstBytes);
  if (sizeBytes >= Math.max(usedBytes + ahead, chunkBytes + unchunkedOf(ahead) / 2)) return undefined;
  const wanted = Math.max(comfortableOf(state, ahead), roundUp(chunkBytes + unchunkedOf(ahead)));
  const size = Math.min(wanted, largestSize(state));
  return size >= sizeBytes + MARGIN_BYTES || (size > sizeBytes && size === capacityOf(state)) ? size : undefined;
}

/** The size to shrink to, or undefined if that would give back little, or what the next growth would take again. */
export function shrunkSize(state: FileState, hasBegun = false): number | undefined {
  const ahead = aheadOf(state);
  const size = comfortableOf(state, ahead);
  const worthwhile = isDiskShort(state) ? unchunkedOf(ahead) + MARGIN_BYTES : Math.max(ahead, MIN_POOL_BYTES);
  return state.sizeBytes - size > (hasBegun ? MARGIN_BYTES : worthwhile) ? size : undefined;
}

/** The size at which a sparse pool can own all its blocks. If the disk has the room, no chunk needs to be dissolved. */
export function ownableSize(state: FileState): number {
  const ahead = aheadOf(state);
  const wanted = Math.max(comfortableOf(state, ahead), roundUp(state.chunkBytes + unchunkedOf(ahead)));
  const least = roundUp(Math.max(MIN_POOL_BYTES, state.usedBytes + MARGIN_BYTES));
  return Math.min(state.sizeBytes, Math.max(least, Math.min(wanted, reachOf(state))));
}

/** btrfs moves whole chunks, and none is larger than this. */
export const largestChunkOf = ({ lengthBytes }: FileState): number =>
  Math.max(64 * MIB, Math.min(GIB, roundUp(lengthBytes / 10)));

/** Whether the writers could soon use up the free room, which is the case only on a disk that is nearly full. */
export const isExposed = (state: FileState): boolean =>
  state.sizeBytes < largestSize(state) && state.sizeBytes - state.usedBytes < Math.min(state.claimedBytes, 0.75 * GIB);

/**
 * A pool that began small has a small chunk of metadata. Once it cannot grow and data has claimed all other chunks, no
 * file could be created although there is room. So the chunk is replaced while there is room for one of the usual size.
 */
export function lacksMetadata({ sizeBytes, chunkBytes }: FileState, metadataBytes: number): boolean {
  const usual = Math.min(METADATA_CHUNK_BYTES, sizeBytes / 10);
  return metadataBytes < usual / 2 && sizeBytes - chunkBytes >= usual;
}
