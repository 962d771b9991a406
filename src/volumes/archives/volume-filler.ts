/**
 * Unpacks an archive into an empty volume of the pool. Restores, `skein volume load` and imports all end here.
 *
 * Space is bounded twice: by a quota where the volume is on btrfs, and everywhere by a share of the disk that stays
 * free. The quota is higher while files are written, because btrfs reserves more than it uses and a full volume would
 * not fit.
 */
import { opendir, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import type { Bytes } from '../../platform/host/piped-command.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { PoolError } from '../pool/volume-pool.js';
import { PoolTrashDisk } from '../trash/pool-trash-disk.js';
import type { Room } from '../trash/trash-disk.js';
import { writeBack } from '../write-back.js';
import { Refusal } from './archive-error.js';
import { idsIn } from './posix-acl.js';
import { STAGING, UnpackPlan, type Step } from './unpack-plan.js';
import { Unpacker } from './unpacker.js';

export interface Filling {
  /** The name in the pool. */
  readonly name: string;
  /** The size of the volume. */
  readonly bytes: number;
  /** Whether pods may have it mounted. Their files are then neither replaced nor removed, whatever happens. */
  readonly isInUse: boolean;
  /**
   * The size of an archive out of a backup. Its files may take more than the volume has, as they did if they shared
   * extents.
   */
  readonly archiveBytes: number | undefined;
  /** The share of the disk that stays free, or this many bytes if that is less. */
  readonly spared: readonly [share: number, bytes: number];
  /** An empty directory of the volume that gets the files, in place of its root. */
  readonly directory?: string;
  /** The quota is not raised meanwhile, because the sender is not an administrator. */
  readonly keepsQuota?: boolean;
}

/** A restore must fit onto a machine like the one that had the volume. */
export const SPARED_BY_LOAD = [0.03, 1.25 * 2 ** 30] as const;

const MIB = 2 ** 20;
const BLOCK_BYTES = 4096;
/** The free space is measured again after this many bytes, because there are other writers. */
const MEASURE_BYTES = 256 * MIB;
const REMOVE_MS = 3_600_000;
const quotaWhileFilling = (bytes: number) => 2 * bytes + 32 * MIB;
/** The same files take a little more or less room each time. */
const toleratedIn = (bytes: number) => bytes * 1.125 + MIB;
const mibText = (bytes: number) => `${Math.ceil(bytes / MIB)} MiB`;

/** What may still be written. */
export function roomIn({ below, ...own }: Room, [share, most]: Filling['spared']): number {
  const spaces = below ? [own, below] : [own];
  return Math.min(...spaces.map(({ freeBytes, totalBytes }) => freeBytes - Math.min(totalBytes * share, most)));
}

/** An upper estimate of the room that a step takes on the disk. */
function roomFor({ type, data }: Step): number {
  if (type === 'write' || type === 'xattr') return (data?.length ?? 0) + BLOCK_BYTES;
  return ['enter', 'create', 'symlink', 'link', 'fifo', 'whiteout'].includes(type) ? BLOCK_BYTES : 0;
}

const textOf = (path: string) =>
  readFile(path, 'latin1').catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error;
    return '';
  });

const newPlan = async () => new UnpackPlan(idsIn(await textOf('/etc/passwd'), await textOf('/etc/group')));

/** What an interrupted load has left does not count. */
export async function refuseUnlessEmpty(volume: string, path: string): Promise<void> {
  for await (const { name } of await opendir(path))
    if (name !== STAGING) throw new Refusal(`the volume ${volume} has files: nothing was changed`);
}

export class VolumeFiller {
  private readonly unpacker: Unpacker;

  constructor(
    private readonly command: Command,
    private readonly pool: MachinePool,
  ) {
    this.unpacker = new Unpacker(join(dirname(pool.mount), 'unpacker'));
  }

  /**
   * Resolves when all files are on the disk, with a sentence for each way in which the volume differs from the archive.
   * After a failure the caller removes a volume that is not in use.
   */
  async fill(filling: Filling, content: Bytes): Promise<string[]> {
    const { name, bytes, isInUse, archiveBytes = 0 } = filling;
    const path = await this.pool.find(name);
    if (path === undefined) throw new PoolError('ERR_POOL', `there is no volume ${name} on this machine`);
    const btrfs = path.startsWith(this.pool.mount) ? (await this.pool.btrfs()).pool : undefined;
    const plan = await newPlan();
    const notes: string[] = [];
    const { directory = path, keepsQuota = false } = filling;
    if (!keepsQuota) await btrfs?.limit(path, quotaWhileFilling(Math.max(bytes, archiveBytes)));
    try {
      if (isInUse) await this.removeStaging(directory);
      let omitted = await this.unpacker.run(directory, this.steps(filling, path, plan, content));
      await writeBack(this.command, path);
      const used = (await btrfs?.use(name))?.usedBytes ?? 0;
      if (used > toleratedIn(bytes)) {
        const text = `its files take ${mibText(used)}, but the claim has ${mibText(bytes)}`;
        if (archiveBytes === 0) throw new PoolError('ERR_POOL', `disk quota exceeded: ${text}; expand it first`);
        notes.push(`${text}: expand it, or nothing can be written to it`);
      }
      // A pod may have begun a new database meanwhile, which must not be mixed with the old one.
      if (isInUse) await refuseUnlessEmpty(name, directory);
      omitted += await this.unpacker.run(directory, [isInUse ? [{ type: 'lift', name: STAGING }] : [], plan.root]);
      await writeBack(this.command, path);
      if (plan.devices > 0) notes.push(`device nodes are not restored: ${plan.devices} left out`);
      if (omitted > 0) notes.push(`this machine cannot set ${omitted} of the owners, ACLs and extended attributes`);
      return notes;
    } catch (error) {
      if (isInUse) await this.removeStaging(directory);
      throw error;
    } finally {
      if (!keepsQuota) await btrfs?.limit(path, bytes);
    }
  }

  /**
   * Unpacks into a directory that nobody else writes to, over what is there, and checks no free space. Resolves with
   * the number of devices and attributes that were left out.
   */
  async unpackInto(directory: string, content: Bytes): Promise<number> {
    const plan = await newPlan();
    const omitted = await this.unpacker.run(directory, plan.steps(content));
    return omitted + (await this.unpacker.run(directory, [plan.root])) + plan.devices;
  }

  /** What may still be written to the disk of the volume at `path`. */
  async roomAt(path: string, spared: Filling['spared']): Promise<number> {
    const area = path.startsWith(this.pool.mount) ? 'btrfs' : 'plain';
    if (area === 'btrfs') await this.pool.makeRoom(MEASURE_BYTES);
    return roomIn(await this.pool.room(area), spared);
  }

  private async *steps({ isInUse, spared }: Filling, path: string, plan: UnpackPlan, content: Bytes) {
    if (isInUse) yield [{ type: 'enter', name: STAGING }, { type: 'base' }] satisfies Step[];
    let room = Math.min(await this.roomAt(path, spared), MEASURE_BYTES);
    for await (const steps of plan.steps(content)) {
      const needed = steps.reduce((sum, step) => sum + roomFor(step), 0);
      if (needed > Math.max(room, 0)) {
        // btrfs does not count what it has not written yet.
        await writeBack(this.command, path);
        room = await this.roomAt(path, spared);
        if (needed + MIB > room && path.startsWith(this.pool.mount)) {
          // What was erased to make room for this load is freed in the background.
          await new PoolTrashDisk(this.command, this.pool).settle('btrfs');
          room = await this.roomAt(path, spared);
        }
        if (needed + MIB > room) throw new PoolError('ERR_POOL_FULL', 'not enough free space for the files');
        room = Math.min(room, MEASURE_BYTES);
      }
      room -= needed;
      yield steps;
    }
  }

  /**
   * Unlike Node's `rm`, this copes with any depth, and with a pod that swaps a directory for a symbolic link meanwhile.
   */
  private async removeStaging(path: string): Promise<void> {
    const args = ['-rf', '--one-file-system', '--', join(path, STAGING)];
    await runOrThrow(this.command, 'rm', args, { timeoutMs: REMOVE_MS, disk: join(path, STAGING) });
  }
}
