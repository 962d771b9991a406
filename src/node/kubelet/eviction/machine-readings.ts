/** Reads the eviction signals of this machine: free memory, disk space, inodes and process ids. */
import { readFile, statfs } from 'node:fs/promises';
import type { Runtime } from '../../runtime/runtime.js';
import type { Reading, Readings } from './thresholds.js';

export async function imageRoom(runtime: Runtime): Promise<Reading | undefined> {
  const directory = await runtime.imageDirectory().catch(() => undefined);
  return directory === undefined ? undefined : (await readDisk(directory)).room;
}

interface Disk {
  readonly room: Reading | undefined;
  readonly inodes: Reading | undefined;
}

/** Counts as df(1) does: space reserved for root is not available. */
async function readDisk(path: string): Promise<Disk> {
  try {
    const { blocks, bfree, bavail, bsize, files, ffree } = await statfs(path);
    return {
      room: blocks === 0 ? undefined : { available: bavail * bsize, capacity: (blocks - bfree + bavail) * bsize },
      // Some file systems (btrfs) have no number of them.
      inodes: files === 0 ? undefined : { available: ffree, capacity: files },
    };
  } catch {
    return { room: undefined, inodes: undefined };
  }
}

export async function readMachine(dataDir: string, images: () => Promise<Reading | undefined>): Promise<Readings> {
  const [nodefs, imagefs, memory, pids] = await Promise.all([readDisk(dataDir), images(), readMemory(), readPids()]);
  const readings = {
    'memory.available': memory,
    'nodefs.available': nodefs.room,
    'nodefs.inodesFree': nodefs.inodes,
    'imagefs.available': imagefs,
    'pid.available': pids,
  };
  return Object.fromEntries(Object.entries(readings).filter(([, reading]) => reading !== undefined));
}

async function readMemory(): Promise<Reading | undefined> {
  const text = await readFile('/proc/meminfo', 'utf8').catch(() => '');
  // regex-exempt: the names are constants, and the text is the kernel's.
  const bytes = (name: string) => Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(text)?.[1] ?? NaN) * 1024;
  const [available, capacity] = [bytes('MemAvailable'), bytes('MemTotal')];
  return Number.isFinite(available) && Number.isFinite(capacity) ? { available, capacity } : undefined;
}

async function readPids(): Promise<Reading | undefined> {
  const read = (path: string) => readFile(path, 'utf8').catch(() => '');
  const [load, max] = await Promise.all([read('/proc/loadavg'), read('/proc/sys/kernel/pid_max')]);
  const running = Number(/\/(\d+)/.exec(load)?.[1] ?? NaN);
  const capacity = Number(max);
  return Number.isFinite(running) && capacity > 0 ? { available: capacity - running, capacity } : undefined;
}
