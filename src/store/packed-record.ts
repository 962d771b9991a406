/**
 * Records in encoded form, compressed a few at a time: that takes less than a tenth of their size and leaves little for
 * the garbage collector to scan. A record is decoded when more than its key, revision and version is needed, and then
 * stays decoded. Most peers never read most objects of a large cluster, and tombstones are hardly ever read.
 */
import type { VersionRange } from '../base/version-range.js';
import { FIRST_FORMAT } from '../api/formats.js';
import { formatOf, unsealed } from './log-entry.js';
import type { Revision } from './object-store.js';
import { Pack, type PackedRecords } from './pack.js';
import { headOf, type RecordHead } from './record-head.js';
import { decodeRecord, encodeRecord, type ObjectRecord } from './record.js';
import type { Stamp } from './stamp.js';

export class PackedRecord {
  readonly key: string;
  readonly revision: Revision;
  readonly version: Stamp;
  readonly hasValue: boolean;
  private record: ObjectRecord | undefined;

  constructor(
    head: RecordHead,
    private pack: Pack | undefined,
    private readonly place: number,
  ) {
    ({ key: this.key, revision: this.revision, version: this.version, hasValue: this.hasValue } = head);
  }

  /** The length of the encoded record. */
  get length(): number {
    return this.pack?.lengthOf(this.place) ?? encodeRecord(this.read()).length;
  }

  read(): ObjectRecord {
    if (this.pack) {
      const encoded = this.pack.get(this.place);
      // Whether this build supports the format was checked on receipt.
      const format = formatOf(encoded);
      this.record = decodeRecord(encoded, { oldest: format, newest: format });
      this.pack = undefined;
    }
    return this.record as ObjectRecord;
  }

  /**
   * Returns this record's whole pack, if `next` yields its other records in order, and all are still packed in that
   * format.
   */
  packWith(next: (place: number) => HeldRecord | undefined, format: number): PackedRecords | undefined {
    const { pack } = this;
    if (!pack || this.place > 0) return undefined;
    for (let place = 1; place < pack.size; place++) {
      const other = next(place);
      if (!(other instanceof PackedRecord) || other.pack !== pack || other.place !== place) return undefined;
    }
    return pack.packedIn(format);
  }

  /** Returns the record as it was received, if it is still packed and in that format. */
  encodedIn(format: number): Uint8Array | undefined {
    const encoded = this.pack?.get(this.place);
    return encoded && formatOf(encoded) === format ? encoded : undefined;
  }
}

/** A record as a table holds it. Key, revision and version are there without reading it. */
export type HeldRecord = ObjectRecord | PackedRecord;

export const recordOf = (held: HeldRecord): ObjectRecord => (held instanceof PackedRecord ? held.read() : held);

/** Whether it is an object's, and no tombstone. */
export const isLive = (held: HeldRecord): boolean =>
  held instanceof PackedRecord ? held.hasValue : held.value !== undefined;

/** Encodes the record as `encodeRecord` does. */
export const encodeHeld = (held: HeldRecord, format: number = FIRST_FORMAT): Uint8Array =>
  held instanceof PackedRecord
    ? (held.encodedIn(format) ?? encodeRecord(held.read(), format))
    : encodeRecord(held, format);

/** Takes encoded records, one after the other. */
export class RecordPacker {
  private pack = new Pack();

  /** Returns the record of which these are the bytes, unread. Throws `UnreadableData`. */
  put(encoded: Uint8Array, known?: VersionRange): PackedRecord {
    return this.add(readHead(encoded, known), encoded);
  }

  /** The same for a record that is at hand, whose key and version are then shared instead of copied. */
  repack({ key, revision, version, value }: ObjectRecord, encoded: Uint8Array): PackedRecord {
    return this.add({ key, revision, version, hasValue: value !== undefined }, encoded);
  }

  private add(head: RecordHead, encoded: Uint8Array): PackedRecord {
    if (this.pack.isFull) this.pack = new Pack();
    return new PackedRecord(head, this.pack, this.pack.add(encoded));
  }
}

/** Records of a pack that a peer sent, each with its bytes. Throws `UnreadableData`, or what unpacking throws. */
export function unpacked(
  sent: PackedRecords,
  known?: VersionRange,
): (readonly [record: PackedRecord, encoded: Uint8Array])[] {
  const pack = Pack.from(sent);
  return sent.ends.map((_, place) => {
    const encoded = pack.get(place);
    pack.note(formatOf(encoded));
    return [new PackedRecord(readHead(encoded, known), pack, place), encoded] as const;
  });
}

function readHead(encoded: Uint8Array, known: VersionRange | undefined): RecordHead {
  const head = headOf(unsealed(encoded, known));
  if (head) return head;
  const { key, revision, version, value } = decodeRecord(encoded, known);
  return { key, revision, version, hasValue: value !== undefined };
}
