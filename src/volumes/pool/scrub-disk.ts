/** The pool as the scrubber sees it. */
import { lstat, readdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { renameForGood } from '../../base/directories.js';
import { fallBackOn, unlessMissing } from '../../base/expected-errors.js';
import { CommandError, runOrThrow, type Command } from '../../platform/host/command.js';
import { isMountPoint } from '../../platform/host/mounts.js';
import { compareNumbers, parseNumber } from '../replicated/snapshot-number.js';
import { POINT } from '../replicated/snapshots.js';
import { eraseSubvolume } from '../trash/erase.js';
import { MAKING } from './btrfs-pool.js';
import type { Part } from './integrity.js';
import type { MachinePool } from './machine-pool.js';
import { checkVolumeName, isVolumeName } from './volume-pool.js';

export interface ScrubDisk {
  /** The sum of the error counters of the pool's devices. Undefined if this machine has no btrfs. */
  errors(): Promise<number | undefined>;
  /** Compares every block with its checksum. Returns whether all are sound, or were repaired from a mirror. */
  scrub(signal: AbortSignal): Promise<boolean>;
  /** The volumes of which this machine has anything. */
  volumes(): Promise<string[]>;
  /** Must not be called concurrently. */
  damageOf(volume: string, signal: AbortSignal): Promise<Part[]>;
  /** The scrubber's record. It is kept outside the pool, which may be unable to store it. */
  load(): Promise<string | undefined>;
  save(text: string): Promise<void>;
}

/** Most I/O schedulers and all loop devices ignore priorities, so a scrub is also throttled. */
const SCRUB_BYTES_PER_SECOND = 64 * 2 ** 20;
const SCRUB_TIMEOUT_MS = 7 * 86_400_000;
const IDLE_CLASS = '3';
/** An exit code of btrfs-scrub(8). */
const UNCORRECTABLE = 3;

export class PoolScrubDisk implements ScrubDisk {
  private readonly record: string;

  constructor(
    private readonly command: Command,
    private readonly pool: MachinePool,
  ) {
    this.record = join(dirname(pool.mount), 'scrub.json');
  }

  async errors(): Promise<number | undefined> {
    if (!(await this.pool.hasBtrfs())) return undefined;
    const text = await runOrThrow(this.command, 'btrfs', ['device', 'stats', (await this.pool.btrfs()).root]);
    return text.split('\n').reduce((sum, line) => sum + (Number(line.split(' ').at(-1)) || 0), 0);
  }

  async scrub(signal: AbortSignal): Promise<boolean> {
    const { root } = await this.pool.btrfs();
    // The settings of a file system that others use too are left alone.
    if (await isMountPoint(root)) await this.throttle(root);
    // Without -f, the status file of a scrub that a power failure ended would keep all later ones from starting.
    const args = ['scrub', 'start', '-B', '-f', '-c', IDLE_CLASS, ...(await this.limitArguments()), root];
    // The kernel goes on when the program is killed.
    // error-exempt: the agent is stopping, and a scrub that goes on does no harm.
    const cancel = () => void this.command.run('btrfs', ['scrub', 'cancel', root]).catch(() => undefined);
    signal.addEventListener('abort', cancel);
    const result = await this.command
      .run('btrfs', args, { timeoutMs: SCRUB_TIMEOUT_MS, disk: root, signal })
      .finally(() => signal.removeEventListener('abort', cancel));
    signal.throwIfAborted();
    if (result.code === 0 || result.code === UNCORRECTABLE) return result.code === 0;
    throw new CommandError('btrfs', args, result);
  }

  async volumes(): Promise<string[]> {
    const names = [...(await this.namesIn('volumes')), ...(await this.snapshots()).map(({ volume }) => volume)];
    return [...new Set(names)].filter(isVolumeName);
  }

  async damageOf(volume: string, signal: AbortSignal): Promise<Part[]> {
    checkVolumeName(volume);
    if (!(await this.pool.hasBtrfs())) return [];
    const path = join((await this.pool.btrfs()).root, 'volumes', volume);
    const parts: Part[] = [];
    if ((await lstat(path).catch(unlessMissing)) && (await this.pool.extents.isDamaged(path, signal)))
      parts.push('volume');
    const newest = (await this.snapshots()).findLast((one) => one.volume === volume);
    if (newest && (await this.isSnapshotDamaged(newest.path, signal))) parts.push('snapshot');
    return parts;
  }

  load(): Promise<string | undefined> {
    return readFile(this.record, 'utf8').catch(unlessMissing);
  }

  async save(text: string): Promise<void> {
    await writeFile(`${this.record}.new`, text, { flush: true });
    await renameForGood(`${this.record}.new`, this.record);
  }

  /** Replication prunes snapshots within seconds, so a twin is read. A pool that cannot make one prunes none either. */
  private async isSnapshotDamaged(path: string, signal: AbortSignal): Promise<boolean> {
    const twin = join(this.pool.mount, 'volumes', `${MAKING}.verified`);
    const erase = () => eraseSubvolume(this.command, twin);
    await erase();
    // A writable snapshot drops the received UUID, so `btrfs receive` never takes it for the parent of a copy.
    const { code } = await this.command.run('btrfs', ['subvolume', 'snapshot', path, twin]);
    try {
      return await this.pool.extents.isDamaged(code === 0 ? twin : path, signal);
    } finally {
      await erase();
    }
  }

  /** The complete snapshots, as `replicated/snapshots.ts` names them, oldest first. */
  private async snapshots() {
    const found = [];
    for (const [folder, ending] of Object.entries({ snapshots: '', copies: '.done' })) {
      for (const name of await this.namesIn(folder)) {
        const [volume = '', text] = name.slice(0, name.length - ending.length).split('@');
        const number = name.endsWith(ending) && parseNumber(text);
        if (number && !volume.startsWith(POINT))
          found.push({ volume, number, path: join(this.pool.mount, folder, name) });
      }
    }
    return found.sort((a, b) => compareNumbers(a.number, b.number));
  }

  private async namesIn(folder: string): Promise<string[]> {
    return (await readdir(join(this.pool.mount, folder)).catch(unlessMissing)) ?? [];
  }

  /** From version 6.13 on, btrfs-progs has a limit of its own, which takes the place of the kernel's for the run. */
  private async limitArguments(): Promise<string[]> {
    const { stdout, stderr } = await this.command.run('btrfs', ['scrub', 'start', '--help']);
    return `${stdout}${stderr}`.includes('--limit') ? ['--limit', String(SCRUB_BYTES_PER_SECOND)] : [];
  }

  /** Kernels before 5.14 lack the setting, and sysfs may be read-only. */
  private async throttle(root: string): Promise<void> {
    const devices = `${(await this.pool.extents.quotas(root)).sysfs}/devinfo`;
    for (const id of await readdir(devices).catch(fallBackOn(['ENOENT'], []))) {
      await writeFile(`${devices}/${id}/scrub_speed_max`, String(SCRUB_BYTES_PER_SECOND), { flag: 'r+' }).catch(
        fallBackOn(['ENOENT', 'EROFS', 'EACCES', 'EPERM', 'EINVAL'], undefined),
      );
    }
  }
}
