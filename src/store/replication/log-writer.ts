/**
 * The sequencer's end of the log: gives each change its revision and stamp, shows the newest state, groups what is
 * written into frames, and appends those here.
 *
 * Guarantees: revisions rise in the order of writing, and are above all that the log or anybody asked has seen. At most
 * `framesInFlight` frames are under way; what comes meanwhile shares the next one (group commit), which is the larger
 * the more write at once (`group-commit-delay.ts`). Single-threaded: no method yields in the middle.
 */
import type { KubeObject } from '../../api/object.js';
import { GroupCommitDelay } from '../group-commit-delay.js';
import { seal, type EntryChange, type Epoch, type Frame, type LoggedReply } from '../log-entry.js';
import type { ObjectKey, Revision } from '../object-store.js';
import { atRevision, encodeRecord, type ObjectRecord } from '../record.js';
import type { SeenWrites } from '../seen-writes.js';
import { Overlay, Transaction } from '../transaction.js';
import { Batch } from './batch.js';
import type { ReplicaContext } from './context.js';

export interface LogWriterEvents {
  /** A frame is in the log: the members lack it. */
  onFrame(): void;
  /** More of the log is on this peer's disk: see {@link LogWriter.persisted}. */
  onPersisted(): void;
}

export class LogWriter {
  private readonly overlay: Overlay;
  private batch = new Batch();
  private nextRevision: Revision;
  private onDisk: Revision;
  /** The frames that are not acknowledged, oldest first: where each ends, and how many requests it holds. */
  private framesOut: { readonly end: Revision; readonly requests: number }[] = [];
  private readonly delay: GroupCommitDelay;
  private isFlushDue = false;
  private over = false;

  constructor(
    private readonly context: ReplicaContext,
    private readonly epoch: Epoch,
    /** The highest revision that any of the queried peers has seen. */
    seen: Revision,
    private readonly events: LogWriterEvents,
  ) {
    const { state } = context;
    this.overlay = new Overlay(state.table);
    this.delay = new GroupCommitDelay(context.clock, () => this.flush());
    this.onDisk = state.head.revision;
    this.nextRevision = 1 + Math.max(state.head.revision, seen);
    this.showTail();
  }

  /** The revision up to which the log is on this peer's disk. */
  get persisted(): Revision {
    return this.onDisk;
  }

  /** The newest revision given to anything. */
  get newest(): Revision {
    return this.batch.entries.at(-1)?.revision ?? this.context.state.head.revision;
  }

  /** The revision that the next change gets. */
  get next(): Revision {
    return this.nextRevision;
  }

  /** From now on, only revisions above this one are assigned. */
  stayAbove(revision: Revision): void {
    this.nextRevision = Math.max(this.nextRevision, revision + 1);
  }

  /** The newest state of an object, acknowledged or not. */
  get(key: string): KubeObject | undefined {
    return this.overlay.get(key);
  }

  /** Whether a write of that object is on its way. */
  isPending(key: string): boolean {
    return this.overlay.has(key);
  }

  /** The answer that went, or will go, into the log with what that request wrote. */
  replyTo(id: string): LoggedReply | undefined {
    return this.context.state.replies.to(id) ?? this.batch.replies.get(id);
  }

  /**
   * Begins a transaction on the newest state. It is discarded unless it is passed to {@link write} before anything else
   * is written.
   */
  transaction(): Transaction {
    return new Transaction(this.overlay, this.nextRevision, this.context.clock.nowMs());
  }

  write({ writes }: Transaction): void {
    for (const { change, object } of writes) {
      const revision = this.enqueue(change, change.op === 'put' ? object : undefined);
      if (change.op === 'put' || change.op === 'delete') {
        this.overlay.set(change.key, change.op === 'put' ? object : undefined, revision);
      }
    }
  }

  /** Writes one object outside of any request. */
  put(key: ObjectKey, object: KubeObject): void {
    const transaction = this.transaction();
    transaction.put(key, object);
    this.write(transaction);
  }

  /** Puts an answer into the frame of what was just written. */
  writeReply(reply: LoggedReply): void {
    this.batch.replies.set(reply.id, reply);
  }

  /** A record as a merge made it. */
  writeRecord(record: ObjectRecord): void {
    const { key } = record;
    const merged = atRevision(record, this.nextRevision);
    const revision = this.enqueue({
      op: 'merge',
      key,
      record: encodeRecord(merged, this.context.state.level),
      final: true,
    });
    this.batch.merged.set(revision, merged);
    this.overlay.set(key, merged.value, revision);
  }

  /** An entry that changes no object: what is acknowledged with it is of this term, and all before it. */
  writeTermStart(): void {
    this.enqueue({ op: 'reign' });
  }

  /** An entry that changes no object, and says that the entries before it include these writes of another history. */
  writeSeen(seen: SeenWrites): void {
    this.enqueue({ op: 'reign', seen });
  }

  /** Whether a frame is about to be sent. */
  get isGathering(): boolean {
    return !this.over && !this.batch.isEmpty;
  }

  /**
   * Like {@link flushWhenBatchIsFull}, but after the currently running code ends, so that requests that arrived
   * together are sent together.
   */
  flushSoon(): void {
    if (this.isFlushDue) return;
    this.isFlushDue = true;
    void Promise.resolve().then(() => {
      this.isFlushDue = false;
      this.flushWhenBatchIsFull();
    });
  }

  /** Sends the batch once it is worth a frame: at once, or with what others write in a moment. */
  flushWhenBatchIsFull(): void {
    if (this.over || this.batch.isEmpty) return;
    const underWay = this.framesOut.reduce((sum, { requests }) => sum + requests, 0);
    if (this.delay.isBatchReady(this.batch.replies.size, underWay)) this.flush();
  }

  /** Sends the batch unless enough frames are in flight; in that case it is sent when one of them is acknowledged. */
  flush(): void {
    const { state, options } = this.context;
    if (this.over || this.batch.isEmpty || this.framesOut.length >= options.framesInFlight) return;
    const { entries, replies, objects, merged } = this.batch;
    this.batch = new Batch();
    this.delay.left();
    const frame: Frame = { epoch: this.epoch, previous: state.head, entries, replies: [...replies.values()] };
    const saved = state.append(frame, seal(frame, state.level), { objects, merged });
    const end = state.head.revision;
    this.framesOut.push({ end, requests: replies.size });
    saved.then(
      () => {
        this.onDisk = Math.max(this.onDisk, end);
        this.events.onPersisted();
      },
      () => undefined, // The replica stops through ReplicaState.onFailure.
    );
    this.events.onFrame();
  }

  /** What enough peers have on disk is part of the state below from now on. */
  commit(upTo: Revision): void {
    this.context.state.commitUpTo(upTo);
    this.overlay.settle(upTo);
    this.framesOut = this.framesOut.filter(({ end }) => end > upTo);
  }

  /** Stops sending. The log is kept. */
  stop(): void {
    this.over = true;
    this.delay.left();
  }

  private enqueue(change: EntryChange, object?: KubeObject): Revision {
    const revision = this.nextRevision++;
    this.batch.add({ revision, stamp: this.context.stamps.next(), ...change }, object);
    return revision;
  }

  /** Entries of earlier terms that are in the log but not acknowledged yet belong to the newest state. */
  private showTail(): void {
    const { state } = this.context;
    for (const { frame } of state.log.since(state.applied.revision)) {
      for (const entry of frame.entries) {
        const value = state.entries.previewOf(entry);
        if (value) this.overlay.set(value.key, value.object, entry.revision);
      }
    }
  }
}
