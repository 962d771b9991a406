/**
 * Lists the entries of a directory with GNU find, to tell which of them change. Paths are Latin-1 strings with one
 * character for each byte. An entry's change time moves with every write, and no program can set it back.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { STAGING } from './unpack-plan.js';

export interface Entry {
  readonly isDirectory: boolean;
  /** What a copy has in common with its original: the type, and the size and modification time of a file. */
  readonly shape: string;
  /** Differs after any change. */
  readonly stamp: string;
  readonly changedMs: number;
  /** The room that it takes on the disk. */
  readonly bytes: number;
}

/** By path, each directory before its entries. The root is `.`, and the other paths begin with `./`. */
export type Listing = ReadonlyMap<string, Entry>;

export interface Survey {
  /** Differs after any change of any entry. */
  readonly digest: string;
  readonly lastChangeMs: number;
  readonly bytes: number;
  readonly hasMounts: boolean;
  /** False if entries vanished while they were listed, or could not be read. */
  readonly isWhole: boolean;
  /** Undefined if there are more than `maxEntries`. */
  readonly listing: Listing | undefined;
}

const FIELDS = ['%y', '%s', '%T@', '%i', '%C@', '%b', '%D', '%p'];
/** tar leaves sockets out. */
const SELECTION = ['.', '-xdev', '-path', `./${STAGING}`, '-prune', '-o', '!', '-type', 's'];

export async function survey(directory: string, maxEntries: number, signal?: AbortSignal): Promise<Survey> {
  const child = spawn('find', [...SELECTION, '-printf', `${FIELDS.join(' ')}\\0`], {
    cwd: directory,
    stdio: ['ignore', 'pipe', 'ignore'],
    env: { PATH: process.env['PATH'], LC_ALL: 'C' },
    signal,
  });
  const ended = once(child, 'close');
  // error-exempt: it is awaited below.
  ended.catch(() => undefined);
  const [hash, listing, devices] = [createHash('sha256'), new Map<string, Entry>(), new Set<string | undefined>()];
  let [rest, count, bytes, lastChangeMs] = ['', 0, 0, 0];
  for await (const chunk of child.stdout as AsyncIterable<Buffer>) {
    hash.update(chunk);
    const lines = (rest + chunk.toString('latin1')).split('\0');
    rest = lines.pop() ?? '';
    for (const line of lines) {
      const [type, size, modified, inode, changed, blocks, device, ...path] = line.split(' ');
      const entry = {
        isDirectory: type === 'd',
        shape: type === 'f' ? `f ${size} ${modified}` : String(type),
        stamp: `${inode} ${changed} ${size} ${modified}`,
        changedMs: Number(changed) * 1000,
        bytes: Number(blocks) * 512,
      };
      // On overlayfs a file may report the device of its layer.
      if (entry.isDirectory) devices.add(device);
      [bytes, lastChangeMs] = [bytes + entry.bytes, Math.max(lastChangeMs, entry.changedMs)];
      if (++count <= maxEntries) listing.set(path.join(' '), entry);
    }
  }
  const [code] = await ended;
  return {
    digest: hash.digest('hex'),
    lastChangeMs,
    bytes,
    hasMounts: devices.size > 1,
    isWhole: code === 0,
    listing: count <= maxEntries ? listing : undefined,
  };
}
