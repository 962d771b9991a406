/**
 * One file with several members: a cluster's objects, and the archives of its volumes.
 *
 * ```
 * magic    "skein bundle 1\n"
 * member   its bytes, as a sealed file if there is a passphrase
 * index    a member with the list of the others, as JSON
 * end      where the index begins (8 bytes, little-endian)
 * ```
 * Each member can be read without the others.
 */
import { createReadStream } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import type { Entry } from '../../api/backups/archive-files.js';
import { isRecord } from '../../base/is-record.js';
import { BackupUnreadable } from '../../store/backup/backup-file.js';
import { isSealed, openSealed, sealed } from './sealed-file.js';

const MAGIC = Buffer.from('skein bundle 1\n');
const END = 8;
const MAX_INDEX = 64 * 2 ** 20;

export interface Member extends Entry {
  readonly start: number;
  readonly bytes: number;
}

export class BundleWriter {
  private readonly members: Member[] = [];
  private length = 0;

  /** @param file is empty, and open for appending. */
  constructor(
    private readonly file: FileHandle,
    private readonly passphrase: string | undefined,
  ) {}

  /** If this fails, the bundle is as it was before. */
  async add(entry: Entry, content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    if (this.length === 0) await this.append(MAGIC);
    const start = this.length;
    try {
      for await (const chunk of sealed(content, this.passphrase)) await this.append(chunk);
    } catch (error) {
      await this.file.truncate((this.length = start));
      throw error;
    }
    this.members.push({ ...entry, start, bytes: this.length - start });
  }

  /** Resolves with the length of the file. */
  async finish(): Promise<number> {
    const end = Buffer.alloc(END);
    end.writeBigUInt64LE(BigInt(this.length));
    await this.add({ name: 'index' }, [Buffer.from(JSON.stringify(this.members))]);
    await this.append(end);
    return this.length;
  }

  private async append(chunk: Uint8Array): Promise<void> {
    await this.file.writeFile(chunk);
    this.length += chunk.length;
  }
}

async function bytesAt(file: string, position: (size: number) => number, length: number) {
  const handle = await open(file);
  try {
    const { size } = await handle.stat();
    const { buffer, bytesRead } = await handle.read(Buffer.alloc(length), 0, length, Math.max(0, position(size)));
    return { bytes: buffer.subarray(0, bytesRead), size };
  } finally {
    await handle.close();
  }
}

const isBundle = async (file: string) => (await bytesAt(file, () => 0, MAGIC.length)).bytes.equals(MAGIC);

/** Whether a bundle, or a file with one stream, needs a passphrase. */
export async function isEncrypted(file: string): Promise<boolean> {
  const start = (await isBundle(file)) ? MAGIC.length : 0;
  return isSealed((await bytesAt(file, () => start, 64)).bytes);
}

export const readMember = (file: string, { start, bytes }: Omit<Member, 'name'>, passphrase: string | undefined) =>
  openSealed(createReadStream(file, { start, end: start + bytes - 1 }), passphrase);

const isMember = (value: unknown): value is Member =>
  isRecord(value) && typeof value['name'] === 'string' && [value['start'], value['bytes']].every(Number.isSafeInteger);

/** Undefined if the file is no bundle. Throws {@link BackupUnreadable}. */
export async function membersOf(file: string, passphrase: string | undefined): Promise<Member[] | undefined> {
  if (!(await isBundle(file))) return undefined;
  const { bytes: end, size } = await bytesAt(file, (length) => length - END, END);
  const start = Number(end.readBigUInt64LE());
  const bytes = size - END - start;
  const damaged = (cause?: unknown) =>
    new BackupUnreadable('the backup is cut off or damaged: it has no index', { cause });
  if (start < MAGIC.length || bytes <= 0 || bytes > MAX_INDEX) throw damaged();
  const json = await text(readMember(file, { start, bytes }, passphrase));
  let members: unknown;
  try {
    members = JSON.parse(json);
  } catch (cause) {
    throw damaged(cause);
  }
  if (!Array.isArray(members) || !members.every(isMember)) throw damaged();
  return members;
}
