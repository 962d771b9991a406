/** Measures one volume on btrfs, and sets the limits that `quota-plan.ts` decides. */
import { readFileSync } from 'node:fs';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import { fallBackOn } from '../../../base/expected-errors.js';
import { CommandError, type Command } from '../../../platform/host/command.js';
import type { Extents, QuotaGroup, Quotas } from './extents.js';
import { ceilingOf, firstLimitOf, limitOf, toleranceOf, type Footprint } from './quota-plan.js';

export interface Measurement extends Footprint {
  readonly quotas: Quotas;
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

const groupsOf = ({ own, nested }: Quotas) => [own, ...nested];
const sumOf = (numbers: readonly number[]) => numbers.reduce((sum, one) => sum + one, 0);
const referencedBy = (groups: readonly QuotaGroup[]) => sumOf(groups.map(({ referenced }) => referenced));

export class VolumeQuota {
  last: Measurement | undefined;
  /** The PersistentVolume is the record of the size, so this is unknown when the agent starts. */
  private sizeBytes: number | undefined;
  /** The limit that the volume had at first. A copy can bring more overhead than the ceiling allows. */
  private inheritedBytes: number | undefined;
  private firstLimit: number | undefined;
  private readonly turns = new KeyedMutex();

  constructor(private readonly deps: VolumeQuotaDeps) {}

  /** Limits a new subvolume without counting its files, which would delay a failover. */
  async begin(path: string, bytes: number): Promise<void> {
    const { own } = await this.deps.extents.quotas(path);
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
      const { quotas, sizeBytes, usedBytes, referencedBytes } = found;
      this.inheritedBytes ??= quotas.own.limit;
      const room = limitOf(found, Math.max(ceilingOf(sizeBytes), this.inheritedBytes)) - referencedBytes;
      const wantedBy = ({ referenced }: QuotaGroup) => Math.max(1, referenced + room);
      const tolerance = usedBytes > sizeBytes ? 0 : toleranceOf(sizeBytes);
      const wrong = groupsOf(quotas).filter((one) => !one.limit || Math.abs(wantedBy(one) - one.limit) > tolerance);
      for (const group of wrong.slice(0, MAX_GROUPS)) await this.deps.setLimit(group.id, wantedBy(group));
      this.last = { ...found, quotas: { ...quotas, own: { ...quotas.own, limit: wantedBy(quotas.own) } } };
      return this.last;
    });
  }

  /** Counts the files only if the volume has changed since the last adjustment. */
  async measure(path: string, signal?: AbortSignal): Promise<Measurement> {
    const { last } = this;
    const quotas = await this.deps.extents.quotas(path);
    const chargedBytes = chargedTo(quotas);
    const isSame =
      last?.quotas.own.id === quotas.own.id &&
      last.quotas.generation === quotas.generation &&
      last.chargedBytes === chargedBytes;
    const fileBytes = isSame ? last.fileBytes : await this.count(path, quotas, signal);
    return {
      quotas,
      chargedBytes,
      fileBytes,
      usedBytes: Math.min(fileBytes, chargedBytes ?? Infinity),
      sizeBytes: this.sizeBytes ?? quotas.own.limit,
      referencedBytes: referencedBy(groupsOf(quotas)),
    };
  }

  /** Whether an adjustment is due; undefined if the kernel does not tell. Cheap: it reads two counters in memory. */
  hasDrifted(): boolean | undefined {
    if (!this.last) return true;
    const { quotas, chargedBytes, sizeBytes, usedBytes } = this.last;
    if (chargedBytes === undefined) return undefined;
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

function chargedTo(quotas: Quotas): number | undefined {
  const groups = groupsOf(quotas);
  let bytes = referencedBy(groups.slice(MAX_GROUPS));
  for (const { id } of groups.slice(0, MAX_GROUPS)) {
    // A commit moves bytes from the first to the second, so this order misses none.
    for (const counter of ['rsv_data', 'referenced']) bytes += counterAt(`${quotas.sysfs}/qgroups/0_${id}/${counter}`);
  }
  return Number.isNaN(bytes) ? undefined : bytes;
}
