/** Runs native/src/extents.c. */
import { readFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { dirname } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { unlessMissing } from '../../base/expected-errors.js';
import type { Command, CommandOptions, CommandResult } from '../../platform/host/command.js';
import { nativeProgram } from '../../platform/host/native.js';
import { putProgram } from '../../platform/host/put-program.js';
import { ownProgram } from '../../platform/host/programs.js';
import { PoolError } from './volume-pool.js';

/** The room of a subvolume. */
export interface Count {
  readonly id: number;
  readonly referenced: number;
  readonly exclusive: number;
}

/** A subvolume's quota group, as of the last commit. */
export interface QuotaGroup extends Count {
  /** 0 if there is none. */
  readonly limit: number;
}

export interface Quotas {
  /** The file system's directory in sysfs. */
  readonly sysfs: string;
  /** The last transaction that changed the subvolume. */
  readonly generation: number;
  /** If not, the figures of the groups mean nothing, and the kernel stops no growth (ADR 86). */
  readonly isCounted: boolean;
  readonly own: QuotaGroup;
  /** The subvolumes that pods have created in it. */
  readonly nested: readonly QuotaGroup[];
}

export const RECLAIM_BYTES_PER_SECOND = 8 * 2 ** 20;
const HOUR_MS = 3_600_000;
const EUCLEAN = 117;
const COUNT_MS = 30 * 60_000;

export const groupsOf = ({ own, nested }: Quotas): QuotaGroup[] => [own, ...nested];
export const totalOf = (counts: readonly Count[], field: 'referenced' | 'exclusive' = 'referenced'): number =>
  counts.reduce((sum, one) => sum + one[field], 0);

export class Extents {
  private installed: Promise<void> | undefined;
  private census: Promise<Count[]> | undefined;

  /** @param program where the executable is put. */
  constructor(
    private readonly command: Command,
    private readonly program: string,
  ) {}

  async quotas(subvolume: string): Promise<Quotas> {
    const lines = outputOf(
      await this.run(['quotas', subvolume], { timeoutMs: 60_000, disk: subvolume }),
      `measure ${subvolume}`,
    );
    const [[hex = '', generation, counted] = [], ...rows] = lines.split('\n').map((line) => line.split(' '));
    const [own, ...nested] = rows.map((row) => {
      const [id = 0, referenced = 0, exclusive = 0, limit = 0] = row.map(Number);
      return { id, referenced, exclusive, limit: Number.isSafeInteger(limit) ? limit : 0 };
    });
    if (!own) throw new PoolError('ERR_POOL', `${subvolume} has no quota group`);
    const uuid = hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
    return { sysfs: `/sys/fs/btrfs/${uuid}`, generation: Number(generation), isCounted: counted === '1', own, nested };
  }

  /**
   * A subvolume and those nested in it, with the right referenced bytes. While the kernel does not count, this reads
   * their trees, which takes about as long as `du`.
   */
  async sizes(subvolume: string, quotas?: Quotas, signal?: AbortSignal): Promise<Count[]> {
    const found = quotas ?? (await this.quotas(subvolume));
    return found.isCounted ? groupsOf(found) : this.count('count', subvolume, signal);
  }

  /**
   * What the files of a subvolume and those nested in it take at least. It includes all that was written after that
   * generation and has reached the disk. The work depends on the changes since then, and not on the number of files.
   */
  async writtenSince(subvolume: string, generation: number, signal?: AbortSignal): Promise<number> {
    const options = { timeoutMs: COUNT_MS, disk: subvolume, ...(signal && { signal }) };
    return Number(
      outputOf(await this.run(['written', subvolume, String(generation)], options), `measure ${subvolume}`),
    );
  }

  /** Like {@link sizes}, but the exclusive bytes are right too. That may take {@link countAll}. */
  async weights(subvolume: string): Promise<Count[]> {
    const quotas = await this.quotas(subvolume);
    if (quotas.isCounted) return groupsOf(quotas);
    const ids = groupsOf(quotas).map(({ id }) => id);
    const among = (all: Count[]) => ids.flatMap((id) => all.find((one) => one.id === id) ?? []);
    const found = among(await this.countAll(subvolume));
    // The subvolume may be newer than a count that was under way.
    return found.length === ids.length ? found : among(await this.countAll(subvolume));
  }

  /** Reads the trees of all subvolumes in the file system of `subvolume`. Callers share a count that is under way. */
  countAll(subvolume: string): Promise<Count[]> {
    return (this.census ??= this.count('all', subvolume).finally(() => (this.census = undefined)));
  }

  /** Reads all data of a subvolume from the disk. */
  async isDamaged(subvolume: string, signal: AbortSignal): Promise<boolean> {
    const result = await this.run(['verify', subvolume], { timeoutMs: 72 * HOUR_MS, disk: subvolume, signal });
    if (result.code === constants.errno.EIO || result.code === EUCLEAN) return true;
    outputOf(result, `verify ${subvolume}`);
    return false;
  }

  /** Frees partly overwritten extents by moving the rest of their data. Returns the bytes that were moved. */
  async reclaim(subvolume: string, maxBytes: number, signal: AbortSignal): Promise<number> {
    const args = ['reclaim', subvolume, dirname(subvolume), String(RECLAIM_BYTES_PER_SECOND), String(maxBytes)];
    return Number(
      outputOf(await this.run(args, { timeoutMs: HOUR_MS, disk: subvolume, signal }), `reclaim space in ${subvolume}`),
    );
  }

  /** Gives each subvolume the other's name, so that no crash and no reader finds one of the names missing. */
  async exchange(subvolume: string, other: string): Promise<void> {
    outputOf(
      await this.run(['exchange', subvolume, other], { timeoutMs: 60_000, disk: other }),
      `replace ${subvolume}`,
    );
  }

  private async count(what: 'count' | 'all', subvolume: string, signal?: AbortSignal): Promise<Count[]> {
    const result = await this.run([what, subvolume], {
      timeoutMs: COUNT_MS,
      disk: subvolume,
      ...(signal && { signal }),
    });
    return outputOf(result, `measure ${subvolume}`)
      .split('\n')
      .map((line) => {
        const [id = 0, referenced = 0, exclusive = 0] = line.split(' ').map(Number);
        return { id, referenced, exclusive };
      });
  }

  private async run(args: readonly string[], options: CommandOptions): Promise<CommandResult> {
    try {
      await (this.installed ??= this.install());
      return await this.command.run(ownProgram(this.program), args, options);
    } catch (error) {
      this.installed = undefined;
      throw error;
    }
  }

  /** Writes nothing if the program is there, because the disk may be full. */
  private async install(): Promise<void> {
    const wanted = nativeProgram('extents', process.arch) ?? Buffer.of();
    const present = await readFile(this.program).catch(unlessMissing);
    if (!present?.equals(wanted)) await putProgram(this.program, wanted);
  }
}

function outputOf({ code, stdout }: CommandResult, action: string): string {
  if (code === 0) return stdout.trim();
  throw new PoolError('ERR_POOL', `cannot ${action}: ${code > 0 ? getSystemErrorName(-code) : 'interrupted'}`);
}
