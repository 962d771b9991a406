/**
 * A sequencer's state on its way to a peer: comes in pieces, is prepared beside the present state in slices that let
 * others work in between, and shows all at once.
 *
 * An empty peer writes the pieces as they come: what is on its disk counts only once something is applied. Any other
 * writes them in one batch at the end, for its disk must hold one line's state or the other's.
 */
import type { Clock } from '../../base/clock.js';
import { WorkSlices } from '../../base/work-slices.js';
import type { DiskOperation } from '../disk.js';
import { unsealed } from '../log-entry.js';
import type { ObjectHistory } from '../object-history.js';
import type { Revision } from '../object-store.js';
import type { ObjectTable } from '../object-table.js';
import { isLive, RecordPacker, unpacked, type HeldRecord } from '../packed-record.js';
import type { PackedRecords } from '../pack.js';
import type { SeenWrites } from '../seen-writes.js';
import { laterStamp, NO_STAMP, type Stamp } from '../stamp.js';
import { TableContents } from '../table-contents.js';
import { recordWrite, type ReplicaStorage } from './storage.js';

export interface SnapshotInstallDeps {
  readonly storage: ReplicaStorage;
  readonly history: ObjectHistory;
  readonly clock: Clock;
}

/** The changes that led to a record, encoded. */
interface Past {
  readonly changes: Uint8Array | undefined;
  readonly revision: Revision;
}

export class SnapshotInstall {
  /** The writes that the sequencer's state includes, if it says so. */
  seen: SeenWrites = [];
  /** Records of a peer that is not empty; an empty one's are in its contents at once. */
  private readonly received = new Map<string, HeldRecord>();
  private readonly absent = new Set<string>();
  private readonly pasts = new Map<string, Past>();
  private readonly deletions: [key: string, version: Stamp][] = [];
  private newestStamp = NO_STAMP;
  private operations: DiskOperation[] = [];
  private contents: TableContents | undefined;
  /** The history including what was received, once that is prepared. */
  private history: ObjectHistory | undefined;
  private begun = false;
  private readonly shelf = new RecordPacker();
  private readonly slices: WorkSlices;

  constructor(
    private readonly deps: SnapshotInstallDeps,
    private readonly isEmpty: boolean,
    /** Records handled in one go. */
    private readonly slice: number,
  ) {
    this.slices = new WorkSlices(deps.clock, slice);
    if (isEmpty) this.contents = new TableContents();
  }

  /** What still has to be written when the state shows. */
  get unwritten(): readonly DiskOperation[] {
    return this.operations;
  }

  /** Keys and versions of the tombstones. */
  get tombstones(): readonly (readonly [key: string, version: Stamp])[] {
    return this.deletions;
  }

  /** The latest version received. */
  get newest(): Stamp {
    return this.newestStamp;
  }

  get removed(): readonly string[] {
    return [...this.absent];
  }

  /** Whether the key is among what was received or is absent there. */
  replaces(key: string): boolean {
    return this.received.has(key) || this.absent.has(key);
  }

  /**
   * Takes encoded records, and then packed ones, each with what led to it as far as that is known. Resolves when there
   * is room for more.
   */
  async add(
    encoded: readonly Uint8Array[],
    pasts: readonly Uint8Array[],
    absent: readonly string[],
    packs: readonly PackedRecords[] = [],
  ): Promise<void> {
    await this.begin();
    const { formats } = this.deps.storage;
    for (const key of absent) this.absent.add(key);
    let index = 0;
    for (const bytes of encoded) {
      this.put(this.shelf.put(bytes, formats), bytes, pasts[index++]);
      if (this.slices.isOver()) await this.slices.pause();
    }
    for (const pack of packs) {
      for (const [record, bytes] of unpacked(pack, formats)) this.put(record, bytes, pasts[index++]);
      this.slices.add(pack.ends.length);
      if (this.slices.isOver()) await this.slices.pause();
    }
    if (!this.isEmpty) return;
    const operations = [...this.operations, ...this.deps.history.takeUnwritten()];
    this.operations = [];
    await this.deps.storage.writeAhead(operations);
  }

  /** Discards what an earlier installation left in an empty peer. */
  private async begin(): Promise<void> {
    if (!this.isEmpty || this.begun) return;
    this.begun = true;
    this.deps.history.clear();
    await this.deps.storage.dropAhead();
  }

  private put(record: HeldRecord, bytes: Uint8Array, changes: Uint8Array | undefined): void {
    this.operations.push(recordWrite(record.key, bytes));
    this.newestStamp = laterStamp(this.newestStamp, record.version);
    if (!isLive(record)) this.deletions.push([record.key, record.version]);
    // The changes are decoded on demand; only their readability is checked now.
    if (changes) unsealed(changes, this.deps.storage.formats);
    this.take(record, { changes, revision: record.revision });
  }

  private take(record: HeldRecord, past: Past): void {
    if (this.isEmpty) {
      this.contents?.place(record);
      this.deps.history.replace(record.key, past.changes, past.revision);
    } else {
      this.received.set(record.key, record);
      this.pasts.set(record.key, past);
    }
  }

  /** Makes {@link show} quick. The table must not change from here on. */
  async prepare(table: ObjectTable): Promise<void> {
    const { slices, slice } = this;
    if (this.isEmpty || this.received.size + this.absent.size <= slice) return;
    const contents = await table.stage(() => slices.pause());
    for (const record of this.received.values()) {
      contents.place(record);
      if (slices.isOver()) await slices.pause();
    }
    for (const key of this.absent) {
      contents.remove(key);
      if (slices.isOver()) await slices.pause();
    }
    this.contents = contents;
    this.history = await this.stagedHistory();
    for (const operation of this.history.takeUnwritten()) {
      this.operations.push(operation);
      if (slices.isOver()) await slices.pause();
    }
  }

  private async stagedHistory(): Promise<ObjectHistory> {
    const { absent, pasts, slices } = this;
    const history = await this.deps.history.staged(slices);
    for (const key of absent) {
      history.forget(key);
      if (slices.isOver()) await slices.pause();
    }
    for (const [key, { changes, revision }] of pasts) {
      history.replace(key, changes, revision);
      if (slices.isOver()) await slices.pause();
    }
    return history;
  }

  /** Puts the state, with those records besides, in the place of the table's. Synchronous. */
  show(table: ObjectTable, besides: readonly HeldRecord[], revision: Revision): void {
    const { contents, received, absent, pasts } = this;
    for (const record of contents ? besides : []) contents?.place(record);
    table.replace([...besides, ...received.values()], [...absent], revision, contents);
    if (this.history) this.deps.history.adopt(this.history);
    else {
      for (const key of absent) this.deps.history.forget(key);
      for (const [key, { changes, revision: newest }] of pasts) this.deps.history.replace(key, changes, newest);
    }
  }
}
