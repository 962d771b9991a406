/**
 * The sequencer's side of a synchronisation: gives its state to a peer whose log has diverged, is far behind or is
 * empty, without losing what that peer wrote.
 *
 * ```
 * sequencer                                 peer
 *   sync-start                    ──────▶   shows its unacknowledged tail, then digests its state
 *                                 ◀──────   sync-digest (one hash a bucket)
 *  [sync-narrow (hashes of leaves) ─────▶
 *                                 ◀──────   sync-leaves (those that differ)]
 *   sync-differ (keys, versions)  ──────▶   in parts, each of which is answered by
 *                                 ◀──────   sync-offer … (its records that differ; keys it wants)
 *   merges, orders the results, waits for their acknowledgement
 *   sync-install … (records)      ──────▶   replaces its state and log position, durably
 *                                 ◀──────   ack
 * ```
 * One session a peer; a lost message or a new term starts a new session. What comes twice or late is not heard
 * (`sync-sequence.ts`). Merging twice changes nothing.
 */
import { afterTerm } from './waiters.js';
import { WorkSlices } from '../../base/work-slices.js';
import { errorText } from '../../base/log.js';
import { differingBuckets, leavesIn, type RecordState } from '../digest-tree.js';
import { compareEpochs, NO_EPOCH, type LoggedReply, type Position } from '../log-entry.js';
import type { Revision } from '../object-store.js';
import { decodeRecord, type ObjectRecord } from '../record.js';
import { NO_STAMP } from '../stamp.js';
import type { MergeReport } from './conflict-log.js';
import { commonUntil } from './contact-notes.js';
import type { ReplicaContext } from './context.js';
import type { OwnSide } from './homes.js';
import type { SyncMessage } from './messages.js';
import { endsOf, divergedAt } from './divergence.js';
import { REGISTRY_KEY } from './peer-registry.js';
import type { LeaderTerm } from './leader-term.js';
import { mergeStages } from './merge-order.js';
import { SyncMerger, type MergeStep, type SyncPeer } from './sync-merger.js';
import { SyncOutbox } from './sync-outbox.js';
import { SyncSequence } from './sync-sequence.js';
import { WATERMARK_KEY } from './watermark.js';

/** Records merged in one go, for how many milliseconds, and how many such slices may wait for their acknowledgement. */
const MERGE_SLICE = 64;
const SLICE_MS = 10;
const SLICES_AHEAD = 2;

/**
 * The minimum number of slices of keys sent in one part of the differences: a key is small compared with its record.
 */
const SLICES_PER_PART = 4;
/** A bucket's leaves are requested when it has more records than a slice divided by this. */
const LEAVES_WORTH = 16;
/** The digest of an empty bucket. */
const EMPTY = '0';

/** Each abandoned session doubles the next one's timeout, up to this multiple of the first. */
const MOST_PATIENCE = 16;

/** These records declare that the peer's objects are here: those before its checkpoint, and those of a majority. */
const MERGED_LAST = [WATERMARK_KEY, REGISTRY_KEY];

interface Session extends SyncPeer {
  readonly id: number;
  readonly sequence: SyncSequence;
  heardMs: number;
  /** The timeout after which the peer's response is considered lost. */
  readonly idleMs: number;
  /** Everything from the peer has arrived, so any further delay is this side's own work. */
  merging: boolean;
  /** What changed here since the states were compared is sent as well; undefined before. */
  changed: Set<string> | undefined;
  /** The buckets and leaves that differ and have not been sent yet. */
  buckets: number[];
  leaves: number[];
  readonly keys: Set<string>;
  /** The keys of which the peer has no record. */
  readonly lacks: string[];
  /** The peer has nothing. */
  needsAll: boolean;
  /** The peer accepts packed records. */
  unpacks: boolean;
  readonly offered: Map<string, ObjectRecord>;
  readonly replies: LoggedReply[];
  /** The peer's replies that are not known here; undefined when it did not report which it has. */
  unknown: readonly string[] | undefined;
  /**
   * The revision up to which the peer's last writes are known in this history; zero when that is unknown, or does not
   * decide which version wins.
   */
  parted: Revision;
  outbox: SyncOutbox | undefined;
}

export class SyncServer {
  private readonly sessions = new Map<string, Session>();
  private readonly merger: SyncMerger;
  private sequence: number;

  constructor(
    private readonly context: ReplicaContext,
    private readonly term: LeaderTerm,
    private readonly own: OwnSide,
  ) {
    this.merger = new SyncMerger(context, term, own);
    // Distinct between terms, so that an answer to an older session is recognised.
    this.sequence = term.epoch.n * 65_536 + context.random.int(32_768);
  }

  /** Begins, unless a session with this peer is making progress. */
  start(peer: string): void {
    const { clock, options } = this.context;
    const present = this.sessions.get(peer);
    // Started over, everything is compared and merged again: a slow machine would never come to an end.
    if (present && (present.merging || clock.monotonicMs() - present.heardMs < present.idleMs)) return;
    const longestMs = options.syncIdleMs * MOST_PATIENCE;
    const session: Session = {
      id: ++this.sequence,
      sequence: new SyncSequence(),
      heardMs: clock.monotonicMs(),
      idleMs: present ? Math.min(present.idleMs * 2, longestMs) : options.syncIdleMs,
      merging: false,
      changed: undefined,
      buckets: [],
      leaves: [],
      keys: new Set(),
      needsAll: false,
      unpacks: false,
      offered: new Map(),
      peer,
      common: NO_STAMP,
      contacts: undefined,
      seen: [],
      met: commonUntil(this.context.storage.current.contacts ?? {}, [peer]),
      collected: undefined,
      lacks: [],
      dropped: 0,
      replies: [],
      theirHomes: new Set(),
      ourHomes: new Set(this.own.homes()),
      unknown: undefined,
      registry: undefined,
      parted: 0,
      outbox: undefined,
    };
    const ends = endsOf(this.context.state.log);
    if (this.context.send(peer, { t: 'sync-start', epoch: this.term.epoch, session: session.id, ends })) {
      this.sessions.set(peer, session);
    }
  }

  /** The log after this revision leads from what was sent to the present. */
  get neededFrom(): Revision {
    return Math.min(...[...this.sessions.values()].map(({ outbox }) => outbox?.position.revision ?? Infinity));
  }

  /** An object is not as it was. */
  changed(key: string): void {
    for (const { changed, outbox } of this.sessions.values()) if (!outbox) changed?.add(key);
  }

  /** The peer needs nothing any more. */
  forget(peer: string): void {
    this.sessions.delete(peer);
  }

  onMessage(peer: string, message: SyncMessage): void {
    const session = this.sessions.get(peer);
    if (!session || session.id !== message.session) return;
    session.heardMs = this.context.clock.monotonicMs();
    if (!session.sequence.hears(message)) return;
    switch (message.t) {
      case 'sync-digest':
        session.unknown = message.answers?.filter((id) => !this.context.state.replies.to(id));
        session.parted = this.partedFrom(message);
        session.unpacks = message.unpacks === true;
        this.compare(peer, session, message.buckets);
        return;
      case 'sync-leaves':
        session.leaves = [...message.leaves];
        this.tellPart(peer, session);
        return;
      case 'sync-offer':
        this.onOffer(peer, session, message);
        return;
      case 'sync-more':
        this.sendPiece(peer, session);
        return;
      case 'sync-start':
      case 'sync-narrow':
      case 'sync-differ':
      case 'sync-install':
        return;
    }
  }

  /** The position up to which the peer's installed state reaches, if that session ended there. */
  finished(peer: string, position: Position): boolean {
    const session = this.sessions.get(peer);
    if (!session?.outbox?.isEmpty || session.outbox.position.revision !== position.revision) return false;
    this.sessions.delete(peer);
    return true;
  }

  /**
   * Returns zero if the peer's history has what a majority wrote: then even what the peer did not change may win over
   * what was written here.
   */
  private partedFrom({ ends, majority = NO_EPOCH }: SyncMessage & { t: 'sync-digest' }): Revision {
    if (!ends || compareEpochs(this.term.registry?.epoch ?? NO_EPOCH, majority) < 0) return 0;
    return divergedAt(this.context.state.log, ends);
  }

  /**
   * Finds the buckets that differ, and has the peer say which of their leaves do when that spares more than it costs.
   */
  private compare(peer: string, session: Session, theirs: readonly string[]): void {
    const { state, options } = this.context;
    const { digests } = state.table;
    session.changed = new Set();
    const ours = digests.buckets();
    const differ = differingBuckets(ours, theirs);
    if (theirs.every((digest) => digest === EMPTY)) {
      session.needsAll = true;
      this.tellPart(peer, session);
      return;
    }
    // What one side has nothing of differs in all leaves; and the keys of a few records take less than a bucket's
    // leaves.
    const few = options.sliceRecords / LEAVES_WORTH;
    const narrowed = differ.filter((i) => ours[i] !== EMPTY && theirs[i] !== EMPTY && digests.sizeOf(i) > few);
    session.buckets = differ.filter((bucket) => !narrowed.includes(bucket));
    if (narrowed.length === 0) {
      this.tellPart(peer, session);
      return;
    }
    const leaves = narrowed.map((bucket) => digests.leavesOf(bucket));
    this.say(peer, session, { t: 'sync-narrow', session: session.id, buckets: narrowed, leaves });
  }

  private entriesOf(buckets: readonly number[], leaves: readonly number[]): RecordState[] {
    const { table } = this.context.state;
    const keys = [...buckets.flatMap(leavesIn), ...leaves].flatMap((leaf) => table.digests.keysIn(leaf));
    return keys.flatMap((key): RecordState[] => {
      const record = table.held(key);
      return record ? [[key, record.version, record.revision]] : [];
    });
  }

  /** Tells what is in the next buckets or leaves that differ; the peer offers and asks for the rest. */
  private tellPart(peer: string, session: Session): void {
    const buckets: number[] = [];
    const leaves: number[] = [];
    const entries: RecordState[] = [];
    const size = SLICES_PER_PART * this.context.options.sliceRecords;
    while (entries.length < size && buckets.length + leaves.length < size) {
      const bucket = session.buckets.shift();
      const leaf = bucket === undefined ? session.leaves.shift() : undefined;
      if (bucket !== undefined) buckets.push(bucket);
      else if (leaf !== undefined) leaves.push(leaf);
      else break;
      entries.push(...this.entriesOf(bucket === undefined ? [] : [bucket], leaf === undefined ? [] : [leaf]));
    }
    const last = session.buckets.length + session.leaves.length === 0;
    const unknown = last && session.unknown ? { unknown: session.unknown } : {};
    const { id, parted } = session;
    const more = { ...unknown, ...(this.own.isInDoubt() ? ({ guessed: true } as const) : {}) };
    this.say(peer, session, { t: 'sync-differ', session: id, buckets, leaves, entries, parted, last, ...more });
  }

  private onOffer(peer: string, session: Session, message: SyncMessage & { t: 'sync-offer' }): void {
    for (const bytes of message.records) {
      const record = decodeRecord(bytes, this.context.storage.formats);
      session.offered.set(record.key, record);
      if (record.key === REGISTRY_KEY) session.registry = record;
      session.keys.add(record.key);
    }
    for (const key of message.wants) session.keys.add(key);
    session.replies.push(...message.replies);
    session.theirHomes = new Set(message.homes);
    session.common = message.common ?? NO_STAMP;
    session.contacts = message.contacts;
    session.seen = message.seen ?? [];
    session.collected = message.collected;
    for (const key of message.lacks ?? []) session.lacks.push(key);
    if (!message.last) {
      if (message.next) this.tellPart(peer, session);
      else this.say(peer, session, { t: 'sync-more', session: session.id });
      return;
    }
    session.merging = true;
    this.mergeAndInstall(peer, session).catch((error: unknown) => {
      this.sessions.delete(peer);
      this.context.log.info('synchronisation interrupted', { peer, error: errorText(error) });
    });
  }

  private async mergeAndInstall(peer: string, session: Session): Promise<void> {
    const { merger } = this;
    const { policies, state } = this.context;
    const omitted = merger.omissions(session);
    if (!(await this.mergeAll(session, omitted, (report) => ({ changed: [], reports: [report] })))) return;
    for (const { key } of omitted) session.offered.delete(key);
    const merge = (record: ObjectRecord) => merger.merge([record], session);
    const objects = [...session.offered.values()].filter(({ key }) => !MERGED_LAST.includes(key));
    for (const stage of mergeStages(objects, policies, (key) => state.table.record(key))) {
      if (!(await this.mergeAll(session, stage, merge))) return;
    }
    const deleted = await this.deletedByPeer(session);
    if (!(await this.mergeAll(session, deleted, ({ key }) => merger.mergeAbsence(key, session)))) return;
    await this.term.merge([], []);
    if (this.sessions.get(peer) !== session) return;
    this.reportMissing(session, omitted.length);
    const replies = this.standingReplies(session);
    const last = MERGED_LAST.flatMap((key) => session.offered.get(key) ?? []);
    if (!(await this.mergeAll(session, last, merge))) return;
    await this.term.endMerge(replies, session.seen);
    if (this.sessions.get(peer) !== session) return;
    await this.install(peer, session);
  }

  private async deletedByPeer(session: Session): Promise<{ readonly key: string }[]> {
    const slices = new WorkSlices(this.context.clock, SLICES_PER_PART * this.context.options.sliceRecords);
    const deleted: { key: string }[] = [];
    for (const key of session.lacks) {
      if (this.merger.isDeletedThere(key, session)) deleted.push({ key });
      if (slices.isOver()) await slices.pause();
    }
    return this.sessions.get(session.peer) === session ? deleted : [];
  }

  /** False when the session ended meanwhile. */
  private async mergeAll<T extends { readonly key: string }>(
    session: Session,
    records: readonly T[],
    merge: (record: T) => MergeStep,
  ): Promise<boolean> {
    const { peer } = session;
    const { clock } = this.context;
    for (let rest = records; rest.length > 0;) {
      const busy: T[] = [];
      const acknowledged: Promise<void>[] = [];
      for (let next = 0; next < rest.length;) {
        const changed: ObjectRecord[] = [];
        const reports: MergeReport[] = [];
        const endMs = clock.monotonicMs() + SLICE_MS;
        // The work is done in slices, so that heartbeats and requests are served in between.
        for (let n = 0; n < MERGE_SLICE && next < rest.length && clock.monotonicMs() < endMs; n++) {
          const record = rest[next++] as T;
          // An object with a write on its way is merged once that write is in the table: the next round waits for it.
          if (this.term.isPending(record.key)) {
            busy.push(record);
            continue;
          }
          const merged = merge(record);
          changed.push(...merged.changed);
          reports.push(...merged.reports);
        }
        const done = this.term.merge(changed, [], reports);
        done.catch(afterTerm(this.context.log));
        acknowledged.push(done);
        await clock.sleep(0);
        if (acknowledged.length > SLICES_AHEAD) await acknowledged.shift();
        if (this.sessions.get(peer) !== session) return false;
      }
      await Promise.all(acknowledged);
      if (this.sessions.get(peer) !== session) return false;
      rest = busy;
    }
    return true;
  }

  private async install(peer: string, session: Session): Promise<void> {
    const { state, options, clock } = this.context;
    const keys = session.needsAll ? undefined : session.keys;
    const limits = { ...options, packs: session.unpacks };
    session.outbox = await SyncOutbox.collect(state, keys, session.changed ?? new Set(), limits, clock);
    if (this.sessions.get(peer) !== session) return;
    session.merging = false;
    session.heardMs = clock.monotonicMs();
    this.sendPiece(peer, session);
  }

  private reportMissing({ peer, dropped }: Session, omitted: number): void {
    const { log, metrics } = this.context;
    if (omitted > 0) log.warn('left out objects that may have been deleted: see `skein conflicts`', { peer, omitted });
    if (dropped === 0) return;
    metrics
      .counter('skein_forgotten_deletions_total', 'Objects not brought back by a merge: deleted while a peer was away')
      .inc({}, dropped);
    log.info('left out what was deleted while a peer was away', { peer, objects: dropped });
  }

  /**
   * Returns the peer's replies that remain valid here. Replies to majority-only writes remain valid when the peer's
   * writes do, acknowledged or not: a caller that retries then gets the request's outcome, instead of a refusal caused
   * by its own write.
   */
  private standingReplies(session: Session): readonly LoggedReply[] {
    const lines = this.merger.linesOf(session);
    if (lines < 0) this.context.state.replies.forgetMajority();
    return lines > 0 ? session.replies.filter(({ majority }) => !majority) : session.replies;
  }

  private sendPiece(peer: string, session: Session): void {
    const { id, outbox } = session;
    const piece = outbox?.next();
    if (!outbox || !piece) return;
    const { position, seen } = outbox;
    this.say(peer, session, { t: 'sync-install', session: id, ...piece, position, ...(piece.last && { seen }) });
  }

  private say(peer: string, { sequence }: Session, message: SyncMessage): void {
    this.context.send(peer, sequence.say(message));
  }
}
