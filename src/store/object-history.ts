/**
 * The last changes of each object, as this peer applied them: when, by whom, which fields, with the values before and
 * after. Fed by the table and bounded by {@link HistoryLimits}. Kept on disk together with the records, so that a
 * restarted peer knows what it knew; a peer that is resynchronized gets the sequencer's history with each
 * object. Memory holds an index and the newest changes; the others are read from the disk.
 *
 * The changes are also the way back to earlier states: undone one by one, from the present state.
 */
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

/** One value on the disk: a change, or all that a peer sent of one object, which stay encoded. */
interface Stored {
  readonly revision: Revision;
  readonly bytes: number;
  /** Undefined once it is only on the disk. */
  content: ObjectChange | Uint8Array | undefined;
}

/** Returns the changes under a key of the disk, or undefined if it cannot. */
export type ReadChanges = (place: string) => readonly ObjectChange[] | undefined;

const bytesOf = (stored: readonly Stored[]) => stored.reduce((sum, { bytes }) => sum + bytes, 0);

/**
 * Changes are stored on disk below the object's key (which contains no space), in revision order. Changes received
 * together from a peer are stored under the newest one's revision, and are discarded together.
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

const storedOf = (content: ObjectChange): Stored => ({ revision: content.revision, bytes: sizeOf(content), content });

type Unwritten = Map<string, ObjectChange | Uint8Array | undefined>;

function* diskOperations(unwritten: Unwritten): Generator<DiskOperation> {
  for (const [key, change] of unwritten) {
    if (!change) yield { type: 'del', key };
    else yield { type: 'put', key, value: change instanceof Uint8Array ? change : encodeChanges([change]) };
  }
}

export class ObjectHistory {
  /** The least recently changed object comes first. */
  private objects = new Map<string, readonly Stored[]>();
  private total = 0;
  /** What has its content in memory, oldest first. The first `saved` of them are on the disk. */
  private resident: Stored[] = [];
  private saved = 0;
  private released = 0;
  private bytesInMemory = 0;
  /** What differs from the disk: changes to be written, or undefined for what is to be removed. */
  private unwritten: Unwritten = new Map();

  constructor(
    private readonly limits: HistoryLimits = HISTORY_LIMITS,
    private readonly read: ReadChanges = () => undefined,
  ) {}

  /** Bytes kept. */
  get bytes(): number {
    return this.total;
  }

  get residentBytes(): number {
    return this.bytesInMemory;
  }

  add(before: ObjectRecord | undefined, after: ObjectRecord, isMerge: boolean): void {
    if (this.limits.changes === 0) return;
    const change = changeOf(before, after, isMerge);
    if (!change) return;
    this.keep(after.key, storedOf(change));
    this.trim();
  }

  /**
   * Records that the object's state was replaced, not changed: these are the known changes that led to the new state,
   * of that revision. They are encoded as by {@link encodeChanges}, and kept as a copy.
   */
  replace(key: string, encoded: Uint8Array | undefined, revision: Revision): void {
    this.forget(key);
    if (!encoded) return;
    const text = Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length);
    // Where it is on disk follows from the newest change. Large ones are split, so that they can go one by one.
    if (text.length < this.limits.bytes / 8 && text.includes(`{"revision":${revision},"atMs"`)) {
      this.keep(key, { revision, bytes: encoded.length, content: new Uint8Array(encoded) });
    } else for (const change of decodeChanges(encoded)) this.keep(key, storedOf(change));
    this.trim();
  }

  /**
   * The same, to be changed apart and then put in the place of this one by {@link adopt}. Nothing may change here
   * meanwhile.
   */
  async staged(slices: WorkSlices): Promise<ObjectHistory> {
    const copy = new ObjectHistory(this.limits, this.read);
    for (const [key, stored] of this.objects) {
      copy.objects.set(key, stored);
      if (slices.isOver()) await slices.pause();
    }
    copy.total = this.total;
    copy.unwritten = new Map(this.unwritten);
    return copy;
  }

  /** Takes over what the other, which is not used any more, knows and has not written. */
  adopt(other: ObjectHistory): void {
    this.objects = other.objects;
    this.total = other.total;
    this.unwritten = other.unwritten;
    this.resident = this.resident.concat(other.resident);
    this.bytesInMemory += other.bytesInMemory;
  }

  /** There are no objects, so there is no past either; on the disk neither. */
  clear(): void {
    this.objects.clear();
    this.unwritten.clear();
    this.total = 0;
  }

  forget(key: string): void {
    for (const stored of this.objects.get(key) ?? []) this.discard(key, stored);
    this.objects.delete(key);
  }

  /** Returns, once, the operations that bring the disk up to date. They are encoded lazily, one by one. */
  takeUnwritten(): Iterable<DiskOperation> {
    const { unwritten } = this;
    this.unwritten = new Map();
    return diskOperations(unwritten);
  }

  /** Returns the function to call once all changes up to now are on the disk. */
  saving(): () => void {
    const count = this.released + this.resident.length;
    return () => void (this.saved = Math.max(this.saved, count - this.released));
  }

  /** Frees the memory of the oldest changes that are on the disk, down to `limitBytes`. */
  release(limitBytes: number): void {
    let count = 0;
    for (; count < this.saved && this.bytesInMemory > limitBytes; count++) {
      const stored = this.resident[count] as Stored;
      stored.content = undefined;
      this.bytesInMemory -= stored.bytes;
    }
    this.resident.splice(0, count);
    this.saved -= count;
    this.released += count;
  }

  /**
   * Indexes what is on disk. Changes that do not lead up to the object's present state mean nothing: a build that kept
   * none has written since.
   */
  async load(
    values: AsyncIterable<readonly [place: string, changes: readonly ObjectChange[]]>,
    record: (key: string) => { readonly revision: Revision } | undefined,
  ): Promise<void> {
    const objects = new Map<string, Pick<ObjectChange, 'revision' | 'kind'> & { readonly stored: Stored[] }>();
    for await (const [place, changes] of values) {
      const key = place.slice(DISK_PREFIX.length, place.lastIndexOf(' '));
      const { revision, kind } = changes.at(-1) as ObjectChange;
      const stored = objects.get(key)?.stored ?? [];
      stored.push({ revision, bytes: bytesOf(changes.map(storedOf)), content: undefined });
      objects.set(key, { revision, kind, stored });
    }
    for (const [key, { revision, kind, stored }] of [...objects].toSorted(([, a], [, b]) => a.revision - b.revision)) {
      const present = record(key);
      for (const one of stored) this.keep(key, one);
      if (present ? present.revision !== revision : kind !== 'deleted') this.forget(key);
    }
    this.trim();
  }

  private keep(key: string, added: Stored): void {
    // Unlike `push`, this leaves no spare room in the array.
    const all = this.objects.get(key)?.concat([added]) ?? [added];
    this.total += added.bytes;
    for (let bytes = bytesOf(all); all.length > this.limits.changes || bytes > this.limits.bytes;) {
      const oldest = all.shift() as Stored;
      bytes -= oldest.bytes;
      this.discard(key, oldest);
    }
    // Behind all others: changed last.
    this.objects.delete(key);
    if (all.length === 0) return;
    this.objects.set(key, all);
    if (!added.content) return;
    this.unwritten.set(diskKey(key, added), added.content);
    this.resident.push(added);
    this.bytesInMemory += added.bytes;
  }

  private discard(key: string, stored: Stored): void {
    this.total -= stored.bytes;
    this.unwritten.set(diskKey(key, stored), undefined);
  }

  private changesIn(key: string, stored: Stored): readonly ObjectChange[] | undefined {
    const { content } = stored;
    if (!content) return this.read(diskKey(key, stored));
    if (!(content instanceof Uint8Array)) return [content];
    // Whether this build supports the format was checked on receipt.
    const format = formatOf(content);
    return decodeChanges(content, { oldest: format, newest: format });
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
    const wasDeleted = (key: string) =>
      this.objects
        .get(key)
        ?.some(
          (stored) =>
            stored.revision >= from &&
            this.changesIn(key, stored)?.some((one) => one.kind === 'deleted' && isBetween(one)),
        );
    const keys = new Set([...this.objects.keys()].filter(isInside).filter(wasDeleted));
    for (const record of records)
      if (isBetween(record) && !isLive(record) && isInside(record.key)) keys.add(record.key);
    return [...keys].sort().map(parseKey);
  }

  /** Oldest first. */
  changesOf(key: string): readonly ObjectChange[] {
    const changes: ObjectChange[] = [];
    for (const stored of this.objects.get(key) ?? []) {
      const more = this.changesIn(key, stored);
      // Changes before a gap cannot be undone.
      if (more) changes.push(...more);
      else changes.length = 0;
    }
    return changes.slice(-this.limits.changes);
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
    const reaches = value ? this.reaches(value, record, first) : (first as ObjectChange);
    if (isAfter(reaches, moment)) throw new HistoryGone(reaches);
    return value;
  }

  /** Returns the point from which all changes are known; undefined for an unknown object. */
  reachOf(record: ObjectRecord | undefined, key: string): { revision: Revision; atMs: number } | undefined {
    let value = record?.value;
    const changes = this.changesOf(key);
    for (const change of changes.toReversed()) value = undone(change, value);
    const [first] = changes;
    if (value) return this.reaches(value, record, first);
    return first && { revision: first.revision, atMs: first.atMs };
  }

  private reaches(oldest: KubeObject, record: ObjectRecord | undefined, first: ObjectChange | undefined) {
    const atMs = first?.beforeMs ?? (record ? stampMs(record.version) : 0);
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
