/** Sealed records, compressed a few at a time. Neighbours are alike, so that saves about nine tenths. */
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { formatOf } from './log-entry.js';

/** A pack is full with this many records, or this many bytes of them: reading one of them unpacks all. */
const PACK_RECORDS = 16;
const PACK_BYTES = 64 * 1024;

const SAMPLE_BYTES = 4096;

/** Large Secrets mostly hold data that is compressed already, and trying again would take most of a peer's start. */
function isWorthCompressing(bytes: Uint8Array): boolean {
  if (bytes.length < 2 * PACK_BYTES) return true;
  const middle = bytes.length >> 1;
  return deflateRawSync(bytes.subarray(middle, middle + SAMPLE_BYTES), { level: 1 }).length < 0.7 * SAMPLE_BYTES;
}

/** Packed records as they go to a peer that can keep them so. */
export interface PackedRecords {
  readonly content: Uint8Array;
  /** Where each of them ends, unpacked. */
  readonly ends: readonly number[];
}

/** Encoded records, packed once there are enough of them. */
export class Pack {
  private content: Uint8Array[] | Uint8Array = [];
  private readonly ends: number[] = [];
  /** The format of all the records; zero when they have several. */
  private format: number | undefined;

  /** A pack as it came. */
  static from({ content, ends }: PackedRecords): Pack {
    const pack = new Pack();
    // The content is copied, because the input is a view on a whole message.
    pack.content = new Uint8Array(content);
    pack.ends.push(...ends);
    return pack;
  }

  /** Returns its place. */
  add(encoded: Uint8Array): number {
    const parts = this.content as Uint8Array[];
    this.note(formatOf(encoded));
    // The record is copied, because the input is usually a view on a whole message.
    parts.push(new Uint8Array(encoded));
    const end = (this.ends.at(-1) ?? 0) + encoded.length;
    this.ends.push(end);
    if (parts.length === PACK_RECORDS || end >= PACK_BYTES) {
      const all = Buffer.concat(parts, end);
      // The result is copied too, because it arrives in a buffer many times its size.
      this.content = new Uint8Array(deflateRawSync(all, { level: isWorthCompressing(all) ? 1 : 0 }));
    }
    return this.ends.length - 1;
  }

  /** Notes that one of the records is in that format. */
  note(format: number): void {
    this.format = (this.format ?? format) === format ? format : 0;
  }

  get isFull(): boolean {
    return !Array.isArray(this.content);
  }

  get size(): number {
    return this.ends.length;
  }

  /** Returns the pack for sending, if it is full and all its records are in that format. */
  packedIn(format: number): PackedRecords | undefined {
    const { content, ends } = this;
    return Array.isArray(content) || this.format !== format ? undefined : { content, ends };
  }

  lengthOf(place: number): number {
    return (this.ends[place] ?? 0) - (this.ends[place - 1] ?? 0);
  }

  get(place: number): Uint8Array {
    if (Array.isArray(this.content)) return this.content[place] as Uint8Array;
    // Inflating in one chunk takes half the time of default-size chunks; the spare room shows that no other chunk
    // follows.
    const chunkSize = (this.ends.at(-1) ?? 0) + 64;
    if (lastOpened?.pack !== this) {
      lastOpened = { pack: this, bytes: inflateRawSync(this.content, { chunkSize, maxOutputLength: chunkSize }) };
    }
    return lastOpened.bytes.subarray(this.ends[place - 1] ?? 0, this.ends[place]);
  }
}

/** The last inflated pack, cached because a list reads records in sequence. */
let lastOpened: { readonly pack: Pack; readonly bytes: Uint8Array } | undefined;
