/**
 * Cheap machines: each has one core, a disk of 8 MB/s that is 60 % full and needs 20 ms for a flush, and an uplink of
 * 10 Mbit/s. Their memory is unequal. With `SKEIN_E2E_CHEAP=1`, every suite on real hosts gets such machines.
 */
import { statfs } from 'node:fs/promises';
import { totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { must } from './command.js';
import type { Lab } from './lab.js';

export const IS_CHEAP = process.env['SKEIN_E2E_CHEAP'] === '1';

const DISK_GIB = 12;
const FULL_SHARE = 0.6;
const MIB = 2 ** 20;

/** Host 2 is the small one, because it would be the first choice for a copy. */
export const memoryMibOf = (host: number): number => (host === 2 ? 1024 : 3072);

/** An agent sees the memory of the whole machine, so it reserves what its host does not have. */
export const cheapSettingsOf = (host: number): Record<string, string> => ({
  SKEIN_RESERVED_MEGABYTES: String(Math.max(0, Math.floor(totalmem() / MIB) - memoryMibOf(host)) + 256),
});

/** Replaces the host's disk, so images must be copied afterwards. */
export async function makeCheap(lab: Lab, host: number): Promise<void> {
  await lab.run('confine', host, '--throttle', '--memory', memoryMibOf(host), '--disk', DISK_GIB);
  const disk = dirname(lab.dataDir(host));
  const { blocks, bavail, bsize } = await statfs(disk);
  const bytes = Math.floor((FULL_SHARE * blocks - (blocks - bavail)) * bsize);
  await must('fallocate', ['--length', String(bytes), join(disk, 'ballast')]);
  await lab.run('uplink', host, 10);
  await slowDisk(lab, host);
}

/** A power cut makes the disk fast again. */
export async function slowDisk(lab: Lab, host: number): Promise<void> {
  await lab.run('bandwidth', host, 8, 20);
}
