/**
 * The checksum of a directory tree, computed from its archive in constant memory. It leaves out what an archive does
 * not give back, and it does not depend on where a file system puts holes.
 */
import { createHash, type Hash } from 'node:crypto';
import { PassThrough } from 'node:stream';
import type { TreeDigest } from '../../api/storage/imports.js';
import type { Bytes } from '../../platform/host/piped-command.js';
import { pack, type PackOptions } from '../archives/pack.js';
import { readTar, type TarEntry, type TarItem } from '../archives/tar-reader.js';

const WINDOW_BYTES = 64 * 1024;
const ZEROS = Buffer.alloc(WINDOW_BYTES);
/** The machine's policy and the file system set these. */
const OF_THE_MACHINE = /^(security\.selinux$|btrfs\.)/;

/** The archive of a directory. It fails unless it is whole, and tar is stopped if the reader leaves early. */
export async function* archiveOf(directory: string, options: PackOptions): Bytes {
  const content = new PassThrough({ highWaterMark: 2 ** 20 });
  const packed = pack(directory, content, options).catch((error: unknown) => void content.destroy(error as Error));
  try {
    yield* content;
  } finally {
    await packed;
  }
}

/** Hashes a file in aligned windows, and skips those that have only zeros. */
class DataHasher {
  private readonly window = Buffer.alloc(WINDOW_BYTES);
  private index = 0n;
  private size = 0n;
  private isUsed = false;

  constructor(private readonly hash: Hash) {}

  begin(size: bigint): void {
    this.flush();
    this.size = size;
  }

  add(offset: bigint, bytes: Buffer): void {
    for (let at = 0; at < bytes.length;) {
      const position = offset + BigInt(at);
      const index = position / BigInt(WINDOW_BYTES);
      if (index !== this.index) this.flush();
      [this.index, this.isUsed] = [index, true];
      at += bytes.copy(this.window, Number(position % BigInt(WINDOW_BYTES)), at);
    }
  }

  flush(): void {
    if (!this.isUsed) return;
    const data = this.window.subarray(0, Math.min(Number(this.size - this.index * BigInt(WINDOW_BYTES)), WINDOW_BYTES));
    if (!data.equals(ZEROS.subarray(0, data.length))) this.hash.update(`@${this.index}:`).update(data);
    data.fill(0);
    this.isUsed = false;
  }
}

const relative = (path: string) => path.replace(/^\/?\.(\/|$)/, '').replace(/\/$/, '');

function attributesText({ type, uid, gid, mode, xattrs }: TarEntry): string {
  const names = [...xattrs.keys()].filter((name) => !OF_THE_MACHINE.test(name)).sort();
  const permissions = type === 'symlink' ? '' : mode;
  return JSON.stringify([`${uid} ${gid} ${permissions}`, names.map((name) => [name, xattrs.get(name)])]);
}

/** Closes an archive that cannot be parsed, so that its tar ends. */
async function* itemsOf(archive: Bytes): AsyncGenerator<TarItem> {
  const chunks = archive[Symbol.asyncIterator]();
  try {
    yield* readTar({ [Symbol.asyncIterator]: () => chunks });
  } finally {
    await chunks.return?.();
  }
}

/** The `hidden` directories must be empty in the archive. Their own attributes do not count. */
export async function digestOf(archive: Bytes, hidden: readonly string[] = []): Promise<TreeDigest> {
  const skipped = new Set(hidden.map((path) => Buffer.from(path).toString('latin1')));
  const [contents, attributes] = [createHash('sha256'), createHash('sha256')];
  const data = new DataHasher(contents);
  let entries = 0;
  for await (const item of itemsOf(archive)) {
    if (item.type === 'data') data.add(item.offset, item.bytes);
    if (item.type === 'data' || item.type === 'padding' || item.type === 'device') continue;
    const path = relative(item.path);
    if (path !== '') entries++;
    if (skipped.has(path)) continue;
    data.begin(item.size);
    contents.update(JSON.stringify([path, item.type, item.target, `${item.size} ${item.mtimeNs}`]));
    attributes.update(attributesText(item));
  }
  data.flush();
  return { entries, contents: contents.digest('hex'), attributes: attributes.digest('hex') };
}
