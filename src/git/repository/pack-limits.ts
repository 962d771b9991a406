/**
 * Measures a pack before isomorphic-git reads it (gitformat-pack). That library unpacks every object in memory without
 * a limit, and a pack of one megabyte can hold a gigabyte.
 */
import { createHash } from 'node:crypto';
import { inflateSync, type Zlib } from 'node:zlib';
import { packets, refused, RepositoryError } from './remote.js';

export const MAX_ENTRIES = 50_000;
export const MAX_UNPACKED_BYTES = 256 * 2 ** 20;
export const MAX_OBJECT_BYTES = 64 * 2 ** 20;
const TREE = 2;
const OFFSET_DELTA = 6;
const REFERENCE_DELTA = 7;
const MAX_TREE_BYTES = 4 * 2 ** 20;
const DATA_BAND = 1;
const CHECKSUM_BYTES = 20;

export const tooMany = () => refused(`the commit has more than ${MAX_ENTRIES} files and directories`);
export const tooLarge = () => refused(`the commit has more than ${MAX_UNPACKED_BYTES / 2 ** 20} MiB of files`);

/** Reads a number whose first byte has `bits` of it, and each further one seven. */
function sizeAt(bytes: Buffer, start: number, bits = 7): [size: number, end: number] {
  let size = bytes.readUInt8(start) % 2 ** bits;
  let end = start + 1;
  for (let shift = bits; bytes.readUInt8(end - 1) >= 0x80; shift += 7) {
    if (shift > 56) throw new RangeError('a size is too long');
    size += (bytes.readUInt8(end++) % 0x80) * 2 ** shift;
  }
  return [size, end];
}

function measure(pack: Buffer): void {
  let total = 0;
  const count = (size: number) => {
    if (size > MAX_OBJECT_BYTES) throw refused(`the commit has a file of more than ${MAX_OBJECT_BYTES / 2 ** 20} MiB`);
    if ((total += size) > MAX_UNPACKED_BYTES) throw tooLarge();
  };
  if (pack.readUInt32BE(8) > MAX_ENTRIES) throw tooMany();
  for (let left = pack.readUInt32BE(8), offset = 12; left > 0; left--) {
    const type = (pack.readUInt8(offset) >> 4) & 7;
    const [size, end] = sizeAt(pack, offset, 4);
    if (type === TREE && size > MAX_TREE_BYTES) throw tooMany();
    count(size);
    if (type === OFFSET_DELTA && pack[end] === 0) throw new RangeError('a delta is its own base');
    offset = type === OFFSET_DELTA ? sizeAt(pack, end)[1] : type === REFERENCE_DELTA ? end + 20 : end;
    const inflated: unknown = inflateSync(pack.subarray(offset), { info: true, maxOutputLength: size || 1 });
    const { buffer, engine } = inflated as { buffer: Buffer; engine: Zlib };
    offset += engine.bytesWritten;
    // A delta begins with the sizes of its base and of its result.
    if (type >= OFFSET_DELTA) count(sizeAt(buffer, sizeAt(buffer, 0)[1])[0]);
  }
}

/** The pack in an answer of `git upload-pack`. Throws unless it is within the limits. */
export function checkedPack(answer: Buffer): Buffer {
  const pack = Buffer.allocUnsafe(answer.length);
  let length = 0;
  for (const [content] of packets(answer)) if (content[0] === DATA_BAND) length += content.copy(pack, length, 1);
  try {
    measure(pack.subarray(0, length));
    const sum = createHash('sha1').update(pack.subarray(0, length - CHECKSUM_BYTES));
    if (!sum.digest().equals(pack.subarray(length - CHECKSUM_BYTES, length))) throw new RangeError('a wrong checksum');
    return pack.subarray(0, length);
  } catch (error) {
    throw error instanceof RepositoryError
      ? error
      : new RepositoryError('Unreachable', 'the pack is damaged or incomplete');
  }
}
