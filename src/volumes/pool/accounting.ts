/**
 * Pauses and resumes the kernel's counting of quotas, as `accounting-plan.ts` decides.
 *
 * The kernel gives up counting when it deletes a snapshot that shares a subtree of at least `drop_subtree_threshold`
 * levels. So the lowest threshold pauses it at the next deletion, and the highest keeps it counting. A rescan resumes
 * it. The threshold lasts until the file system is unmounted, and a pause until any agent next opens the pool.
 */
import { writeFile } from 'node:fs/promises';
import { kernelVersions } from '../../platform/host/kernel-versions.js';
import { fallBackOn } from '../../base/expected-errors.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Command } from '../../platform/host/command.js';
import { firstState, mayPauseOn, nextState, type AccountingState } from './accounting-plan.js';
import type { BtrfsCounters } from './btrfs-counters.js';

export interface AccountingDeps {
  readonly command: Command;
  readonly log: Logger;
  readonly mount: string;
}

type Counters = Pick<BtrfsCounters, 'directory' | 'commitMs' | 'treeBytes'>;

const LEAF_LEVEL = '0';
const DEEPEST_LEVEL = '7';

export class Accounting {
  private state: AccountingState | undefined;
  private changing: Promise<void> = Promise.resolve();
  private mayPause = false;

  private constructor(
    private readonly deps: AccountingDeps,
    private readonly counters: Counters,
  ) {}

  /** @param isOwn nobody else keeps data, and perhaps quotas, in this file system. */
  static async open(deps: AccountingDeps, counters: Counters, isOwn: boolean): Promise<Accounting> {
    const accounting = new Accounting(deps, counters);
    accounting.mayPause = (await accounting.setThreshold(DEEPEST_LEVEL)) && isOwn && mayPauseOn(kernelVersions());
    return accounting;
  }

  /** If not, each snapshot of a large or busy volume makes all commits slower, and nothing can relieve that. */
  get canPause(): boolean {
    return this.mayPause;
  }

  get isPaused(): boolean {
    return this.state?.isPaused === true;
  }

  /** Must be called about once a second. At rest it reads one counter in the kernel's memory. Never rejects. */
  adjust(atMs: number): Promise<void> {
    const commitMs = this.mayPause ? this.counters.commitMs() : undefined;
    if (commitMs === undefined) return this.changing;
    const sample = { atMs, commitMs };
    const wasPaused = this.isPaused;
    this.state = this.state ? nextState(this.state, sample, () => this.counters.treeBytes()) : firstState(sample);
    return this.isPaused === wasPaused ? this.changing : this.apply();
  }

  /** Without an agent, only the kernel can hold volumes to their sizes. There are no rounds then either. */
  stop(): Promise<void> {
    const wasPaused = this.isPaused;
    this.state = undefined;
    return wasPaused ? this.apply() : this.changing;
  }

  private apply(): Promise<void> {
    const { command, log, mount } = this.deps;
    const { isPaused } = this;
    const change = async () => {
      await this.setThreshold(isPaused ? LEAF_LEVEL : DEEPEST_LEVEL);
      if (isPaused) return log.info('paused the counting of btrfs quotas, which slowed the volumes down');
      // If this fails, the regular check of the quotas starts one.
      await command.run('btrfs', ['quota', 'rescan', mount], { timeoutMs: 60_000, disk: mount });
      log.info('resumed the counting of btrfs quotas');
    };
    return (this.changing = this.changing.then(change).catch((error: unknown) => {
      log.warn('failed to change the counting of btrfs quotas', { error: errorText(error) });
    }));
  }

  /** False if the kernel has no such setting, and so always counts. */
  private setThreshold(level: string): Promise<boolean> {
    return writeFile(`${this.counters.directory}/qgroups/drop_subtree_threshold`, level, { flag: 'r+' }).then(
      () => true,
      fallBackOn(['ENOENT', 'EROFS', 'EACCES', 'EPERM', 'EINVAL'], false),
    );
  }
}
