/**
 * What merges overrode, kept as records of the replicated state, one for each field: written by the sequencer in the
 * frame that holds the merge, so every peer has the same list, finds it again after a restart, and gets it when it
 * comes late. No API kind shows them.
 *
 * A record's name is made of the values that met. So it is written once, however many peers of the other side bring the
 * same.
 */
import { hash } from 'node:crypto';
import { stringifyJson } from '../../base/json.js';
import { rfc3339 } from '../../base/clock.js';
import type { KubeObject } from '../../api/object.js';
import { SET_ASIDE_NOTE, setAsideNote } from '../../api/skein/set-aside.js';
import type { Conflict } from '../crdt/conflicts.js';
import { keyString, readerOf, type ObjectKey, type ObjectReader, type WriteTransaction } from '../object-store.js';

export interface ConflictLimits {
  /** Overridden values kept; the oldest go first. */
  readonly values: number;
  /** Their total size, in bytes of JSON. */
  readonly bytes: number;
}

/** How much more the list can take. */
export interface ConflictRoom extends ConflictLimits {
  /** Whether an earlier merge has recorded this conflict, which then needs no room. */
  has(key: string, conflict: Conflict): boolean;
}

export const CONFLICT_LIMITS: ConflictLimits = { values: 2_000, bytes: 16 * 2 ** 20 };

const PLACE = { group: 'internal.skein.dev', resource: 'mergeconflicts', namespace: '' };
const NOTE: ObjectKey = { group: '', resource: 'configmaps', ...SET_ASIDE_NOTE };

/** What a merge overrode on one object. */
export interface MergeReport {
  /** The object's key. */
  readonly key: string;
  /** Names of the nodes in the part that took the other in, and in that one. */
  readonly parts: { readonly ours: readonly string[]; readonly theirs: readonly string[] };
  readonly conflicts: readonly Conflict[];
  /**
   * Whether the object is of a kind that controllers recreate from what they observe, like statuses. Its conflicts are
   * counted but not reported.
   */
  readonly isDerived: boolean;
  /** The object waits for an administrator to restore or dismiss it. */
  readonly isSetAside?: boolean;
}

export interface MergeConflict extends KubeObject {
  /** The object's key. */
  readonly object: string;
  /** Wall-clock time of the merge on its sequencer, in milliseconds. */
  readonly mergedAtMs: number;
  readonly parts: MergeReport['parts'];
  readonly conflict: Conflict;
  /** If the object was set aside: the uid of the note that reports it. */
  readonly setAside?: string;
  /** What this counts for within {@link ConflictLimits.bytes}. */
  readonly bytes: number;
}

const keyOf = (name: string): ObjectKey => ({ ...PLACE, name });
/** `group/resource`, as policies know it. */
export const CONFLICT_KIND = keyString(keyOf('')).slice(0, -2);

/** Which side is whose depends on who merges whom, and is left out. */
function nameOf(key: string, { path, kept, dropped }: Conflict): string {
  const values = [kept, ...dropped].map(({ value, atMs }) => [value ?? null, atMs ?? 0]);
  return hash('sha256', stringifyJson([key, path, values])).slice(0, 32);
}

/** A status describes the current state, and will be written again. */
export const isTold = ({ isDerived }: MergeReport, { path }: Conflict) =>
  !isDerived && path.split('.', 1)[0] !== 'status';

interface Kept {
  readonly name: string;
  readonly atMs: number;
  readonly setAside: string | undefined;
  readonly bytes: number;
}

const olderFirst = (a: Kept, b: Kept): number => a.atMs - b.atMs || (a.name < b.name ? -1 : 1);

const keptOf = ({ metadata, mergedAtMs, bytes, setAside }: MergeConflict): Kept => ({
  name: metadata.name ?? '',
  atMs: mergedAtMs,
  setAside,
  bytes,
});

/**
 * The sequencer's hand in the list, for one term. It knows what the list holds, so that a merge of thousands of objects
 * does not go through all of it for each few of them; whatever else puts records there has to {@link add} them.
 */
export class ConflictLog {
  /** The oldest first; read from the state when it is needed first. */
  private kept: Kept[] | undefined;
  private bytes = 0;

  constructor(private readonly limits: ConflictLimits) {}

  /** Records the conflicts that are new and reportable, makes room for them, and returns them. */
  note(transaction: WriteTransaction, reports: readonly MergeReport[]): MergeReport[] {
    this.load(transaction);
    const news = reports.map((report) => ({
      ...report,
      conflicts: report.conflicts.filter(
        (conflict) => isTold(report, conflict) && this.noteOne(transaction, report, conflict),
      ),
    }));
    this.makeRoom(transaction);
    return news.filter(({ conflicts }) => conflicts.length > 0);
  }

  /** Objects that are set aside may take half of the list, so that other conflicts are still recorded. */
  roomToSetAside(transaction: WriteTransaction): ConflictRoom {
    this.load(transaction);
    const waiting = [...this.waiting(transaction)];
    return {
      values: this.limits.values / 2 - waiting.length,
      bytes: waiting.reduce((free, { bytes }) => free - bytes, this.limits.bytes / 2),
      has: (key, conflict) => transaction.get(keyOf(nameOf(key, conflict))) !== undefined,
    };
  }

  /** The objects that are set aside, and neither restored nor dismissed. */
  private waiting(transaction: WriteTransaction): ReadonlySet<Kept> {
    const uid = transaction.get(NOTE)?.metadata.uid;
    return new Set(uid === undefined ? [] : this.kept?.filter(({ setAside }) => setAside === uid));
  }

  /** Counts one more object in the note, and returns the note's uid. */
  private addToNote(transaction: WriteTransaction, newUid: string): string {
    const { uid = newUid, creationTimestamp = rfc3339(transaction.nowMs) } = transaction.get(NOTE)?.metadata ?? {};
    transaction.put(NOTE, setAsideNote(uid, creationTimestamp, this.waiting(transaction).size + 1));
    return uid;
  }

  /** A record of the list came in with a merge. */
  add(value: KubeObject): void {
    const one = keptOf(value as MergeConflict);
    if (this.kept?.every(({ name }) => name !== one.name)) this.insert(one);
  }

  private load(transaction: WriteTransaction): void {
    if (this.kept) return;
    this.kept = conflictsIn(readerOf(transaction)).map(keptOf);
    this.bytes = this.kept.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  private noteOne(transaction: WriteTransaction, { key, parts, isSetAside }: MergeReport, conflict: Conflict): boolean {
    const name = nameOf(key, conflict);
    if (transaction.get(keyOf(name))) return false;
    const noted: MergeConflict = {
      apiVersion: `${PLACE.group}/v1`,
      kind: 'MergeConflict',
      metadata: { name, uid: name },
      object: key,
      mergedAtMs: transaction.nowMs,
      parts,
      conflict,
      ...(isSetAside && { setAside: this.addToNote(transaction, name) }),
      bytes: stringifyJson(conflict).length,
    };
    transaction.put(keyOf(name), noted);
    this.insert(keptOf(noted));
    return true;
  }

  private insert(one: Kept): void {
    const kept = this.kept ?? [];
    // Mostly the newest.
    let at = kept.length;
    while (at > 0 && olderFirst(kept[at - 1] as Kept, one) > 0) at -= 1;
    kept.splice(at, 0, one);
    this.bytes += one.bytes;
  }

  private makeRoom(transaction: WriteTransaction): void {
    const { limits, kept = [] } = this;
    const waiting = this.waiting(transaction);
    while (kept.length > limits.values || this.bytes > limits.bytes) {
      const index = kept.findIndex((one) => !waiting.has(one));
      const [oldest] = index < 0 ? [] : kept.splice(index, 1);
      if (!oldest) return;
      this.bytes -= oldest.bytes;
      transaction.delete(keyOf(oldest.name));
    }
  }
}

/** Returns all stored conflicts, oldest first. */
export const conflictsIn = (reader: Pick<ObjectReader, 'list'>): MergeConflict[] =>
  reader
    .list<MergeConflict>(PLACE)
    .toSorted((a, b) => a.mergedAtMs - b.mergedAtMs || ((a.metadata.name ?? '') < (b.metadata.name ?? '') ? -1 : 1));
