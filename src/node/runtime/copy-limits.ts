/**
 * Refuses a copy of an image's directory before it begins. The agent copies outside the pod's limits, and hard links or
 * holes let a small image stand for any amount of data.
 */
import { lstat, opendir, statfs } from 'node:fs/promises';
import { RuntimeError } from './runtime.js';

const MAX_FILES = 500_000;
/** What a file takes at least. */
const BLOCK_BYTES = 4096;
/** Below this share of a disk, pods are evicted. */
const FREE_SHARE = 0.1;

export const below = (directory: Buffer | string, name: Buffer | string): Buffer =>
  Buffer.concat([directory, '/', name].map((part) => Buffer.from(part)));

const refusal = (why: string) =>
  new RuntimeError('ERR_CREATE_CONTAINER', `cannot fill a volume from the image: ${why}`);
const sizeText = (bytes: number) => `${Math.ceil(bytes / 2 ** 20)} MiB`;

async function measure(source: string, maxBytes: number): Promise<{ bytes: number; files: number }> {
  const size = { bytes: 0, files: 0 };
  async function walk(directory: Buffer | string): Promise<void> {
    // Names need not be UTF-8; Latin-1 keeps their bytes.
    for await (const { name } of await opendir(directory, { encoding: 'latin1' })) {
      const path = below(directory, Buffer.from(name, 'latin1'));
      const facts = await lstat(path);
      size.bytes += Math.max(1, Math.ceil(facts.size / BLOCK_BYTES)) * BLOCK_BYTES;
      if (++size.files > MAX_FILES) throw refusal(`its directory has more than ${MAX_FILES} files`);
      if (size.bytes > maxBytes) throw refusal(`its directory has more than ${sizeText(maxBytes)}`);
      if (facts.isDirectory()) await walk(path);
    }
  }
  await walk(source);
  return size;
}

/** A disk that is nearly full already still takes a small copy. */
const usable = (total: number, free: number) => free - Math.min(total * FREE_SHARE, free / 2);

/**
 * What the copies in progress may still write, counted against every disk: btrfs volumes of one pool differ in their
 * device numbers.
 */
const promised = { bytes: 0, files: 0 };

/** Runs `copy` if all of `source` fits on the file system of `target`. Nobody may be able to change `source`. */
export async function withRoomFor(
  source: string,
  target: string,
  copy: () => Promise<unknown>,
  maxBytes = Infinity,
): Promise<void> {
  const { bytes, files } = await measure(source, maxBytes);
  const disk = await statfs(target);
  const room = Math.max(0, usable(disk.blocks, disk.bavail) * disk.bsize - promised.bytes);
  if (bytes > room) throw refusal(`it needs ${sizeText(bytes)}, and the disk has room for ${sizeText(room)}`);
  // btrfs has no fixed number of inodes, and reports none.
  if (disk.files > 0 && files > Math.max(0, usable(disk.files, disk.ffree) - promised.files))
    throw refusal(`the disk has too few inodes for ${files} files`);
  promised.bytes += bytes;
  promised.files += files;
  try {
    await copy();
  } finally {
    promised.bytes -= bytes;
    promised.files -= files;
  }
}
