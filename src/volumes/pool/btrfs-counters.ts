/** What the kernel counts for a mounted btrfs. The counters are in memory, so reading them waits for no disk. */
import { readdirSync, readFileSync } from 'node:fs';
import type { Command } from '../../platform/host/command.js';
import { readKernelFile } from '../../platform/host/disk-progress.js';

/** Undefined if no btrfs is mounted there. */
export async function uuidAt(command: Command, mount: string): Promise<string | undefined> {
  const { stdout } = await command.run('btrfs', ['filesystem', 'show', '--mounted', mount], {
    timeoutMs: 60_000,
    disk: mount,
  });
  return /\buuid: ([0-9a-f-]{36})/.exec(stdout)?.[1];
}

/** btrfs leaves the beginning of a device to boot loaders. */
const RESERVED_BYTES = 2 ** 20;

export class BtrfsCounters {
  /** In sysfs. */
  readonly directory: string;

  constructor(readonly uuid: string) {
    this.directory = `/sys/fs/btrfs/${uuid}`;
  }

  /** The kernel's names of its devices, such as `loop0`. */
  devices(): string[] {
    return readdirSync(`${this.directory}/devices`);
  }

  /** Changes when something is written or deleted. */
  activity(): number {
    return this.sum('data/bytes_may_use', 'data/bytes_used', 'metadata/bytes_used');
  }

  /** Includes the writes that are still in memory, which statfs(2) leaves out. */
  usedBytes(): number {
    // Bytes move through the counters of data in this order, so none is missed.
    const data = this.sum('data/bytes_may_use', 'data/bytes_reserved', 'data/bytes_used', 'data/bytes_pinned');
    return RESERVED_BYTES + data + this.sum('metadata/disk_total', 'system/disk_total');
  }

  chunkBytes(): number {
    return RESERVED_BYTES + this.sum('data/disk_total', 'metadata/disk_total', 'system/disk_total');
  }

  metadataBytes(): number {
    return this.sum('metadata/disk_total');
  }

  /** The size of all trees. */
  treeBytes(): number {
    return this.sum('metadata/bytes_used');
  }

  /** The time that all commits have taken. Undefined before Linux 6.0. */
  commitMs(): number | undefined {
    const found = /^total_commit_ms (\d+)$/m.exec(readKernelFile(`${this.directory}/commit_stats`) ?? '');
    return found ? Number(found[1]) : undefined;
  }

  private sum(...names: readonly string[]): number {
    return names.reduce((sum, name) => sum + Number(readFileSync(`${this.directory}/allocation/${name}`, 'utf8')), 0);
  }
}
