/** Reads the eviction signals of this machine: free memory, disk space, inodes and process ids. */
import { stat, statfs } from 'node:fs/promises';
import type { Cgroups } from './cgroups.js';
import { fieldOf, kernelNumber, kernelText, rowsOf } from './kernel-files.js';
import type { Reading, Readings } from './thresholds.js';

interface Disk {
  readonly room?: Reading | undefined;
  readonly inodes?: Reading | undefined;
}

/** Counts as df(1) does: space reserved for root is not available. */
export async function readDisk(path: string | undefined): Promise<Disk> {
  if (path === undefined) return {};
  try {
    const { blocks, bfree, bavail, bsize, files, ffree } = await statfs(path);
    return {
      room: blocks === 0 ? undefined : { available: bavail * bsize, capacity: (blocks - bfree + bavail) * bsize },
      // Some file systems (btrfs) have no number of them.
      inodes: files === 0 ? undefined : { available: ffree, capacity: files },
    };
  } catch {
    return {};
  }
}

/** Whether removing files in one directory makes room in the other. */
export async function shareDisk(a: string | undefined, b: string | undefined): Promise<boolean> {
  if (a === undefined || b === undefined) return false;
  try {
    const [one, other] = await Promise.all([stat(a), stat(b)]);
    if (one.dev === other.dev) return true;
    // Subvolumes of one btrfs file system have different device numbers.
    const [x, y] = await Promise.all([statfs(a), statfs(b)]);
    return x.files === 0 && x.type === y.type && x.blocks === y.blocks;
  } catch {
    return false;
  }
}

export async function readMachine(dataDir: string, imageDir: string | undefined, cgroups: Cgroups): Promise<Readings> {
  const [nodefs, imagefs] = await Promise.all([readDisk(dataDir), readDisk(imageDir)]);
  const readings = {
    ...readMemory(cgroups),
    'nodefs.available': nodefs.room,
    'nodefs.inodesFree': nodefs.inodes,
    'imagefs.available': imagefs.room,
    'imagefs.inodesFree': imagefs.inodes,
    'pid.available': tightest(processRoom(cgroups)),
  };
  return Object.fromEntries(Object.entries(readings).filter(([, reading]) => reading !== undefined));
}

export function readMemory(cgroups: Cgroups): Readings {
  const room = tightest(memoryRoom(cgroups));
  return room ? { 'memory.available': room } : {};
}

const tightest = (readings: readonly Reading[]) => readings.toSorted((a, b) => a.available - b.available).at(0);

const isKnown = ({ available, capacity }: Reading) => Number.isFinite(available) && capacity > 0;

/** ZFS gives its cache back down to a minimum, but `MemAvailable` does not count it. */
function zfsCache(proc: string): number {
  const rows = rowsOf(kernelText(`${proc}/spl/kstat/zfs/arcstats`));
  const field = (name: string) => Number(rows.find(([first]) => first === name)?.[2]);
  return Math.max(0, field('size') - field('c_min')) || 0;
}

/** What the kernel has left, and what each cgroup that pods share has. */
export function memoryRoom(cgroups: Cgroups): Reading[] {
  const text = kernelText(`${cgroups.proc}/meminfo`);
  const available = fieldOf(text, 'MemAvailable:') * 1024 - cgroups.protectedCache() + zfsCache(cgroups.proc);
  const machine = { available, capacity: fieldOf(text, 'MemTotal:') * 1024 };
  return [machine, ...cgroups.memoryRoom()].filter(isKnown);
}

export function processRoom(cgroups: Cgroups): Reading[] {
  const { proc } = cgroups;
  const running = Number(/\/(\d+)/.exec(kernelText(`${proc}/loadavg`))?.[1] ?? NaN);
  const capacity = Math.min(...['pid_max', 'threads-max'].map((name) => kernelNumber(`${proc}/sys/kernel/${name}`)));
  return [{ available: capacity - running, capacity }, ...cgroups.processRoom()].filter(isKnown);
}
