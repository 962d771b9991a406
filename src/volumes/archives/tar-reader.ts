/**
 * Parses a tar archive that may be hostile: ustar, pax, and GNU tar's long names, sparse files and extended attributes
 * (POSIX's pax(1), and "Tar Internals" in the manual of GNU tar). Whatever the archive says, memory is bounded, and so
 * is the work between two reads.
 *
 * Names are Latin-1 strings with one character for each byte, because a file name need not be UTF-8.
 */
import type { Bytes } from '../../platform/host/piped-command.js';
import { ArchiveError, shownName } from './archive-error.js';
import { ByteReader } from './byte-reader.js';

export interface Attributes {
  readonly uid: bigint;
  readonly gid: bigint;
  readonly mode: bigint;
  readonly mtimeNs: bigint;
  readonly xattrs: ReadonlyMap<string, string>;
  /** The ACLs in the text form of acl(5), by the name of the extended attribute that holds them. */
  readonly acls: ReadonlyMap<string, string>;
}

export interface TarEntry extends Attributes {
  readonly type: 'file' | 'link' | 'symlink' | 'directory' | 'fifo' | 'whiteout' | 'device';
  readonly path: string;
  /** The target of a link. */
  readonly target: string;
  /** The size of a file, with its holes. */
  readonly size: bigint;
}

export type TarItem =
  | TarEntry
  /** Belongs to the last file. */
  | { readonly type: 'data'; readonly offset: bigint; readonly bytes: Buffer }
  /** What follows the end mark, a chunk at a time. */
  | { readonly type: 'padding' };

export const MAX_PIECE_BYTES = 256 * 1024;
const BLOCK = 512;
const MAX_HEADER_BYTES = 16 * 2 ** 20;
const MAX_EXTENTS = 4 * 2 ** 20;
/** Linux lists 64 KiB of attribute names, which is fewer than 10,000. libarchive writes two records for each. */
const MAX_RECORDS = 20_000;
/** An attribute's name has 255 bytes, each of which may be escaped. */
const MAX_KEY_BYTES = 1_024;
/** Archivers write an empty extent only for a hole at either end of a file. */
const MAX_EMPTY_EXTENTS = 1_024;
const MAX_OFFSET = 2n ** 63n - 1n;
const MAX_ID = 2n ** 32n - 2n;
const TYPES = new Map<string, TarEntry['type']>([
  ['', 'file'],
  ['0', 'file'],
  ['7', 'file'],
  ['S', 'file'],
  ['1', 'link'],
  ['2', 'symlink'],
  ['3', 'device'],
  ['4', 'device'],
  ['5', 'directory'],
  ['6', 'fifo'],
]);
const XATTR = 'SCHILY.xattr.';

const malformed = (why: string) => new ArchiveError(`the archive is malformed: ${why}`);
const paddingOf = (bytes: bigint) => Number(-bytes & 511n);

function textIn(block: Buffer, at: number, length: number): string {
  const field = block.subarray(at, at + length);
  return field.toString('latin1', 0, field.includes(0) ? field.indexOf(0) : length);
}

/** Octal, or in base 256 if the first bit is set. */
function numberIn(block: Buffer, at: number, length: number): bigint {
  if ((block[at] ?? 0) >= 0x80)
    return BigInt.asIntN(8 * length - 1, BigInt(`0x${block.toString('hex', at, at + length)}`));
  const text = textIn(block, at, length).trim();
  if (!/^[0-7]*$/.test(text)) throw malformed('it is not an uncompressed tar archive, or a header is damaged');
  return BigInt(`0o0${text}`);
}

function decimal(text: string): bigint {
  if (!/^\d{1,19}$/.test(text)) throw malformed(`${shownName(text)} is not a number`);
  return BigInt(text);
}

function within(value: bigint, max: bigint): bigint {
  if (value < 0n || value > max) throw malformed(`the number ${value} is out of range`);
  return value;
}

function nanoseconds(text: string): bigint {
  const [, sign, seconds, fraction = ''] = /^(-?)(\d{1,19})(?:\.(\d{0,30}))?$/.exec(text) ?? [];
  if (seconds === undefined) throw malformed(`${shownName(text)} is not a time`);
  return BigInt(`${sign}${seconds}${fraction.padEnd(9, '0').slice(0, 9)}`);
}

function checkSum(block: Buffer): void {
  let sum = 8 * 0x20;
  for (let at = 0; at < BLOCK; at++) if (at < 148 || at >= 156) sum += block[at] ?? 0;
  if (BigInt(sum) !== numberIn(block, 148, 8)) throw malformed('the checksum of a header differs');
}

/** Each record is `LENGTH KEY=VALUE\n`. */
function addRecords(body: Buffer, records: Map<string, string>): void {
  for (let [at, count] = [0, records.size]; at < body.length; count++) {
    if (count >= MAX_RECORDS) throw new ArchiveError(`a file has more than ${MAX_RECORDS} attributes`);
    const [space, equals] = [body.indexOf(' ', at), body.indexOf('=', at)];
    const end = at + Number(decimal(body.toString('latin1', at, Math.max(space, at))));
    if (equals < space || equals >= end || body[end - 1] !== 0x0a) throw malformed('a pax record is damaged');
    if (equals - space > MAX_KEY_BYTES) throw malformed('the name of an attribute is too long');
    records.set(body.toString('latin1', space + 1, equals), body.toString('latin1', equals + 1, end - 1));
    at = end;
  }
}

function attributesOf(block: Buffer, records: ReadonlyMap<string, string>): Attributes {
  const id = (text: string | undefined, at: number) => within(text ? decimal(text) : numberIn(block, at, 8), MAX_ID);
  const [xattrs, acls, mtime] = [new Map<string, string>(), new Map<string, string>(), records.get('mtime')];
  for (const [key, value] of records) {
    if (key.startsWith(XATTR)) xattrs.set(key.slice(XATTR.length).replaceAll(/%3D|%25/g, decodeURIComponent), value);
    else if (key === 'SCHILY.acl.access' || key === 'SCHILY.acl.default')
      acls.set(key.replace('SCHILY.acl.', 'system.posix_acl_'), value);
  }
  return {
    uid: id(records.get('uid'), 108),
    gid: id(records.get('gid'), 116),
    mode: numberIn(block, 100, 8) & 0o7777n,
    mtimeNs: mtime ? nanoseconds(mtime) : numberIn(block, 136, 12) * 1_000_000_000n,
    xattrs,
    acls,
  };
}

function entryOf(block: Buffer, records: ReadonlyMap<string, string>, stored: bigint): TarEntry {
  const prefix = textIn(block, 257, 6) === 'ustar' ? textIn(block, 345, 155) : '';
  const path = records.get('GNU.sparse.name') || records.get('path') || `${prefix}/${textIn(block, 0, 100)}`;
  const flag = textIn(block, 156, 1);
  const type = TYPES.get(flag);
  if (!type) throw malformed(`${shownName(path)} has the unknown type ${shownName(flag)}`);
  const isWhiteout = flag === '3' && numberIn(block, 329, 8) === 0n && numberIn(block, 337, 8) === 0n;
  const sparseSize = records.get('GNU.sparse.realsize');
  return {
    ...attributesOf(block, records),
    type: isWhiteout ? 'whiteout' : type,
    path,
    target: records.get('linkpath') || textIn(block, 157, 100),
    size: within(flag === 'S' ? numberIn(block, 483, 12) : sparseSize ? decimal(sparseSize) : stored, MAX_OFFSET),
  };
}

/** Where a file's data belongs: offsets and lengths in turn. */
class Extents {
  private numbers = new BigInt64Array(8);
  private empty = 0;
  count = 0;

  add(value: bigint): void {
    if (this.count === 2 * MAX_EXTENTS) throw new ArchiveError(`a sparse file has more than ${MAX_EXTENTS} extents`);
    if (value === 0n && ++this.empty > MAX_EMPTY_EXTENTS) throw malformed('a sparse file has too many empty extents');
    if (this.count === this.numbers.length) {
      const larger = new BigInt64Array(2 * this.count);
      larger.set(this.numbers);
      this.numbers = larger;
    }
    this.numbers[this.count++] = within(value, MAX_OFFSET);
  }

  *[Symbol.iterator](): Generator<readonly [offset: bigint, length: bigint]> {
    for (let at = 0; at < this.count; at += 2) yield [this.numbers[at] ?? 0n, this.numbers[at + 1] ?? 0n];
  }
}

/** The map of GNU tar's own format: 4 extents in the header, and 21 in each further block. */
async function readOldMap(reader: ByteReader, header: Buffer, extents: Extents): Promise<void> {
  for (let [block, at, end] = [header, 386, 482]; ; [block, at, end] = [await reader.exactly(BLOCK), 0, 504]) {
    const before = extents.count;
    for (; at < end && block[at] !== 0; at += 12) extents.add(numberIn(block, at, 12));
    if (block[end] === 0) return;
    if (extents.count === before) throw malformed('the map of a sparse file is damaged');
  }
}

/**
 * The map of the sparse format 1.0, which precedes the data: a count and the extents, one number a line. Returns its
 * size.
 */
async function readMap(reader: ByteReader, extents: Extents): Promise<bigint> {
  let [bytes, rest] = [0n, ''];
  let wanted: number | undefined;
  while (extents.count !== wanted) {
    const lines = (rest + (await reader.exactly(BLOCK)).toString('latin1')).split('\n');
    [bytes, rest] = [bytes + 512n, lines.pop() ?? ''];
    if (lines.length === 0) throw malformed('the map of a sparse file is damaged');
    for (const line of lines) {
      if (wanted === undefined) wanted = 2 * Number(decimal(line));
      else if (extents.count < wanted) extents.add(decimal(line));
    }
  }
  return bytes;
}

async function* dataOf(
  reader: ByteReader,
  header: Buffer,
  records: ReadonlyMap<string, string>,
  { path, size }: TarEntry,
  stored: bigint,
): AsyncGenerator<TarItem> {
  const extents = new Extents();
  let [left, end] = [stored, 0n];
  if (records.has('GNU.sparse.size')) throw new ArchiveError('the sparse formats 0.0 and 0.1 are not supported');
  if (textIn(header, 156, 1) === 'S') await readOldMap(reader, header, extents);
  else if (records.has('GNU.sparse.realsize')) left -= await readMap(reader, extents);
  else for (const value of [0n, stored]) extents.add(value);
  for (const [offset, length] of extents) {
    if (offset < end || offset + length > size || length > left)
      throw malformed(`the map of ${shownName(path)} is wrong`);
    [left, end] = [left - length, offset + length];
    for (let at = offset; at < end;) {
      const bytes = await reader.some(Math.min(Number(end - at), MAX_PIECE_BYTES));
      yield { type: 'data', offset: at, bytes };
      at += BigInt(bytes.length);
    }
  }
  if (left !== 0n) throw malformed(`the map of ${shownName(path)} is wrong`);
  await reader.exactly(paddingOf(stored));
}

/**
 * Ends only after the end mark and the end of the stream, so that a checksum at the end of the stream still counts.
 * Throws {@link ArchiveError}, or what the stream throws.
 */
export async function* readTar(content: Bytes): AsyncGenerator<TarItem> {
  const reader = new ByteReader(content);
  let [records, headerBytes] = [new Map<string, string>(), 0];
  for (let block = await reader.exactly(BLOCK); block.some(Boolean); block = await reader.exactly(BLOCK)) {
    checkSum(block);
    const flag = textIn(block, 156, 1);
    const size = within(numberIn(block, 124, 12), MAX_OFFSET);
    if (['x', 'g', 'L', 'K'].includes(flag)) {
      if ((headerBytes += BLOCK + Number(size)) > MAX_HEADER_BYTES)
        throw new ArchiveError(`the name and attributes of a file take more than ${MAX_HEADER_BYTES / 2 ** 20} MiB`);
      const body = (await reader.exactly(Number(size) + paddingOf(size))).subarray(0, Number(size));
      if (flag === 'x') addRecords(body, records);
      else if (flag !== 'g') records.set(flag === 'L' ? 'path' : 'linkpath', textIn(body, 0, body.length));
      continue;
    }
    const stored = records.get('size') ? decimal(records.get('size') ?? '') : size;
    const entry = entryOf(block, records, stored);
    yield entry;
    if (entry.type === 'file') yield* dataOf(reader, block, records, entry, stored);
    [records, headerBytes] = [new Map(), 0];
  }
  while (await reader.skipChunk()) yield { type: 'padding' };
}
