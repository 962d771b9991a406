/** The pool as `flash-wear.ts` sees it. The layout of sysfs is that of the kernel's Documentation/block/stat.rst. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Activity, CardWrites, WearDisk } from './flash-wear.js';
import type { MachinePool } from './machine-pool.js';

const SECTOR_BYTES = 512;
const WRITTEN_SECTORS_FIELD = 6;

/** See makedev(3). */
function numberOf(device: bigint): string {
  const major = ((device >> 8n) & 0xfffn) | ((device >> 32n) & ~0xfffn);
  const minor = (device & 0xffn) | ((device >> 12n) & 0xffffff00n);
  return `${major}:${minor}`;
}

/** The SD card or eMMC that a block device lies on, also through a loop device, LVM or encryption. */
export async function cardUnder(directory: string, sysfs = '/sys'): Promise<string | undefined> {
  const has = (name: string) => existsSync(join(directory, name));
  const read = (name: string) => readFileSync(join(directory, name), 'utf8');
  // The device of a file system such as ZFS has no directory.
  if (!has('uevent')) return undefined;
  const card = /^DEVNAME=(mmcblk\d+)/m.exec(read('uevent'))?.[1];
  if (card !== undefined) return card;
  if (has('loop/backing_file')) {
    const { dev } = await stat(read('loop/backing_file').trimEnd(), { bigint: true });
    return cardUnder(join(sysfs, 'dev/block', numberOf(dev)), sysfs);
  }
  for (const name of has('slaves') ? readdirSync(join(directory, 'slaves')) : []) {
    const below = await cardUnder(join(directory, 'slaves', name), sysfs);
    if (below !== undefined) return below;
  }
  return undefined;
}

export class PoolWearDisk implements WearDisk {
  private sysfs: string | undefined;

  /** @param snapshotsOf resolves with the count in the number of a volume's newest snapshot. */
  constructor(
    private readonly pool: MachinePool,
    private readonly snapshotsOf: (volume: string) => Promise<number>,
  ) {}

  async cardWrites(): Promise<CardWrites | undefined> {
    const { pool } = this;
    if (pool.unlimited !== undefined) return undefined;
    if (this.sysfs === undefined || !existsSync(this.sysfs)) this.sysfs = (await pool.extents.quotas(pool.mount)).sysfs;
    const devices = join(this.sysfs, 'devices');
    for (const name of readdirSync(devices)) {
      const card = await cardUnder(join(devices, name));
      if (card === undefined) continue;
      const fields = readFileSync(join(devices, name, 'stat'), 'utf8')
        .trim()
        .split(/ +/);
      return { card, bytes: Number(fields[WRITTEN_SECTORS_FIELD]) * SECTOR_BYTES };
    }
    return undefined;
  }

  async activityOf(volume: string): Promise<Activity> {
    const { pool } = this;
    const path = await pool.find(volume);
    const generation = path?.startsWith(pool.mount) ? (await pool.extents.quotas(path)).generation : 0;
    return { generation, snapshots: await this.snapshotsOf(volume) };
  }
}
