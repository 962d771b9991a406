/** Measures one volume on btrfs, and sets the limits that `quota-plan.ts` decides. */
import { readFileSync } from 'node:fs';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { fallBackOn } from '../../base/expected-errors.js';
import { CommandError, type Command } from '../../platform/host/command.js';
import { groupsOf, totalOf, type Count, type Extents, type QuotaGroup, type Quotas } from './extents.js';
import { ceilingOf, firstLimitOf, groupLimitOf, roomOf, toleranceOf, type Footprint } from './quota-plan.js';

export interface Measurement extends Footprint {
  readonly quotas: Quotas;
  /** The same as the quotas while those are counted. */
  readonly sizes: readonly Count[];
  /** The referenced bytes with the writes that are not committed yet. Undefined before Linux 5.9. */
  readonly chargedBytes: number | undefined;
}

export interface VolumeQuotaDeps {
  readonly command: Command;
  readonly extents: Extents;
  readonly setLimit: (id: number, bytes: number) => Promise<unknown>;
}

const MIN_SIZE_BYTES = 2 ** 20;
const COUNT_TIMEOUT_MS = 30 * 60_000;
/** Bounds the work for a volume with many nested subvolumes. The others follow at the next adjustment. */
const MAX_GROUPS = 64;
/** Without the kernel's counts, files are counted once the writes under way exceed this share of what is left. */
const UNCOUNTED_SHARE = 1 / 8;
/** A volume is guarded whenever the pool has changed by this share of the volume's size, or these bytes if more. */
const [GUARD_SHARE, MIN_GUARD_BYTES] = [1 / 16, 8 * 2 ** 20];

export class VolumeQuota {
  last: Measurement | undefined;
  /** The PersistentVolume is the record of the size, so this is unknown when the agent starts. */
  private sizeBytes: number | undefined;
  /** The limit that the volume had at first. A copy can bring more overhead than the ceiling allows. */
  private inheritedBytes: number | undefined;
  /** The kernel did not count when the volume was made, so its first limit lacks that overhead. */
  private beganUncounted = false;
  private firstLimit: number | undefined;
  /** Stands in for the last measurement's generation until there is one. */
  private firstGeneration: number | undefined;
  /** The bytes in the pool when they were last read, and how far they have moved since the last {@link guard}. */
  private watched: { readonly sysfs: string; bytes: number; movedBytes: number } | undefined;
  private readonly turns = new KeyedMutex();

  constructor(private readonly deps: VolumeQuotaDeps) {}

  /** Limits a new subvolume without counting its files, which would delay a failover. */
  async begin(path: string, bytes: number): Promise<void> {
    const { own, isCounted } = await this.deps.extents.quotas(path);
    this.beganUncounted = !isCounted;
    await this.deps.setLimit(own.id, firstLimitOf(this.setSize(bytes), own.referenced));
  }

  resize(path: string, bytes: number): Promise<Measurement> {
    this.setSize(bytes);
    this.inheritedBytes = 0;
    return this.adjust(path, bytes);
  }

  /** Never lowers the size, because a PersistentVolume shows an expansion only after it is done. */
  adjust(path: string, bytes: number, signal?: AbortSignal): Promise<Measurement> {
    this.setSize(Math.max(bytes, this.sizeBytes ?? 0));
    return this.turns.take('', async () => {
      const found = await this.measure(path, signal);
      const { quotas, sizes, sizeBytes, usedBytes } = found;
      this.inheritedBytes ??= this.beganUncounted ? firstLimitOf(sizeBytes, found.referencedBytes) : quotas.own.limit;
      const room = roomOf(found, Math.max(ceilingOf(sizeBytes), this.inheritedBytes), quotas.isCounted);
      const wantedBy = ({ id, referenced }: QuotaGroup) =>
        groupLimitOf(room, referenced, sizes.find((one) => one.id === id)?.referenced ?? 0);
      const tolerance = usedBytes > sizeBytes ? 0 : toleranceOf(sizeBytes);
      const wrong = groupsOf(quotas).filter((one) => !one.limit || Math.abs(wantedBy(one) - one.limit) > tolerance);
      for (const group of wrong.slice(0, MAX_GROUPS)) await this.deps.setLimit(group.id, wantedBy(group));
      this.last = { ...found, quotas: { ...quotas, own: { ...quotas.own, limit: wantedBy(quotas.own) } } };
      // The volume may have grown during the count, and these limits may have undone those of the guard.
      if (this.watched && wrong.length > 0) this.watched.movedBytes = Infinity;
      return this.last;
    });
  }

  /**
   * Bounds a volume between two counts of its files, which can be minutes apart. The files were within the size at the
   * last count, and this stops them when what was written since then exceeds it too. Overwrites alone never do that.
   * It does not wait for a count that is under way.
   */
  async guard(path: string, signal?: AbortSignal): Promise<void> {
    const { extents, setLimit } = this.deps;
    const quotas = await extents.quotas(path);
    this.watched = { sysfs: quotas.sysfs, bytes: poolBytesIn(quotas.sysfs), movedBytes: 0 };
    const generation = this.last?.quotas.generation ?? (this.firstGeneration ??= quotas.generation);
    const leastBytes = await extents.writtenSince(path, generation, signal);
    const { last, sizeBytes = Infinity } = this;
    if (last && leastBytes > last.usedBytes) this.last = { ...last, usedBytes: leastBytes };
    if (sizeBytes === Infinity || (quotas.isCounted && quotas.nested.length === 0)) return;
    const room = sizeBytes - leastBytes;
    // A new nested subvolume has no limit yet.
    const open = groupsOf(quotas).filter(
      ({ limit, referenced }) => !limit || (room < 0 && limit > Math.max(1, referenced)),
    );
    for (const { id, referenced } of open.slice(0, MAX_GROUPS)) await setLimit(id, groupLimitOf(room, referenced, 0));
  }

  /** Whether {@link guard} is due. Cheap: it reads a few counters in memory. */
  needsGuard(): boolean {
    const { watched, sizeBytes = 0 } = this;
    if (!watched) return true;
    const bytes = poolBytesIn(watched.sysfs);
    watched.movedBytes += Math.abs(bytes - watched.bytes);
    watched.bytes = bytes;
    return watched.movedBytes >= Math.max(sizeBytes * GUARD_SHARE, MIN_GUARD_BYTES);
  }

  /** Counts the files only if the volume has changed since the last adjustment. */
  async measure(path: string, signal?: AbortSignal): Promise<Measurement> {
    const { last } = this;
    const quotas = await this.deps.extents.quotas(path);
    const chargedBytes = chargedTo(quotas);
    const isSame =
      last?.quotas.own.id === quotas.own.id &&
      last.quotas.generation === quotas.generation &&
      last.quotas.isCounted === quotas.isCounted &&
      last.chargedBytes === chargedBytes;
    const fileBytes = isSame ? last.fileBytes : await this.count(path, quotas, signal);
    // Writes move from memory into the trees, so this order misses none.
    const pendingBytes = quotas.isCounted ? undefined : chargedTo(quotas, PENDING);
    const sizes = isSame && !quotas.isCounted ? last.sizes : await this.deps.extents.sizes(path, quotas, signal);
    const referencedBytes = totalOf(sizes);
    const mostBytes = quotas.isCounted ? (chargedBytes ?? Infinity) : referencedBytes + (pendingBytes ?? Infinity);
    return {
      quotas,
      sizes,
      chargedBytes,
      fileBytes,
      usedBytes: Math.min(fileBytes, mostBytes),
      sizeBytes: this.sizeBytes ?? quotas.own.limit,
      referencedBytes,
    };
  }

  /** Whether an adjustment is due; undefined if the kernel does not tell. Cheap: it reads two counters in memory. */
  hasDrifted(): boolean | undefined {
    if (!this.last) return true;
    const { quotas, chargedBytes, sizeBytes, usedBytes } = this.last;
    if (chargedBytes === undefined) return undefined;
    if (!quotas.isCounted) {
      // No counter shows that files were deleted.
      if (usedBytes > sizeBytes) return undefined;
      return (chargedTo(quotas, PENDING) ?? Infinity) > (sizeBytes - usedBytes) * UNCOUNTED_SHARE;
    }
    const drift = Math.abs((chargedTo(quotas) ?? Infinity) - chargedBytes);
    return drift > Math.min(toleranceOf(sizeBytes), Math.abs(sizeBytes - usedBytes));
  }

  /** The size, or an estimate from above until the PersistentVolume has been seen. */
  async claimedBytes(path: string): Promise<number> {
    return this.sizeBytes ?? (this.firstLimit ??= (await this.deps.extents.quotas(path)).own.limit);
  }

  private setSize(bytes: number): number {
    return (this.sizeBytes = Math.max(Math.ceil(bytes), MIN_SIZE_BYTES));
  }

  private async count(path: string, { nested }: Quotas, signal?: AbortSignal): Promise<number> {
    // A nested subvolume looks like another file system.
    const args = [nested.length > 0 ? '-s' : '-sx', '--block-size=1', path];
    const result = await this.deps.command.run('du', args, {
      timeoutMs: COUNT_TIMEOUT_MS,
      disk: path,
      ...(signal && { signal }),
    });
    // A file that is deleted meanwhile makes du fail, after it has printed the total.
    const bytes = Number.parseInt(result.stdout, 10);
    if (Number.isNaN(bytes)) throw new CommandError('du', args, result);
    return bytes;
  }
}

/** The counters are in memory, and a read through the thread pool would cost many times as much. */
function counterAt(path: string): number {
  try {
    return Number(readFileSync(path, 'utf8'));
  } catch (error) {
    return fallBackOn(['ENOENT', 'ENODEV', 'EACCES'], NaN)(error);
  }
}

const POOL_COUNTERS = ['data/bytes_reserved', 'data/bytes_used', 'metadata/bytes_used', 'metadata/bytes_reserved'];
/** Leaves out the writes that are still in memory, which the trees do not show either. */
const poolBytesIn = (sysfs: string) =>
  POOL_COUNTERS.reduce((sum, name) => sum + counterAt(`${sysfs}/allocation/${name}`), 0);

const PENDING = ['rsv_data'];
/** A commit moves bytes from the first to the second, so this order misses none. */
const CHARGED = ['rsv_data', 'referenced'];

function chargedTo(quotas: Quotas, counters = CHARGED): number | undefined {
  const groups = groupsOf(quotas);
  let bytes = counters === CHARGED ? totalOf(groups.slice(MAX_GROUPS)) : 0;
  for (const { id } of groups.slice(0, MAX_GROUPS))
    for (const counter of counters) bytes += counterAt(`${quotas.sysfs}/qgroups/0_${id}/${counter}`);
  return Number.isNaN(bytes) ? undefined : bytes;
}
