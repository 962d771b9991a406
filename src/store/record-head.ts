/**
 * The fields by which an encoded record is found and compared, read without the rest: in a large state, most records
 * are never read further. Values are skipped by their lengths (msgpack's specification, "Formats").
 */
import type { Revision } from './object-store.js';
import type { Stamp } from './stamp.js';

export interface RecordHead {
  readonly key: string;
  readonly revision: Revision;
  readonly version: Stamp;
  /** A tombstone has no value. */
  readonly hasValue: boolean;
}

/** Bytes after the first one of a value without content of its own: from `0xc0` on. */
const SIZES = [0, 0, 0, 0, -1, -2, -4, -1, -2, -4, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17, -1, -2, -4];
const EXTENSION = { from: 0xc7, to: 0xc9 };
const LISTS = { array16: 0xdc, array32: 0xdd, map16: 0xde, map32: 0xdf };

class Reader {
  at = 0;

  constructor(private readonly bytes: Buffer) {}

  /** The number of a map's pairs; undefined for anything else. */
  map(): number | undefined {
    const first = this.bytes[this.at] as number;
    if (first >> 4 !== 8) return undefined;
    this.at += 1;
    return first & 15;
  }

  text(): string | undefined {
    const from = this.at;
    const first = this.bytes[from] as number;
    this.skip();
    const head = first >> 5 === 5 ? 1 : first === 0xd9 ? 2 : first === 0xda ? 3 : undefined;
    return head && this.bytes.toString('utf8', from + head, this.at);
  }

  number(): number | undefined {
    const { bytes, at } = this;
    const first = bytes[at] as number;
    this.skip();
    if (first < 0x80) return first;
    if (first === 0xcc) return bytes.readUInt8(at + 1);
    if (first === 0xcd) return bytes.readUInt16BE(at + 1);
    if (first === 0xce) return bytes.readUInt32BE(at + 1);
    return first === 0xcb ? bytes.readDoubleBE(at + 1) : undefined;
  }

  skip(): void {
    const first = this.bytes[this.at++] as number;
    if (first < 0x80 || first >= 0xe0) return;
    if (first < 0x90) this.skipMany((first & 15) * 2);
    else if (first < 0xa0) this.skipMany(first & 15);
    else if (first < 0xc0) this.at += first & 31;
    else if (first < LISTS.array16) {
      const size = SIZES[first - 0xc0] as number;
      const length = size >= 0 ? size : this.length(-size);
      this.at += first >= EXTENSION.from && first <= EXTENSION.to ? length + 1 : length;
    } else {
      const count = this.length(first === LISTS.array16 || first === LISTS.map16 ? 2 : 4);
      this.skipMany(first >= LISTS.map16 ? count * 2 : count);
    }
  }

  private skipMany(count: number): void {
    for (let i = 0; i < count; i++) this.skip();
  }

  private length(bytes: number): number {
    const value = this.bytes.readUIntBE(this.at, bytes);
    this.at += bytes;
    return value;
  }
}

/** Undefined where it is not as this build writes it: then the record has to be read as a whole. */
export function headOf(packed: Uint8Array): RecordHead | undefined {
  const reader = new Reader(Buffer.from(packed.buffer, packed.byteOffset, packed.byteLength));
  const pairs = reader.map();
  if (pairs === undefined) return undefined;
  let key: string | undefined;
  let revision: number | undefined;
  let version: string | undefined;
  let hasValue = false;
  for (let i = 0; i < pairs; i++) {
    const name = reader.text();
    if (name === 'key') key = reader.text();
    else if (name === 'revision') revision = reader.number();
    else if (name === 'version') version = reader.text();
    else {
      hasValue ||= name === 'value';
      // What follows makes no difference.
      if (hasValue && key !== undefined && revision !== undefined && version !== undefined) break;
      reader.skip();
    }
  }
  if (key === undefined || revision === undefined || version === undefined) return undefined;
  return { key, revision, version: version as Stamp, hasValue };
}
