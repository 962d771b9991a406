/**
 * What a sequencer sends to a peer that it resynchronizes: all records of some keys as of one position, in pieces that
 * are encoded when they are sent. Records are immutable, so retaining those of a position costs only what changes
 * meanwhile.
 */
import type { Clock } from '../../base/clock.js';
import { WorkSlices } from '../../base/work-slices.js';
import type { Position } from '../log-entry.js';
import { encodeChanges } from '../object-history.js';
import { encodeHeld, PackedRecord, type HeldRecord } from '../packed-record.js';
import type { PackedRecords } from '../pack.js';
import type { SeenWrites } from '../seen-writes.js';
import type { ReplicaState } from './replica-state.js';

export interface SyncPiece {
  readonly records: Uint8Array[];
  readonly packs: PackedRecords[];
  /** The histories of the records, then of the packed ones. */
  readonly pasts: Uint8Array[];
  readonly absent: string[];
}

export interface PieceLimits {
  /** Bytes after which a piece is full. */
  readonly syncChunkBytes: number;
  /** Records that a piece takes at most. */
  readonly sliceRecords: number;
  /** Records that are packed together go together, as they are. */
  readonly packs?: boolean;
}

const NO_PAST = new Uint8Array(encodeChanges([]));

export class SyncOutbox {
  /** The writes that the state at `position` includes. */
  readonly seen: SeenWrites;
  private readonly entries: (readonly [key: string, record: HeldRecord | undefined])[];
  private sent = 0;
  private isOpen = true;

  private constructor(
    private readonly state: ReplicaState,
    private readonly limits: PieceLimits,
    found: ReadonlyMap<string, HeldRecord | undefined>,
    /** The records that the log already holds in the encoding that is sent, by key. */
    private readonly encoded: ReadonlyMap<string, Uint8Array>,
    readonly position: Position,
    private readonly clock: Clock,
  ) {
    this.entries = [...found];
    this.seen = state.seen;
  }

  /**
   * Collects the records of `keys` (undefined: all there are), and of `changed`, to which is added whatever changes
   * meanwhile, as they are when it resolves.
   */
  static async collect(
    state: ReplicaState,
    keys: ReadonlySet<string> | undefined,
    changed: Set<string>,
    limits: PieceLimits,
    clock: Clock,
  ): Promise<SyncOutbox> {
    const slices = new WorkSlices(clock, limits.sliceRecords * SLICES);
    const found = await recordsOf(state, keys, slices);
    const encoded = await encodedIn(state, found, slices);
    // The loop ends without a pause, so the result is a consistent snapshot. Each key is removed, so that a later
    // change adds it again.
    for (const key of changed) {
      changed.delete(key);
      const held = state.table.held(key);
      // A merge changes most of the records that it is about to send before they are looked up.
      if (!held || found.get(key) !== held) {
        encoded.delete(key);
        found.set(key, held);
      }
      if (slices.isOver() && changed.size > 0) await slices.pause();
    }
    return new SyncOutbox(state, limits, found, encoded, state.applied, clock);
  }

  /** The last piece went out. */
  get isEmpty(): boolean {
    return !this.isOpen;
  }

  /**
   * The next piece, as large as one slice of work makes it; undefined when there is none. The last one may be empty.
   */
  next(): (SyncPiece & { readonly last: boolean }) | undefined {
    if (!this.isOpen) return undefined;
    const { state, limits, entries } = this;
    const piece: SyncPiece = { records: [], packs: [], pasts: [], absent: [] };
    const pastsOfPacked: Uint8Array[] = [];
    let bytes = 0;
    const slice = new WorkSlices(this.clock, limits.sliceRecords + 1);
    for (let entry = entries[this.sent]; entry; entry = entries[this.sent]) {
      if (slice.isOver() || bytes > limits.syncChunkBytes) break;
      const [key, record] = entry;
      const pack = limits.packs ? this.packAt(this.sent) : undefined;
      if (pack) {
        piece.packs.push(pack);
        const pasts = entries.slice(this.sent, this.sent + pack.ends.length).map(([packed]) => this.pastOf(packed));
        pastsOfPacked.push(...pasts);
        bytes += pack.content.length + pasts.reduce((sum, { length }) => sum + length, 0);
        this.sent += pasts.length;
        slice.add(pasts.length);
        continue;
      }
      this.sent += 1;
      bytes += key.length;
      if (!record) {
        piece.absent.push(key);
        continue;
      }
      const encoded = this.encoded.get(key) ?? encodeHeld(record, state.level);
      const past = this.pastOf(key);
      piece.records.push(encoded);
      piece.pasts.push(past);
      bytes += encoded.length + past.length;
    }
    piece.pasts.push(...pastsOfPacked);
    this.isOpen = this.sent < entries.length;
    return { ...piece, last: !this.isOpen };
  }

  private packAt(at: number): PackedRecords | undefined {
    const record = this.entries[at]?.[1];
    if (!(record instanceof PackedRecord)) return undefined;
    return record.packWith((place) => this.entries[at + place]?.[1], this.state.level);
  }

  /** What is remembered of an object's changes. What came since belongs to a later position. */
  private pastOf(key: string): Uint8Array {
    const changes = this.state.history.changesOf(key);
    if (changes.length === 0) return NO_PAST;
    return encodeChanges(changes.filter(({ revision }) => revision <= this.position.revision));
  }
}

/** How many slices of records are looked up at once; a lookup is cheap compared with encoding. */
const SLICES = 16;
/** The whole table is scanned when more than one record in this many is wanted. */
const WORTH_ORDERING = 16;

/**
 * Many of them in the order in which the table has them: neighbours there are packed together, and unpacking is most of
 * the work. Then the peer packs, indexes and writes them in order too.
 */
async function recordsOf(
  { table }: ReplicaState,
  keys: ReadonlySet<string> | undefined,
  slices: WorkSlices,
): Promise<Map<string, HeldRecord | undefined>> {
  const found = new Map<string, HeldRecord | undefined>();
  if (!keys || keys.size * WORTH_ORDERING > table.size) {
    for (const record of table.allRecords()) {
      if (!keys || keys.has(record.key)) found.set(record.key, record);
      if (slices.isOver()) await slices.pause();
    }
  }
  for (const key of keys ?? []) {
    if (!found.has(key)) found.set(key, table.held(key));
    if (slices.isOver()) await slices.pause();
  }
  return found;
}

/** What merges made of these records, and the log still holds in memory as it is sent. */
async function encodedIn(
  { log }: ReplicaState,
  found: ReadonlyMap<string, HeldRecord | undefined>,
  slices: WorkSlices,
): Promise<Map<string, Uint8Array>> {
  const encoded = new Map<string, Uint8Array>();
  for (const { frame } of log.since(0).filter(({ hasMerges }) => hasMerges)) {
    for (const entry of frame.entries) {
      if (entry.op === 'merge' && entry.final && found.get(entry.key)?.revision === entry.revision) {
        encoded.set(entry.key, entry.record);
      }
    }
    if (slices.isOver()) await slices.pause();
  }
  return encoded;
}
