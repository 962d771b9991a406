/**
 * What is ordered and replicated: entries, grouped into frames (group commit). Pure data and its wire and disk form:
 * a version byte, a CRC-32 of the rest, then msgpack.
 */
import { crc32 } from 'node:zlib';
import { Packr, RESET_BUFFER_MODE, Unpackr } from 'msgpackr';
import { pooledBuffer } from '../base/buffer-pool.js';
import { isWithin, type VersionRange } from '../base/version-range.js';
import { FIRST_FORMAT, FORMATS } from '../api/formats.js';
import type { Revision } from './object-store.js';
import type { SeenWrites } from './seen-writes.js';
import type { Stamp } from './stamp.js';

/** Names one term of a sequencer. Ordered by number, then by peer id; no two peers can hold the same epoch. */
export interface Epoch {
  readonly n: number;
  readonly leader: string;
}

export const NO_EPOCH: Epoch = Object.freeze({ n: 0, leader: '' });

export function compareEpochs(a: Epoch, b: Epoch): number {
  if (a.n !== b.n) return a.n - b.n;
  return a.leader < b.leader ? -1 : a.leader > b.leader ? 1 : 0;
}

export const sameEpoch = (a: Epoch, b: Epoch): boolean => a.n === b.n && a.leader === b.leader;

/** A place in the log. Two logs that share a position share everything before it. */
export interface Position {
  readonly revision: Revision;
  readonly epoch: Epoch;
}

export const START: Position = Object.freeze({ revision: 0, epoch: NO_EPOCH });

export const samePosition = (a: Position, b: Position): boolean =>
  a.revision === b.revision && sameEpoch(a.epoch, b.epoch);

/** Which of two logs has more: the later epoch, then the higher revision (as in Raft, §5.4.1). */
export const comparePositions = (a: Position, b: Position): number =>
  compareEpochs(a.epoch, b.epoch) || a.revision - b.revision;

export type EntryChange =
  /** `value` is the object's JSON, resourceVersion included. */
  | { readonly op: 'put'; readonly key: string; readonly value: string }
  | { readonly op: 'delete'; readonly key: string }
  /**
   * The result of a merge: the whole record replaces the previous one (see record.ts). With `final` it already has the
   * entry's revision, so it is what is written to disks and sent to peers that are resynchronized.
   */
  | { readonly op: 'merge'; readonly key: string; readonly record: Uint8Array; readonly final?: true }
  /** Marks the start of a term, or with `seen` the end of a merge, which has brought those writes. */
  | { readonly op: 'reign'; readonly seen?: SeenWrites };

export type Entry = EntryChange & {
  readonly revision: Revision;
  readonly stamp: Stamp;
};

/** The answer to a logged request, so that a retry after a takeover is answered from the log. */
export interface LoggedReply {
  readonly id: string;
  readonly code: number;
  readonly warnings: readonly string[];
  readonly annotations?: Readonly<Record<string, string>>;
  /** See `WriteReply`. */
  readonly majority?: true;
  /** The body is the object this revision wrote (or deleted) … */
  readonly bodyOf?: Revision;
  /** … or this JSON text. */
  readonly body?: string;
  /** Committed when this revision is. */
  readonly revision: Revision;
}

export interface Frame {
  readonly epoch: Epoch;
  /** The position right before the first entry. */
  readonly previous: Position;
  readonly entries: readonly Entry[];
  readonly replies: readonly LoggedReply[];
}

/** The position after the frame. */
export function frameEnd(frame: Frame): Position {
  const last = frame.entries.at(-1);
  return last ? { revision: last.revision, epoch: frame.epoch } : frame.previous;
}

const packr = new Packr({ useRecords: false, encodeUndefinedAsNil: false, variableMapSize: true });
/**
 * `auto`, which the library's types lack: a number up to 2^53, a bigint beyond, as in forwarded objects
 * (`base/json.ts`).
 */
const unpackr = new Unpackr({ useRecords: false, int64AsType: 'auto' as 'number' });

/**
 * Serialises plain data with format version and checksum. `format`: of the level that the cluster has; the first by
 * default.
 */
export const seal = (data: unknown, format: number = FIRST_FORMAT): Uint8Array => sealInto(ownRoom, data, format);

/**
 * The same for what is sent or written and then dropped: it shares its memory with others, all of which stays while one
 * is kept.
 */
export const sealInPassing = (data: unknown, format: number = FIRST_FORMAT): Uint8Array =>
  sealInto(pooledBuffer, data, format);

const ownRoom = (length: number) => new Uint8Array(length);

function sealInto(room: (length: number) => Uint8Array, data: unknown, format: number): Uint8Array {
  // Packed in the same place each time, and copied out of it.
  const body = packr.pack(data, RESET_BUFFER_MODE);
  const out = room(body.length + 5);
  out[0] = format;
  const sum = crc32(body);
  for (let i = 0; i < 4; i++) out[1 + i] = sum >>> (24 - 8 * i);
  out.set(body, 5);
  return out;
}

export class UnreadableData extends Error {
  readonly code = 'ERR_UNREADABLE';
}

/** Returns the format of sealed data; 0 for empty data. */
export const formatOf = (bytes: Uint8Array): number => bytes[0] ?? 0;

/** The inverse of {@link seal}; throws {@link UnreadableData} for a format that is not known or a wrong checksum. */
export function unseal(bytes: Uint8Array, known?: VersionRange): unknown {
  const body = unsealed(bytes, known);
  try {
    return unpackr.unpack(body);
  } catch (cause) {
    throw new UnreadableData('malformed content', { cause });
  }
}

/** What {@link unseal} reads, packed. */
export function unsealed(bytes: Uint8Array, known: VersionRange = FORMATS): Uint8Array {
  if (!isWithin(formatOf(bytes), known)) throw new UnreadableData(`unknown format ${formatOf(bytes)}`);
  if (bytes.length < 5) throw new UnreadableData('cut off');
  const body = bytes.subarray(5);
  const expected = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength).getUint32(1);
  if (crc32(body) !== expected) throw new UnreadableData('checksum mismatch');
  return body;
}

/** Plain msgpack, for messages whose integrity the transport guarantees. */
export const pack = (data: unknown): Uint8Array => packr.pack(data);
export const unpack = (bytes: Uint8Array): unknown => unpackr.unpack(bytes);
