/**
 * What one replica holds: the log, the applied table, the answers already given, and their way to the disk. Knows
 * nothing of peers. Entries become visible (table, watches, waiters) when they are committed, in order.
 */
import { ageCaches } from '../../base/recent-map.js';
import type { VersionRange } from '../../base/version-range.js';
import { meterMemory, shareOf } from '../../base/memory-budget.js';
import type { Clock } from '../../base/clock.js';
import { WorkSlices } from '../../base/work-slices.js';
import { errorText, type Logger } from '../../base/log.js';
import { SALVAGE_KEY } from '../backup/salvaged-store.js';
import { formatOf, unseal, type Frame, type Position } from '../log-entry.js';
import type { DigestTree } from '../digest-tree.js';
import type { DiskOperation } from '../disk.js';
import { parseKey, type Revision } from '../object-store.js';
import type { KubeObject } from '../../api/object.js';
import { decodeChanges, ObjectHistory, type HistoryLimits } from '../object-history.js';
import { ObjectTable, withRevision, type TableChange, type TableLimits } from '../object-table.js';
import { decodeRecord, encodeRecord, type ObjectRecord } from '../record.js';
import { isLive, RecordPacker, type HeldRecord } from '../packed-record.js';
import { withSeen, type SeenWrites } from '../seen-writes.js';
import type { Stamp, StampClock } from '../stamp.js';
import type { KindPolicies } from '../kind-policy.js';
import type { Batch } from './batch.js';
import { AppliedWaiters } from './applied-waiters.js';
import { EntryReader } from './entry-reader.js';
import { FrameLog, KeptFrame } from './frame-log.js';
import { SnapshotInstall } from './snapshot-install.js';
import { DeferredWrites, type ChangedRecords } from './deferred-writes.js';
import { LoggedReplies } from './logged-replies.js';
import { levelOf, REGISTRY_KEY, type PeerRegistry } from './peer-registry.js';
import type { ReplicaStorage } from './storage.js';
import { TableContents } from '../table-contents.js';
import { Tombstones } from './tombstones.js';
import { collectedOf, upToOf, WATERMARK_KEY, type Collected } from './watermark.js';

/** How much of the log is kept beyond its limits for peers that currently need it. */
export const HELD_LOG_BYTES = 64 * 2 ** 20;

/** Records and changes encoded in one go. */
const WRITE_SLICE = 500;

/** A replica is at rest while it applies fewer entries than this in this time. It then keeps little in memory. */
const REST = { entries: 100, ms: 10_000, residentBytes: 256 * 1024 };

export interface StateLimits extends TableLimits {
  /** How long most events are kept, in milliseconds; for any time by default. */
  readonly historyMs?: number;
  /** Log kept for peers that catch up, in bytes. */
  readonly logBytes: number;
  /** The same limit, in frames. */
  readonly logFrames: number;
  /** Answers remembered for retries. */
  readonly replies: number;
  /** How long a deletion is remembered while no peer is away, in milliseconds. */
  readonly tombstoneRetentionMs: number;
  /** How long changed records wait before they are written, in milliseconds. */
  readonly flushDelayMs: number;
  /** Packs all records once they are written, not only tombstones. For replicas whose records are not read. */
  readonly packs?: boolean;
  /** Replaces the shares of the log and the changes, so that short simulations read them from the disk too. */
  readonly residentBytes?: number;
  /** What tombstones may take on the smallest peer; this one's share by default. */
  readonly tombstoneBytes?: () => number;
  /** Changes of objects kept to be shown; `HISTORY_LIMITS` by default. */
  readonly objectHistory?: HistoryLimits;
}

/** Records as of the end of the log. */
export interface RecordsView {
  held(key: string): HeldRecord | undefined;
  readonly digests: DigestTree;
  /** The records that the table does not show yet, each with the changes that led to it. */
  readonly tail: ReadonlyMap<string, readonly RecordChange[]>;
  /** What that revision wrote, or the last state of what it deleted, while that is known. */
  objectAt(revision: Revision): KubeObject | undefined;
}

/** The change that one entry made. */
interface RecordChange {
  readonly before: ObjectRecord | undefined;
  readonly record: ObjectRecord;
  readonly isMerge: boolean;
}

export class ReplicaState {
  readonly log = new FrameLog((key) =>
    this.stored(key, (bytes, known) => new KeptFrame(unseal(bytes, known) as Frame, bytes)),
  );
  /** What follows this revision is needed: the log outgrows its limits by up to {@link HELD_LOG_BYTES} for it. */
  neededFrom: () => Revision = () => Infinity;
  /** Told of each object that a committed entry changed. */
  onChanged: (key: string) => void = () => undefined;
  readonly table: ObjectTable;
  readonly history: ObjectHistory;
  readonly replies: LoggedReplies;
  readonly entries = new EntryReader({
    committed: (key) => this.table.record(key),
    decode: (record) => decodeRecord(record, this.deps.storage.formats),
    policyOf: (key) => this.policyOf(key),
  });
  /** Records that came as they go to the disk, until they are there. */
  private readonly encoded = new WeakMap<ObjectRecord, Uint8Array>();
  private readonly later: DeferredWrites;
  private readonly tombstones = new Tombstones();
  private readonly logShare: number;
  /** The length of the frames that were applied since records were last written. */
  private unwrittenBytes = 0;
  private restCheck = { atMs: 0, revision: 0 };
  private readonly waiters = new AppliedWaiters();
  private readonly shelf = new RecordPacker();
  private appliedPosition: Position = this.log.base;
  private seenWrites: SeenWrites = [];
  private savedRevision: Revision = 0;
  /** The newest frame is on its way to the disk. */
  private saving: Promise<void> = Promise.resolve();
  private failed: ((error: unknown) => void) | undefined;

  constructor(
    private readonly deps: {
      readonly clock: Clock;
      readonly log: Logger;
      readonly storage: ReplicaStorage;
      readonly policies: KindPolicies;
      readonly stamps: StampClock;
    },
    private readonly limits: StateLimits,
  ) {
    this.history = new ObjectHistory(limits.objectHistory, (key) => this.stored(key, decodeChanges));
    this.logShare = limits.residentBytes ?? shareOf('log');
    this.table = new ObjectTable(limits, this.history);
    this.replies = new LoggedReplies(limits.replies, shareOf('replies'));
    this.later = new DeferredWrites(
      deps.clock,
      limits.flushDelayMs,
      (changed) => this.write(changed),
      (error) => {
        deps.log.error('records could not be written', { error: errorText(error) });
        this.failed?.(error);
      },
    );
  }

  /** Committed and visible up to here. */
  get applied(): Position {
    return this.appliedPosition;
  }

  /** The writes that the applied state includes. */
  get seen(): SeenWrites {
    return this.seenWrites;
  }

  get head(): Position {
    return this.log.head;
  }

  get tombstoneBytes(): number {
    return this.tombstones.bytes;
  }

  /** Called once when the disk fails: the replica must stop, since it can no longer keep its promise. */
  onFailure(listener: (error: unknown) => void): void {
    this.failed = listener;
  }

  async load(): Promise<{ readonly fresh: boolean }> {
    const { storage, stamps } = this.deps;
    const contents = new TableContents();
    const tombstones: [string, Stamp][] = [];
    // An earlier attempt may have read some from a damaged store.
    this.replies.keepNewest(0);
    const onRecord = (record: HeldRecord) => {
      contents.place(record);
      stamps.observe(record.version);
      if (!isLive(record)) tombstones.push([record.key, record.version]);
    };
    const { meta, fresh } = await storage.load(this.log, onRecord, (frame) => {
      this.replies.remember(frame.replies);
      for (const entry of frame.entries) stamps.observe(entry.stamp);
      this.log.release(storage.current.applied.revision, 0);
    });
    await this.history.load(storage.loadHistory(), (key) => contents.held(key));
    this.tombstones.addAll(tombstones);
    this.table.replace([], [], meta.applied.revision, contents);
    this.appliedPosition = meta.applied;
    this.seenWrites = meta.seen ?? [];
    this.savedRevision = this.head.revision;
    this.meter();
    return { fresh };
  }

  private meter(): void {
    meterMemory('objects', () => this.table.usage.bytes);
    meterMemory('tombstones', () => this.tombstones.bytes);
    meterMemory('watch_history', () => this.table.historyBytes);
    meterMemory('log', () => this.log.residentBytes);
    meterMemory('changes', () => this.history.residentBytes);
    meterMemory('replies', () => this.replies.bytes);
  }

  /** Reads what was kept for later. The replica can do without it. */
  private stored<T>(key: string, decode: (bytes: Uint8Array, known: VersionRange) => T): T | undefined {
    const { storage, log } = this.deps;
    try {
      return decode(storage.read(key), storage.formats);
    } catch (error) {
      log.warn('cannot read from the store', { key, error: errorText(error) });
      return undefined;
    }
  }

  /** Appends a frame that continues the head; the promise resolves when it is on disk. */
  append(frame: Frame, bytes: Uint8Array, own?: Pick<Batch, 'objects' | 'merged'>): Promise<void> {
    const operation = this.log.append(frame, bytes);
    this.replies.remember(frame.replies);
    for (const entry of frame.entries) this.deps.stamps.observe(entry.stamp);
    if (own) this.entries.remember(own);
    this.deps.storage.raise(formatOf(bytes));
    const { revision } = this.head;
    this.saving = this.deps.storage.appendFrames([operation]).then(
      () => {
        this.savedRevision = Math.max(this.savedRevision, revision);
        this.log.release(Math.min(revision, this.appliedPosition.revision), this.logShare);
      },
      (error: unknown) => {
        this.failed?.(error);
        throw error;
      },
    );
    return this.saving;
  }

  /** Discards the frames after `head`, none of which may be committed. Their requests can then be executed again. */
  truncate(head: Position): void {
    for (const { frame } of this.log.since(head.revision)) this.replies.forget(frame.replies);
    this.entries.forget();
    this.savedRevision = Math.min(this.savedRevision, head.revision);
    this.deps.storage.appendFrames(this.log.truncate(head)).catch((error: unknown) => this.failed?.(error));
  }

  /** The revision up to which the log is on the disk; undefined if all of it is. */
  get unsavedAfter(): Revision | undefined {
    return this.savedRevision < this.head.revision ? this.savedRevision : undefined;
  }

  /** Whether that revision shows here and is on this peer's disk, so that it shows after a restart too. */
  holds(revision: Revision): boolean {
    return revision <= this.appliedPosition.revision && revision <= this.savedRevision;
  }

  /**
   * Resolves once {@link holds} is true; rejects if the signal aborts before the revision is visible, or the disk
   * fails.
   */
  async untilHeld(revision: Revision, signal: AbortSignal): Promise<void> {
    await this.waitFor(revision, signal);
    // The disk keeps the order: with the newest frame all before it are there.
    if (!this.holds(revision)) await this.saving;
  }

  /** The format in which the log and records are written; see `formats.ts`. */
  get level(): number {
    return Math.max(levelOf(this.table.get(REGISTRY_KEY) as PeerRegistry | undefined), this.deps.storage.current.level);
  }

  /** Makes every frame that ends at or before `revision` visible. */
  commitUpTo(revision: Revision): void {
    const ready = this.log.since(this.appliedPosition.revision).filter(({ end }) => end.revision <= revision);
    if (ready.length === 0) return;
    const fresh = new Map<string, ObjectRecord>();
    const changes: TableChange[] = [];
    let last = this.appliedPosition.revision;
    for (const { frame, bytes } of ready) {
      this.unwrittenBytes += bytes.length;
      this.noteSeen(frame);
      for (const entry of frame.entries) {
        if (entry.revision > last + 1) this.table.leftOut(last, entry.revision);
        last = entry.revision;
        const record = this.entries.recordAfter(entry, fresh);
        if (!record) continue;
        fresh.set(record.key, record);
        if (entry.op === 'merge' && entry.final) this.encoded.set(record, entry.record);
        const keepTombstone = this.policyOf(record.key).tombstones;
        const length = entry.op === 'put' ? entry.value.length : entry.op === 'merge' ? entry.record.length : 0;
        changes.push({ record, keepTombstone, isMerge: entry.op === 'merge', length });
      }
    }
    this.appliedPosition = (ready.at(-1) as KeptFrame).end;
    for (const kept of ready) kept.rest();
    for (const { record, keepTombstone } of changes) {
      this.touch(record, keepTombstone);
      this.onChanged(record.key);
    }
    this.table.apply(changes, this.appliedPosition.revision);
    this.waiters.wake(this.appliedPosition.revision);
    this.later.schedule(this.unwrittenBytes > shareOf('log'));
  }

  private noteSeen({ epoch, entries }: Frame): void {
    const [first, last] = [entries[0], entries.at(-1)];
    if (first && last) this.seenWrites = withSeen(this.seenWrites, [[epoch.n, first.stamp, last.stamp]]);
    for (const entry of entries)
      if (entry.op === 'reign' && entry.seen) this.seenWrites = withSeen(this.seenWrites, entry.seen);
  }

  /**
   * The records with all that is in the log, committed or not, without showing it to anybody: what this peer brings to
   * a merge.
   */
  withTail(): RecordsView {
    const { table } = this;
    const fresh = new Map<string, ObjectRecord>();
    const tail = new Map<string, RecordChange[]>();
    const objects = new Map<Revision, KubeObject>();
    for (const { frame } of this.log.since(this.appliedPosition.revision)) {
      for (const entry of frame.entries) {
        if (entry.op === 'reign') continue;
        const before = fresh.get(entry.key) ?? table.record(entry.key);
        const record = this.entries.recordAfter(entry, fresh);
        if (!record) continue;
        fresh.set(record.key, record);
        const changes = tail.get(record.key) ?? [];
        tail.set(record.key, [...changes, { before, record, isMerge: entry.op === 'merge' }]);
        const shown = record.value ?? (before?.value && withRevision(before.value, entry.revision));
        if (shown) objects.set(entry.revision, shown);
      }
    }
    const digests = fresh.size === 0 ? table.digests : table.digests.copy();
    for (const record of fresh.values()) digests.change(table.held(record.key), record);
    return {
      held: (key) => fresh.get(key) ?? table.held(key),
      digests,
      tail,
      objectAt: (revision) => objects.get(revision) ?? this.shownBy(revision),
    };
  }

  /** Begins to install a sequencer's state. Nothing is visible before {@link install}. */
  beginInstallation(slice: number): SnapshotInstall {
    const isEmpty = this.table.size === 0 && this.head.revision === 0;
    const { clock, storage } = this.deps;
    return new SnapshotInstall({ storage, clock, history: this.history }, isEmpty, slice);
  }

  /**
   * Ends a resynchronization: what was received is everything in which the sequencer's state at `position` differs from
   * this peer's, with the tail of its log. Resolves with true when it is durable, or with false when `isWanted`
   * returned false before anything was done.
   */
  async install(installation: SnapshotInstall, position: Position, isWanted: () => boolean): Promise<boolean> {
    await this.later.flush();
    const { head, appliedPosition } = this;
    await installation.prepare(this.table);
    if (!isWanted() || head !== this.head || appliedPosition !== this.appliedPosition) return false;
    // What of the tail the sequencer has too.
    const tail = [...this.withTail().tail].flatMap(([key, changes]) => (installation.replaces(key) ? [] : changes));
    const kept = [...new Map(tail.map(({ record }) => [record.key, record])).values()];
    const more = this.log.reset(position);
    this.entries.forget();
    this.appliedPosition = position;
    this.seenWrites = installation.seen;
    for (const version of [...kept.map((record) => record.version), installation.newest])
      this.deps.stamps.observe(version);
    installation.show(this.table, kept, position.revision);
    for (const { before, record, isMerge } of tail) {
      if (this.policyOf(record.key).tombstones) this.history.add(before, record, isMerge);
    }
    for (const { key, value, version } of kept) if (!value) this.tombstones.add(key, version);
    for (const record of kept) if (record.value) this.table.measured(record, encodeRecord(record).length);
    this.tombstones.addAll(installation.tombstones);
    this.waiters.wake(position.revision);
    this.deps.storage.raise(this.level);
    const operations = [...more, ...installation.unwritten, ...this.history.takeUnwritten()];
    await this.deps.storage.flush(kept, installation.removed, position, position, {
      more: operations,
      durable: true,
      seen: installation.seen,
    });
    this.savedRevision = Math.max(this.savedRevision, position.revision);
    return true;
  }

  /** What that revision wrote, or the last state of what it deleted, while history or log reach back to it. */
  shownBy(revision: Revision): KubeObject | undefined {
    const event = this.table.eventAt(revision);
    if (event) return event.object;
    const entry = this.log
      .after({ revision: revision - 1 }, 1)[0]
      ?.frame.entries.find((one) => one.revision === revision);
    return entry && this.entries.previewOf(entry)?.object;
  }

  /** Resolves once `revision` is applied. */
  waitFor(revision: Revision, signal?: AbortSignal): Promise<void> {
    if (this.appliedPosition.revision >= revision) return Promise.resolve();
    return this.waiters.wait(revision, signal);
  }

  /** Frees old events, and at rest most of what is also on the disk. */
  freeMemory(): void {
    const { historyMs } = this.limits;
    const { revision } = this.appliedPosition;
    const atMs = this.deps.clock.monotonicMs();
    if (historyMs !== undefined) this.table.expireEvents(atMs, historyMs);
    if (atMs - this.restCheck.atMs < REST.ms) return;
    this.replies.expire(atMs);
    if (revision - this.restCheck.revision < REST.entries) {
      this.log.release(Math.min(revision, this.savedRevision), REST.residentBytes);
      this.history.release(REST.residentBytes);
      ageCaches();
    }
    this.restCheck = { atMs, revision };
  }

  /** Writes what is still in memory only. */
  async close(): Promise<void> {
    await this.later.close();
    this.table.endWatches();
  }

  private policyOf(key: string) {
    const { group, resource } = parseKey(key);
    return this.deps.policies.policyOf(group, resource);
  }

  private touch(record: ObjectRecord, keepTombstone: boolean): void {
    if (record.value) {
      this.tombstones.delete(record.key);
      this.later.add(record.key, record);
    } else if (keepTombstone) {
      this.tombstones.add(record.key, record.version);
      this.later.add(record.key, record);
    } else this.later.add(record.key, undefined);
  }

  /** Encodes in slices what is here at present, and writes it in one batch. */
  private async write(dirty: ChangedRecords): Promise<void> {
    const { clock, storage } = this.deps;
    this.unwrittenBytes = 0;
    // A resynchronization may have brought an object in a tombstone's place.
    for (const key of this.tombstones.collect(this.collectedUpTo))
      if (this.table.forget(key)) dirty.set(key, undefined);
    const { applied, seen } = this;
    const operations = this.trimLog(applied.revision);
    const { base } = this.log;
    storage.raise(this.level);
    const unwritten = this.history.takeUnwritten();
    const saved = this.history.saving();
    const slices = new WorkSlices(clock, WRITE_SLICE);
    for (const [key, record] of dirty) {
      const operation = storage.recordOperation(key, record, record && this.encoded.get(record));
      operations.push(operation);
      if (record?.value && operation.type === 'put') this.table.measured(record, operation.value.length);
      if (record && (this.limits.packs || !record.value) && operation.type === 'put')
        this.table.rest(record, this.shelf.repack(record, operation.value));
      if (record) this.encoded.delete(record);
      if (slices.isOver()) await slices.pause();
    }
    for (const operation of unwritten) {
      operations.push(operation);
      if (slices.isOver()) await slices.pause();
    }
    await storage.flush([], [], applied, base, { more: operations, seen });
    saved();
    this.history.release(this.limits.residentBytes ?? shareOf('changes'));
  }

  private trimLog(applied: Revision): DiskOperation[] {
    const { log, limits } = this;
    const { logBytes, logFrames } = limits;
    const usual = log.trim(Math.min(applied, this.neededFrom()), logBytes, logFrames);
    return [...usual, ...log.trim(applied, logBytes + HELD_LOG_BYTES, Infinity)];
  }

  /** Up to where deletions may be forgotten now, when there are enough of them beyond the present mark. */
  nextWatermark(isPeerAway: boolean): Stamp | undefined {
    const { tombstoneRetentionMs, tombstoneBytes } = this.limits;
    const limitBytes = tombstoneBytes?.() ?? shareOf('tombstones');
    const nowMs = this.deps.clock.nowMs();
    const next = isPeerAway
      ? this.tombstones.excessHorizon(nowMs, tombstoneRetentionMs, limitBytes)
      : this.tombstones.horizon(nowMs, tombstoneRetentionMs, limitBytes);
    return next !== undefined && next > this.collectedUpTo ? next : undefined;
  }

  /** What a merge may conclude from the watermark: nothing in a salvaged store, whose missing objects may be lost. */
  get collected(): Collected {
    return collectedOf(this.table.get(SALVAGE_KEY) ? undefined : this.table.get(WATERMARK_KEY));
  }

  /** Deletions with stamps up to here are forgotten. */
  private get collectedUpTo(): Stamp {
    return upToOf(this.table.get(WATERMARK_KEY));
  }
}
