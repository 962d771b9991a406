/**
 * The last changes of each object, as this peer applied them: when, by whom, which fields, with the values before and
 * after. Fed by the table and bounded by {@link HistoryLimits}. Kept on disk together with the records, so that a
 * restarted peer knows what it knew; a peer that is brought over to another line of the log gets, with each object,
 * what is known of it there. The changes of objects that have not changed lately are compressed in memory.
 *
 * The changes are also the way back to earlier states: undone one by one, from the present state.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { parseJson, stringifyJson } from '../base/json.js';
import { lowMark } from '../base/oldest-first.js';
import type { WorkSlices } from '../base/work-slices.js';
import type { KubeObject } from '../api/object.js';
import type { VersionRange } from '../base/version-range.js';
import type { DiskOperation } from './disk.js';
import { formatOf, sealInPassing, unseal } from './log-entry.js';
import { changeOf, undone, type ObjectChange } from './object-change.js';
import { parseKey, type ObjectKey, type Revision } from './object-store.js';
import { isLive, type HeldRecord } from './packed-record.js';
import type { ObjectRecord } from './record.js';
import { stampMs } from './stamp.js';
import { weightOf } from './weight.js';

export interface HistoryLimits {
  /** Changes kept of one object. */
  readonly changes: number;
  /** The approximate size of the changes kept of one object, in bytes of JSON. */
  readonly bytes: number;
  /** Size of all changes kept; past it, those of the object that was not changed for longest go. */
  readonly totalBytes: number;
}

export const HISTORY_LIMITS: HistoryLimits = { changes: 50, bytes: 256 * 1024, totalBytes: 32 * 1024 * 1024 };

/** A moment: after that write, or at that time. */
export type Moment = { readonly revision: Revision } | { readonly atMs: number };

/** The history of an object does not reach back to that moment. */
export class HistoryGone extends Error {
  readonly code = 'ERR_HISTORY_GONE';
  constructor(readonly reaches: { readonly revision: Revision; readonly atMs: number }) {
    super(`the history reaches back to revision ${reaches.revision}`);
  }
}

/** One object's history, as a peer knows it. */
export interface ObjectPast {
  /** Oldest first. */
  readonly changes: readonly ObjectChange[];
  /** The point from which all changes are known; undefined for an unknown object. */
  readonly reach: { readonly revision: Revision; readonly atMs: number } | undefined;
  /** The state at a moment; undefined when there was no such object. Throws {@link HistoryGone}. */
  at(moment: Moment): KubeObject | undefined;
}

/** Changes that were compressed, or received from a peer, stay encoded until they are requested, which is rare. */
interface Packed {
  /** A string holds deflated bytes as Latin-1: V8 compacts its heap, whereas small buffers fragment that of C. */
  readonly encoded: Uint8Array | string;
  /** The revisions under which the changes are on disk. */
  readonly revisions: readonly Revision[];
}

/** Below this size, compression saves less than it costs. */
const MIN_COMPRESSED_BYTES = 512;
/** Compressing an object's changes counts as this many bytes besides their own, for setting up zlib. */
const COMPRESSION_COST_BYTES = 4096;

interface Kept {
  changes: ObjectChange[] | Packed;
  bytes: number;
}

const isPacked = (changes: Kept['changes']): changes is Packed => 'encoded' in changes;

/**
 * Changes are stored on disk below the object's key (which contains no space), in revision order. Changes received
 * together from a peer are stored under the newest one's revision until that is discarded; when they are loaded again,
 * the excess is discarded again.
 */
const DISK_PREFIX = 'h/';
export const HISTORY_RANGE = [DISK_PREFIX, 'h0'] as const;
const diskKey = (key: string, { revision }: Pick<ObjectChange, 'revision'>) =>
  `${DISK_PREFIX}${key} ${revision.toString(16).padStart(14, '0')}`;

/** Bytes counted for a change, and for each of its fields, besides values. */
const CHANGE_BYTES = 200;
const FIELD_BYTES = 64;

/** About what a change takes, in bytes. */
function sizeOf(change: ObjectChange): number {
  const { fields, last } = change;
  let bytes = CHANGE_BYTES + weightOf(last);
  for (const field of fields) bytes += FIELD_BYTES + weightOf(field.old) + weightOf(field.new);
  return bytes;
}

type Unwritten = Map<string, ObjectChange | Uint8Array | undefined>;

function* diskOperations(unwritten: Unwritten): Generator<DiskOperation> {
  for (const [key, change] of unwritten) {
    if (!change) yield { type: 'del', key };
    else yield { type: 'put', key, value: change instanceof Uint8Array ? change : encodeChanges([change]) };
  }
}

export class ObjectHistory {
  /** The least recently changed object comes first. */
  private objects = new Map<string, Kept>();
  /** The keys whose changes {@link compress} has yet to look at, the least recently used first. */
  private uncompressed = new Set<string>();
  private total = 0;
  /** What differs from the disk: changes to be written, or undefined for what is to be removed. */
  private unwritten: Unwritten = new Map();

  constructor(private readonly limits: HistoryLimits = HISTORY_LIMITS) {}

  /** Bytes kept. */
  get bytes(): number {
    return this.total;
  }

  add(before: ObjectRecord | undefined, after: ObjectRecord, isMerge: boolean): void {
    if (this.limits.changes === 0) return;
    const change = changeOf(before, after, isMerge);
    if (!change) return;
    this.unwritten.set(diskKey(after.key, change), change);
    this.keep(after.key, [change]);
    this.trim();
  }

  /**
   * Records that the object's state was replaced, not changed: these are the known changes that led to the new state,
   * of that revision. They are encoded as by {@link encodeChanges}, and kept as a copy.
   */
  replace(key: string, encoded: Uint8Array | undefined, revision: Revision): void {
    this.forget(key);
    if (!encoded) return;
    // Where it is on disk follows from the newest change.
    if (Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length).includes(`{"revision":${revision},"atMs"`)) {
      const changes = { encoded: new Uint8Array(encoded), revisions: [revision] };
      this.unwritten.set(diskKey(key, { revision }), changes.encoded);
      this.objects.set(key, { changes, bytes: encoded.length });
      this.total += encoded.length;
    } else {
      const changes = decodeChanges(encoded);
      if (changes.length === 0) return;
      for (const change of changes) this.unwritten.set(diskKey(key, change), change);
      this.keep(key, changes);
    }
    this.trim();
  }

  /**
   * The same, to be changed apart and then put in the place of this one by {@link adopt}. Nothing may change here
   * meanwhile.
   */
  async staged(slices: WorkSlices): Promise<ObjectHistory> {
    const copy = new ObjectHistory(this.limits);
    for (const [key, { changes, bytes }] of this.objects) {
      copy.objects.set(key, { changes: isPacked(changes) ? changes : [...changes], bytes });
      if (!isPacked(changes)) copy.uncompressed.add(key);
      if (slices.isOver()) await slices.pause();
    }
    copy.total = this.total;
    copy.unwritten = new Map(this.unwritten);
    return copy;
  }

  /** Takes over what the other, which is not used any more, knows and has not written. */
  adopt(other: ObjectHistory): void {
    this.objects = other.objects;
    this.uncompressed = other.uncompressed;
    this.total = other.total;
    this.unwritten = other.unwritten;
  }

  /** There are no objects, so there is no past either; on the disk neither. */
  clear(): void {
    this.objects.clear();
    this.uncompressed.clear();
    this.unwritten.clear();
    this.total = 0;
  }

  forget(key: string): void {
    const kept = this.objects.get(key);
    if (!kept) return;
    this.total -= kept.bytes;
    this.objects.delete(key);
    this.uncompressed.delete(key);
    const { changes } = kept;
    const revisions = isPacked(changes) ? changes.revisions : changes.map(({ revision }) => revision);
    for (const revision of revisions) this.unwritten.set(diskKey(key, { revision }), undefined);
  }

  /** Compresses about `budgetBytes` of changes, and leaves those of the `recent` objects that were used last. */
  compress(recent: number, budgetBytes: number): void {
    let left = budgetBytes;
    for (const key of this.uncompressed) {
      if (left <= 0 || this.uncompressed.size <= recent) return;
      this.uncompressed.delete(key);
      const kept = this.objects.get(key);
      left -= kept?.bytes ?? 0;
      if (!kept || isPacked(kept.changes) || kept.bytes < MIN_COMPRESSED_BYTES) continue;
      const encoded = deflateRawSync(encodeChanges(kept.changes), { level: 1 }).toString('latin1');
      kept.changes = { encoded, revisions: kept.changes.map(({ revision }) => revision) };
      left -= COMPRESSION_COST_BYTES;
    }
  }

  /** Returns, once, the operations that bring the disk up to date. They are encoded lazily, one by one. */
  takeUnwritten(): Iterable<DiskOperation> {
    const { unwritten } = this;
    this.unwritten = new Map();
    return diskOperations(unwritten);
  }

  /**
   * Takes back what is on disk. Changes that do not lead up to the object's present state mean nothing: a build that
   * kept none has written since.
   */
  load(
    stored: Iterable<readonly [place: string, changes: readonly ObjectChange[]]>,
    record: (key: string) => { readonly revision: Revision } | undefined,
  ): void {
    const objects = new Map<string, ObjectChange[]>();
    for (const [place, changes] of stored) {
      const key = place.slice(DISK_PREFIX.length, place.lastIndexOf(' '));
      objects.set(key, [...(objects.get(key) ?? []), ...changes]);
    }
    const newest = (changes: readonly ObjectChange[]) => changes.at(-1) as ObjectChange;
    for (const [key, changes] of [...objects].toSorted(([, a], [, b]) => newest(a).revision - newest(b).revision)) {
      const { revision, kind } = newest(changes);
      const present = record(key);
      this.keep(key, changes);
      if (present ? present.revision !== revision : kind !== 'deleted') this.forget(key);
    }
    this.trim();
  }

  private keep(key: string, more: readonly ObjectChange[]): void {
    const kept: Kept = this.objects.get(key) ?? { changes: [], bytes: 0 };
    const changes = this.unpacked(key, kept);
    this.total -= kept.bytes;
    for (const change of more) {
      changes.push(change);
      kept.bytes += sizeOf(change);
    }
    while (changes.length > this.limits.changes || kept.bytes > this.limits.bytes) {
      const oldest = changes.shift();
      if (!oldest) break;
      kept.bytes -= sizeOf(oldest);
      this.unwritten.set(diskKey(key, oldest), undefined);
    }
    this.total += kept.bytes;
    // Behind all others: changed last.
    this.objects.delete(key);
    this.uncompressed.delete(key);
    if (changes.length === 0) return;
    this.objects.set(key, kept);
    this.uncompressed.add(key);
  }

  private unpacked(key: string, kept: Kept): ObjectChange[] {
    if (!isPacked(kept.changes)) return kept.changes;
    this.uncompressed.add(key);
    const held = kept.changes.encoded;
    const encoded = typeof held === 'string' ? inflateRawSync(Buffer.from(held, 'latin1')) : held;
    // Whether this build supports the format was checked on receipt.
    const format = formatOf(encoded);
    const changes = decodeChanges(encoded, { oldest: format, newest: format });
    const bytes = changes.reduce((sum, change) => sum + sizeOf(change), 0);
    this.total += bytes - kept.bytes;
    kept.bytes = bytes;
    kept.changes = changes;
    return changes;
  }

  private trim(): void {
    if (this.total <= this.limits.totalBytes) return;
    const kept = lowMark(this.limits.totalBytes);
    for (const other of this.objects.keys()) {
      if (this.total <= kept) break;
      this.forget(other);
    }
  }

  /** The objects of a namespace deleted between two revisions. Tombstones name those whose changes are gone. */
  deletedIn(namespace: string, from: Revision, to: Revision, records: Iterable<HeldRecord>): ObjectKey[] {
    const isBetween = ({ revision }: { readonly revision: Revision }) => revision >= from && revision <= to;
    const isInside = (key: string) => parseKey(key).namespace === namespace;
    const wasDeleted = (key: string) => this.changesOf(key).some((one) => one.kind === 'deleted' && isBetween(one));
    const keys = new Set([...this.objects.keys()].filter(isInside).filter(wasDeleted));
    for (const record of records)
      if (isBetween(record) && !isLive(record) && isInside(record.key)) keys.add(record.key);
    return [...keys].sort().map(parseKey);
  }

  /** Oldest first. */
  changesOf(key: string): readonly ObjectChange[] {
    const kept = this.objects.get(key);
    return kept ? this.unpacked(key, kept) : [];
  }

  /** The state at a moment; undefined when there was no such object. Throws {@link HistoryGone}. */
  stateAt(record: ObjectRecord | undefined, key: string, moment: Moment): KubeObject | undefined {
    const changes = this.changesOf(key);
    let value = record?.value;
    for (const change of changes.toReversed()) {
      if (!isAfter(change, moment)) return value;
      value = undone(change, value);
    }
    const [first] = changes;
    // The object is not known to have existed before its first creation; before a later one it may have.
    if (!value && !(first && first.beforeMs > 0)) return undefined;
    const reaches = value ? this.reaches(value, record, key) : (first as ObjectChange);
    if (isAfter(reaches, moment)) throw new HistoryGone(reaches);
    return value;
  }

  /** Returns the point from which all changes are known; undefined for an unknown object. */
  reachOf(record: ObjectRecord | undefined, key: string): { revision: Revision; atMs: number } | undefined {
    let value = record?.value;
    for (const change of this.changesOf(key).toReversed()) value = undone(change, value);
    const [first] = this.changesOf(key);
    if (value) return this.reaches(value, record, key);
    return first && { revision: first.revision, atMs: first.atMs };
  }

  private reaches(oldest: KubeObject, record: ObjectRecord | undefined, key: string) {
    const atMs = this.changesOf(key)[0]?.beforeMs ?? (record ? stampMs(record.version) : 0);
    return { revision: Number(oldest.metadata.resourceVersion), atMs };
  }
}

const isAfter = (change: { readonly revision: Revision; readonly atMs: number }, moment: Moment): boolean =>
  'revision' in moment ? change.revision > moment.revision : change.atMs > moment.atMs;

/** Changes on disk and between peers. As JSON: their values are what clients sent. */
export const encodeChanges = (changes: readonly ObjectChange[]): Uint8Array => sealInPassing(stringifyJson(changes));

/** The inverse of {@link encodeChanges}; throws `UnreadableData`. */
export const decodeChanges = (bytes: Uint8Array, known?: VersionRange): ObjectChange[] =>
  parseJson(unseal(bytes, known) as string) as ObjectChange[];
