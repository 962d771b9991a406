/**
 * Shows whether the disk under a path still works, from the kernel's counters of block devices
 * (Documentation/block/stat.rst). They are in memory, so reading them waits for no disk.
 *
 * A file system without a block device, such as ZFS or NFS, shows no progress.
 */
import { readFileSync, realpathSync } from 'node:fs';
import { realpath } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import type { Gauge } from '../../base/progress.js';

export interface DiskCounters {
  readonly readBytes: number;
  readonly writtenBytes: number;
  /** The completed write requests. */
  readonly writes: number;
  /** The requests that the device has accepted and not completed. */
  readonly inFlight: number;
  /** For how long it has had any. */
  readonly busyMs: number;
}

/** Returns the text of a file in /proc or /sys, or undefined if it cannot be read. */
export type ReadKernelFile = (path: string) => string | undefined;

const SECTOR_BYTES = 512;
/** The most loop devices on top of each other that are followed. */
const MAX_DEPTH = 4;

export const readKernelFile: ReadKernelFile = (path) => {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    // A device can disappear at any moment, and other systems than Linux have none of these files.
    return undefined;
  }
};

/** @param device its directory in sysfs. */
export function countersOf(device: string, read = readKernelFile): DiskCounters | undefined {
  const fields = read(`${device}/stat`)?.trim().split(/\s+/).map(Number);
  if (!fields) return undefined;
  return {
    readBytes: (fields[2] ?? 0) * SECTOR_BYTES,
    writtenBytes: (fields[6] ?? 0) * SECTOR_BYTES,
    writes: fields[4] ?? 0,
    inFlight: fields[8] ?? 0,
    busyMs: fields[9] ?? 0,
  };
}

const unescaped = (text: string) =>
  text.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));

function kernelNameOf(source: string): string {
  try {
    return basename(realpathSync(source));
  } catch {
    // A container may lack the device file.
    return basename(source);
  }
}

/** The sysfs directory of the block device whose file system holds a path without symbolic links. */
function deviceUnder(path: string, mountinfo: string): string | undefined {
  let found: { readonly point: string; readonly words: readonly string[] } | undefined;
  for (const line of mountinfo.split('\n')) {
    const words = line.split(' ');
    const point = unescaped(words[4] ?? '');
    const holdsPath = point === '/' || (point !== '' && `${path}/`.startsWith(`${point}/`));
    if (holdsPath && point.length >= (found?.point.length ?? 0)) found = { point, words };
  }
  if (!found) return undefined;
  const number = found.words[2] ?? '';
  if (!number.startsWith('0:')) return `/sys/dev/block/${number}`;
  // btrfs has a device number of its own, and names a disk as its source.
  const source = unescaped(found.words[found.words.indexOf('-') + 2] ?? '');
  return source.startsWith('/dev/') ? `/sys/class/block/${kernelNameOf(source)}` : undefined;
}

/** Resolves the links in the part of a path that exists. The last part is left alone: it may be a mount that hangs. */
async function withoutLinks(path: string): Promise<string> {
  const parent = dirname(path);
  if (parent === path) return path;
  return join(await realpath(parent).catch(() => withoutLinks(parent)), basename(path));
}

/**
 * Counts the bytes that the device under `path` completes. While a loop device waits, those of the disk under its file
 * count too, because it may be queued behind other work there.
 *
 * @param counted `writes` for work that must end in a write: a frozen file system still serves reads.
 */
export function diskProgress(path: string, counted: 'writes' | 'all' = 'all', read = readKernelFile): Gauge {
  const before = new Map<string, number>();
  let place: string | undefined;
  let total = 0;
  return () => {
    if (place === undefined) {
      place = resolve(path);
      void withoutLinks(place).then((found) => (place = found));
    }
    const mountinfo = read('/proc/self/mountinfo') ?? '';
    let device = deviceUnder(place, mountinfo);
    let isAwaited = true;
    for (let depth = 0; device !== undefined && depth < MAX_DEPTH; depth++) {
      const counters = countersOf(device, read);
      if (!counters) break;
      const bytes = counters.writtenBytes + (counted === 'all' ? counters.readBytes : 0);
      if (isAwaited) total += Math.max(0, bytes - (before.get(device) ?? bytes));
      before.set(device, bytes);
      isAwaited &&= counters.inFlight > 0;
      const file = read(`${device}/loop/backing_file`)?.trimEnd();
      device = file ? deviceUnder(file, mountinfo) : undefined;
    }
    return total;
  };
}
