/**
 * Decides the kernel's limit for a volume, so that it holds as much as its size says (ADR 69). Pure.
 *
 * btrfs counts metadata, and counts an extent whole until its last byte is overwritten. What it counts beyond the
 * files is overhead, which is not charged to the claim.
 */
export interface Footprint {
  readonly sizeBytes: number;
  /** What `du` shows. */
  readonly fileBytes: number;
  /** The same, or less where files share extents or are compressed. */
  readonly usedBytes: number;
  /** What btrfs counts. */
  readonly referencedBytes: number;
}

const MIB = 2 ** 20;

export const overheadOf = ({ usedBytes, referencedBytes }: Footprint): number =>
  Math.max(0, referencedBytes - usedBytes);

/** Room for metadata, and for what the kernel reserves for writes under way. */
const marginOf = (sizeBytes: number) => Math.ceil(sizeBytes / 16) + MIB;

/** Bounds the overhead, which a pod can also cause on purpose. */
export const ceilingOf = (sizeBytes: number): number => 4 * sizeBytes + 32 * MIB;

/** The limit until the files are counted: all that is there may be overhead. */
export const firstLimitOf = (sizeBytes: number, referencedBytes: number): number =>
  sizeBytes + referencedBytes + marginOf(sizeBytes);

/**
 * Files within the size get a reserve with which each of their bytes can be overwritten, also while the agent is down.
 * The kernel cannot tell that from growth, so files may exceed the size until they are next counted. From then on
 * nothing can be written until some are deleted.
 */
export function limitOf(footprint: Footprint, ceilingBytes: number): number {
  const { sizeBytes, fileBytes, usedBytes } = footprint;
  // The kernel's counts start from zero in a rescan, so the reserve does not rest on them.
  const reserve = usedBytes <= sizeBytes ? Math.min(fileBytes, sizeBytes) + marginOf(sizeBytes) : 0;
  return Math.min(ceilingBytes, sizeBytes + overheadOf(footprint) + reserve);
}

/**
 * How far the kernel's count may rise; negative if files must be deleted first. A kernel that does not count forgets
 * each write when it commits, so any room at all would let the files grow without end.
 */
export function roomOf(footprint: Footprint, ceilingBytes: number, isCounted: boolean): number {
  const { sizeBytes, usedBytes, referencedBytes } = footprint;
  const room = limitOf(footprint, ceilingBytes) - referencedBytes;
  return isCounted || usedBytes <= sizeBytes ? room : Math.min(room, sizeBytes - usedBytes);
}

/** The kernel's count differs from the true one while it does not count. The room must stay once it has caught up. */
export const groupLimitOf = (room: number, kernelBytes: number, trueBytes: number): number =>
  Math.max(1, room + (room > 0 ? Math.max(kernelBytes, trueBytes) : kernelBytes));

/**
 * The free room that the pool keeps for a volume's overhead to grow, up to a second copy of its files. A volume whose
 * files are never overwritten has little overhead, and needs as little.
 */
export const poolReserveOf = (footprint: Footprint): number =>
  Math.max(0, Math.min(footprint.usedBytes, 8 * overheadOf(footprint)) - overheadOf(footprint));

/** A change of less than this is worth neither a count of the files nor a new limit. */
export const toleranceOf = (sizeBytes: number): number => sizeBytes / 64;

/** Nothing can be moved in a volume that refuses writes. */
export const isWasteful = (footprint: Footprint): boolean =>
  footprint.usedBytes <= footprint.sizeBytes && overheadOf(footprint) > Math.max(footprint.usedBytes / 4, 4 * MIB);
