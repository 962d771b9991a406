/**
 * Bounds the unwritten data of a pool as `dirty-plan.ts` decides, so that one large upload cannot hold the commits of
 * a database beside it. The kernel then slows each writer to the disk's pace (sysfs-class-bdi).
 *
 * It does nothing before Linux 6.2, which has no `strict_limit`, and on a btrfs that the pool shares with the machine.
 */
import { writeFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import type { Pod } from '../../api/types/core-v1.js';
import { errorText, type Logger } from '../../base/log.js';
import { countersOf, readKernelFile, type DiskCounters } from '../../platform/host/disk-progress.js';
import type { BtrfsCounters } from './btrfs-counters.js';
import { dirtyFloor, FIRST_BYTES, nextDirtyLimit, SAMPLE_MS } from './dirty-plan.js';

export class DirtyLimit {
  private limitBytes = FIRST_BYTES;
  private floorBytes = 0;
  private readonly isCgroupV2 = readKernelFile('/sys/fs/cgroup/cgroup.controllers') !== undefined;
  private sample: { readonly device: string; readonly counters: DiskCounters } | undefined;
  private readonly directory: string;
  private isSupported: boolean;

  constructor(
    private readonly log: Logger,
    private readonly btrfs: Pick<BtrfsCounters, 'uuid' | 'devices'>,
  ) {
    this.directory = `/sys/fs/btrfs/${btrfs.uuid}/bdi`;
    this.isSupported = readKernelFile(`${this.directory}/strict_limit`) !== undefined;
  }

  /** Must be called about once a second. At rest it reads one counter in the kernel's memory. */
  adjust(pods: () => readonly Pod[]): void {
    if (!this.isSupported) return;
    try {
      const before = this.sample;
      const counters = before && countersOf(before.device);
      if (!before || !counters) return this.begin();
      if (counters.busyMs - before.counters.busyMs < SAMPLE_MS) return;
      const limitBytes = nextDirtyLimit(this.limitBytes, before.counters, counters);
      const floorBytes = this.isCgroupV2 ? dirtyFloor(pods(), totalmem()) : 0;
      if (limitBytes !== this.limitBytes || floorBytes !== this.floorBytes) this.apply(limitBytes, floorBytes);
      this.sample = this.measure();
    } catch (error) {
      this.isSupported = false;
      this.log.warn('failed to limit the unwritten data of the volume pool', { error: errorText(error) });
    }
  }

  private begin(): void {
    this.apply(this.limitBytes, this.floorBytes);
    this.sample = this.measure();
  }

  /** The pool may have moved to another device. */
  private measure(): DirtyLimit['sample'] {
    const device = `/sys/class/block/${this.btrfs.devices().at(-1)}`;
    const counters = countersOf(device);
    return counters && { device, counters };
  }

  private apply(limitBytes: number, floorBytes: number): void {
    [this.limitBytes, this.floorBytes] = [limitBytes, floorBytes];
    const isLimited = limitBytes !== Infinity && this.setMaxBytes(Math.max(limitBytes, floorBytes));
    if (!isLimited) this.set('max_ratio', 100);
    this.set('strict_limit', Number(isLimited));
    this.log.debug('limited the unwritten data of the volume pool', { limitBytes, floorBytes });
  }

  /** False if the limit of the whole machine is lower. */
  private setMaxBytes(bytes: number): boolean {
    try {
      this.set('max_bytes', bytes);
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EINVAL') return false;
      throw error;
    }
  }

  private set(name: string, value: number): void {
    writeFileSync(`${this.directory}/${name}`, String(value), { flag: 'r+' });
  }
}
