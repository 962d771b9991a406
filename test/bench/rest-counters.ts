/** What machines write, send and compute while they are left alone, from the kernel's counters. */
import { readFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../e2e/harness/command.js';
import { cpuMsOf } from './process-usage.js';

export interface Machine {
  /** The block device of its data directory. */
  readonly device: string;
  /** The cluster's processes on it. */
  readonly pids: readonly number[];
}

export interface Cost {
  /** Gigabytes a day. */
  readonly written: number;
  /** Flushes of the disk's cache a day. */
  readonly flushes: number;
  /** Gigabytes a month, sent and received, with Ethernet headers. */
  readonly traffic: number;
  /** Percent of one core, without the programs that the processes run. */
  readonly cpu: number;
}

const DAY_MS = 86_400_000;
const SECTOR_BYTES = 512;
const sum = (values: readonly (string | number | undefined)[]) =>
  values.reduce<number>((total, value) => total + Number(value), 0);

/** Mounts an ext4 in a file at `directory`, and resolves with its device. The lab removes both. */
export async function mountOwnDisk(directory: string): Promise<string> {
  const file = `${directory}.disk`;
  await must('mkdir', ['-p', directory]);
  await must('truncate', ['--size', '16G', file]);
  // Otherwise the kernel would initialize the file system during the measurement.
  await must('mkfs.ext4', ['-q', '-E', 'lazy_itable_init=0,lazy_journal_init=0', file]);
  await must('mount', ['-o', 'loop', file, directory]);
  await must('rmdir', [`${directory}/lost+found`]);
  return (await must('findmnt', ['--noheadings', '--output', 'SOURCE', directory])).trim();
}

/** The fields are those of the kernel's Documentation/block/stat.rst and of proc_net(5). */
async function count({ device, pids }: Machine) {
  const disk = (await readFile(`/sys/block/${basename(device)}/stat`, 'utf8')).trim().split(/ +/);
  const link = /eth0: *(.*)/.exec(await readFile(`/proc/${pids[0]}/net/dev`, 'utf8'))?.[1]?.split(/ +/) ?? [];
  return {
    atMs: performance.now(),
    written: Number(disk[6]) * SECTOR_BYTES,
    flushes: Number(disk[15]),
    traffic: sum([link[0], link[8]]),
    cpuMs: await cpuMsOf(pids),
  };
}

export async function costOf(machine: Machine, windowMs: number): Promise<Cost> {
  const before = await count(machine);
  await sleep(windowMs);
  const after = await count(machine);
  const rate = (key: keyof typeof after) => (after[key] - before[key]) / (after.atMs - before.atMs);
  return {
    written: (rate('written') * DAY_MS) / 1e9,
    flushes: rate('flushes') * DAY_MS,
    traffic: (rate('traffic') * 30 * DAY_MS) / 1e9,
    cpu: rate('cpuMs') * 100,
  };
}
