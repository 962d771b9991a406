/**
 * The applied state of one peer: records by key, an ordered index per resource, a bounded history of events, and the
 * watchers. Synchronous and without I/O. Reads cost O(result), a write O(log n) plus its watchers.
 */
import type { KubeObject } from '../api/object.js';
import { parseKey, RevisionGone, type Revision, type StoreEvent, type StoreWatcher } from './object-store.js';
import type { ObjectHistory } from './object-history.js';
import type { DigestTree } from './digest-tree.js';
import type { ObjectRecord } from './record.js';
import { isLive, type HeldRecord } from './packed-record.js';
import type { StoreUsage } from './store-usage.js';
import { TableContents } from './table-contents.js';
import { Watchers } from './watchers.js';
import { weightOf } from './weight.js';

export interface TableLimits {
  /** Events kept for watches to resume from. */
  readonly historyEvents: number;
  /** The size of the earlier states that those events hold, in bytes; unlimited by default. */
  readonly historyBytes?: number;
}

export interface TableChange {
  readonly record: ObjectRecord;
  readonly keepTombstone: boolean;
  readonly isMerge?: boolean;
  /** The length of what was written, if that is at hand. */
  readonly length?: number;
}

/** Takeovers that a watch may reach back over. */
const MAX_GAPS = 1_000;
/** So many events are kept at any age. */
export const LASTING_EVENTS = 1_000;
/** How many times the revision is noted within the lifetime of events. */
const MARKS = 10;

export class ObjectTable {
  private contents = new TableContents();
  private readonly watchers = new Watchers();
  private history: StoreEvent[] = [];
  /** For each event, the size of the state that it replaced. Nothing else keeps that state in memory. */
  private weights: number[] = [];
  private weight = 0;
  /** Watches may resume from here on. */
  private oldestRevision: Revision = 0;
  private appliedRevision: Revision = 0;
  /**
   * The revisions since the oldest that this history never assigned: those between `after` and `before`, oldest first.
   */
  private gaps: { readonly after: Revision; readonly before: Revision }[] = [];
  /** The revision at some recent times, oldest first. */
  private marks: { readonly atMs: number; readonly revision: Revision }[] = [];

  constructor(
    private readonly limits: TableLimits,
    /** Told of every change that is remembered: of what may be forgotten at once there is no history. */
    private readonly changes?: ObjectHistory,
  ) {}

  get revision(): Revision {
    return this.appliedRevision;
  }

  /** The oldest revision a watch may resume from. */
  get oldest(): Revision {
    return this.oldestRevision;
  }

  get size(): number {
    return this.contents.size;
  }

  get usage(): StoreUsage {
    return this.contents.usage;
  }

  /** See {@link TableLimits.historyBytes}. */
  get historyBytes(): number {
    return this.weight;
  }

  record(key: string): ObjectRecord | undefined {
    return this.contents.record(key);
  }

  /** The same, for those who need not read it. */
  held(key: string): HeldRecord | undefined {
    return this.contents.held(key);
  }

  allRecords(): Iterable<HeldRecord> {
    return this.contents.all();
  }

  get(key: string): KubeObject | undefined {
    return this.contents.record(key)?.value;
  }

  list(group: string, resource: string, namespace?: string): KubeObject[] {
    return this.contents.list(group, resource, namespace);
  }

  /** What another peer's state is compared with. */
  get digests(): DigestTree {
    return this.contents.digests;
  }

  /** The state is that of `revision`, and no watch can resume before it. */
  private loaded(revision: Revision): void {
    this.appliedRevision = revision;
    this.oldestRevision = revision;
    this.history = [];
    this.weights = [];
    this.weight = 0;
    this.marks = [];
    this.gaps = [];
  }

  /**
   * Records that the revisions between these two were not assigned in this history. A watch that resumes from one of
   * them followed another history, which lost in a merge, so it cannot know what happened here meanwhile.
   */
  leftOut(after: Revision, before: Revision): void {
    this.gaps.push({ after, before });
    if (this.gaps.length <= MAX_GAPS) return;
    this.oldestRevision = Math.max(this.oldestRevision, this.gaps.shift()?.before ?? 0);
  }

  /** Puts the same record, packed, in the place of this one if it is still there. */
  rest(record: ObjectRecord, packed: HeldRecord): void {
    if (this.contents.held(record.key) === record) this.contents.place(packed);
  }

  /** Notes the encoded length of an object's record, if that is still there. */
  measured(record: ObjectRecord, length: number): void {
    if (this.contents.held(record.key) === record) this.usage.set(record.key, length);
  }

  /** Forgets a tombstone; false if the key has an object. */
  forget(key: string): boolean {
    const held = this.contents.held(key);
    if (held && isLive(held)) return false;
    this.contents.remove(key);
    return true;
  }

  /**
   * Applies records in revision order and notifies the watchers, one batch each. A record without a value is a
   * deletion; with `keepTombstone` false nothing is remembered of it.
   */
  apply(changes: readonly TableChange[], revision: Revision): void {
    const events: StoreEvent[] = [];
    for (const { record, keepTombstone, isMerge = false, length = weightOf(record.value) } of changes) {
      const weight = this.usage.lengths.get(record.key) ?? 0;
      // This is an estimate until the record is `measured`.
      if (record.value && length > weight) this.usage.set(record.key, length);
      const before = this.contents.record(record.key);
      if (record.value || keepTombstone) this.contents.place(record);
      else this.contents.remove(record.key);
      if (keepTombstone) this.changes?.add(before, record, isMerge);
      const event = eventOf(record, before?.value);
      if (!event) continue;
      events.push(event);
      this.history.push(event);
      this.weights.push(weight);
      this.weight += weight;
    }
    this.appliedRevision = revision;
    if (events.length === 0) return;
    this.trimHistory(this.history.length - events.length);
    this.watchers.notify(events);
  }

  /** The present contents, to be changed apart and then put in their place by {@link replace}. */
  stage(pause: () => Promise<void>): Promise<TableContents> {
    return this.contents.copy(pause);
  }

  /**
   * Replaces the state after a lost history line, at once: all watches end, none can resume before `revision`. Without
   * `contents` the records are put among the present ones.
   */
  replace(
    records: readonly HeldRecord[],
    absent: readonly string[],
    revision: Revision,
    contents?: TableContents,
  ): void {
    if (contents) this.contents = contents;
    else {
      for (const record of records) this.contents.place(record);
      for (const key of absent) this.contents.remove(key);
    }
    this.loaded(revision);
    this.endWatches();
  }

  watch(
    group: string,
    resource: string,
    namespace: string | undefined,
    from: Revision,
    watcher: StoreWatcher,
  ): () => void {
    if (from < this.oldestRevision || this.gaps.some(({ after, before }) => from > after && from < before)) {
      throw new RevisionGone(from, this.oldestRevision);
    }
    const past = this.eventsAfter(from).filter((event) => matches(event, group, resource, namespace));
    const stop = this.watchers.add(group, resource, namespace, watcher);
    if (past.length > 0) watcher.onEvents(past);
    return stop;
  }

  endWatches(): void {
    this.watchers.end();
  }

  /**
   * Drops the events that were already there at a call at least `lifetimeMs` ago, and returns whether there were any.
   * They hold the objects' earlier states, which after a busy time take more memory than the present ones.
   */
  expireEvents(nowMs: number, lifetimeMs: number): boolean {
    if (nowMs - (this.marks.at(-1)?.atMs ?? -Infinity) < lifetimeMs / MARKS) return false;
    const old = this.marks.findLast(({ atMs }) => nowMs - atMs >= lifetimeMs);
    this.marks = [
      ...this.marks.filter(({ atMs }) => nowMs - atMs < lifetimeMs),
      { atMs: nowMs, revision: this.revision },
    ];
    const count = old ? Math.min(this.firstAfter(old.revision), this.history.length - LASTING_EVENTS) : 0;
    if (count > 0) this.dropOldest(count);
    return count > 0;
  }

  /** The event of exactly that revision, while the history reaches back to it. */
  eventAt(revision: Revision): StoreEvent | undefined {
    const event = this.history[this.firstAfter(revision - 1)];
    return event?.revision === revision ? event : undefined;
  }

  private eventsAfter(revision: Revision): StoreEvent[] {
    return this.history.slice(this.firstAfter(revision));
  }

  private firstAfter(revision: Revision): number {
    let low = 0;
    let high = this.history.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.history[middle] as StoreEvent).revision <= revision) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  private trimHistory(earlier: number): void {
    const { historyEvents, historyBytes = Infinity } = this.limits;
    // Trimmed in large steps, so that the cost per event stays constant.
    let count = 0;
    if (this.weight > historyBytes) {
      // The new events stay, because replies are made from them.
      for (let left = this.weight; left > historyBytes * 0.8 && count < earlier; count++)
        left -= this.weights[count] ?? 0;
    }
    if (this.history.length > historyEvents * 1.25) count = Math.max(count, this.history.length - historyEvents);
    if (count > 0) this.dropOldest(count);
  }

  private dropOldest(count: number): void {
    const dropped = this.history.splice(0, count);
    for (const weight of this.weights.splice(0, count)) this.weight -= weight;
    const oldest = (dropped.at(-1) as StoreEvent).revision;
    this.oldestRevision = Math.max(this.oldestRevision, oldest);
    this.gaps = this.gaps.filter(({ before }) => before > this.oldestRevision);
  }
}

function matches(event: StoreEvent, group: string, resource: string, namespace: string | undefined): boolean {
  const { key } = event;
  return key.group === group && key.resource === resource && (namespace === undefined || key.namespace === namespace);
}

function eventOf(record: ObjectRecord, previous: KubeObject | undefined): StoreEvent | undefined {
  const { revision } = record;
  const key = parseKey(record.key);
  if (record.value) return { type: previous ? 'MODIFIED' : 'ADDED', key, object: record.value, previous, revision };
  if (!previous) return undefined;
  return { type: 'DELETED', key, object: withRevision(previous, revision), previous, revision };
}

/** The same object under another resourceVersion, as deletions are shown. */
export function withRevision(object: KubeObject, revision: Revision): KubeObject {
  return Object.freeze({
    ...object,
    metadata: Object.freeze({ ...object.metadata, resourceVersion: String(revision) }),
  });
}
