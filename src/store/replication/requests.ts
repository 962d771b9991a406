/**
 * Requests that this peer brings to the sequencer, wherever it is: writes and the question for the newest revision.
 * They outlive takeovers: a request goes to each new sequencer with the same id until it is answered or its time is up.
 *
 * Guarantees: an answer is given once what it tells of shows at this peer and is on its disk, so whoever stays here
 * reads its own writes, whatever becomes of the sequencer; only the sequencer on whose line this peer is is asked and
 * heard. An urgent request is answered without that if this peer's disk is slow. What is refused as unavailable has no
 * effect anywhere. Every wait ends by itself.
 */
import { afterTerm } from './waiters.js';
import type { Cancel } from '../../base/clock.js';
import { StoreUnavailable, type Revision, type WriteReply } from '../object-store.js';
import { sameEpoch, type Epoch } from '../log-entry.js';
import type { ReplicaContext } from './context.js';
import type { ReplicaState } from './replica-state.js';
import type { Answer } from './executions.js';
import type { Message } from './messages.js';
import type { LeaderTerm } from './leader-term.js';

interface Pending {
  readonly id: string;
  readonly request: unknown;
  /** The term whose answer is waited for. */
  sentTo: Epoch | undefined;
  sentMs: number;
  /** The last term that may have it. */
  tried: Epoch | undefined;
  /** An earlier term may have executed the request, or still will, whatever the current term responds. */
  doubtful: boolean;
  /** The log brought the write here, but not as an event: the body has to be sent. */
  full: boolean;
  readonly resolve: (reply: WriteReply) => void;
  readonly reject: (error: unknown) => void;
  readonly cancelDeadline: Cancel;
}

interface Read {
  readonly n: number;
  sentTo: Epoch | undefined;
  sentMs: number;
  readonly waiting: Set<{ resolve: (revision: Revision) => void; reject: (error: unknown) => void; cancel: Cancel }>;
}

/**
 * The placeholder for a body that is no longer known: the response to a retry for an object that was deleted long
 * before.
 */
const FORGOTTEN_BODY = Object.freeze({
  kind: 'Status',
  apiVersion: 'v1',
  metadata: Object.freeze({}),
  status: 'Success',
});

/** How long an urgent request's answer waits for this peer's disk, in milliseconds. */
const URGENT_MS = 250;

/** The body of an answer, from history or log when it only refers to it. */
export const bodyOf = ({ reply, bodyOf: revision }: Answer, state: ReplicaState): unknown =>
  reply.body ?? (revision === null ? null : (state.shownBy(revision) ?? FORGOTTEN_BODY));

export interface SequencerLocator {
  /** Set while this peer is the sequencer. */
  readonly term: LeaderTerm | undefined;
  /** The term on whose line this peer is. */
  readonly answering: Epoch | undefined;
  readonly hold: { readonly heldMs: number };
}

export class Requests {
  private readonly pending = new Map<string, Pending>();
  /** The read request in flight, and the next one, which later callers share. */
  private asked: Read | undefined;
  private next: Read | undefined;
  private readSequence = 0;
  private cancelPatience: Cancel | undefined;
  /** The error text for requests, set once they no longer wait for an absent sequencer. */
  private hopeless: string | undefined;

  constructor(
    private readonly context: ReplicaContext,
    private readonly locate: SequencerLocator,
  ) {}

  /**
   * Resolves with the response once it is certain and visible here. Rejects with {@link StoreUnavailable}: unless that
   * says that the request was refused, the outcome is unknown.
   */
  write(id: string, request: unknown): Promise<WriteReply> {
    const { options } = this.context;
    if (this.pending.size >= options.pendingRequests) {
      return Promise.reject(new StoreUnavailable('too many writes are waiting', true));
    }
    return new Promise((resolve, reject) => {
      const entry: Pending = {
        id,
        request,
        sentTo: undefined,
        sentMs: 0,
        tried: undefined,
        doubtful: false,
        full: false,
        resolve,
        reject,
        cancelDeadline: this.deadline(() => this.giveUp(entry, 'no sequencer answered in time')),
      };
      this.pending.set(id, entry);
      this.dispatch(entry);
    });
  }

  /** The sequencer's newest acknowledged revision. Callers that come while a question is out share the next one. */
  readRevision(): Promise<Revision> {
    return new Promise((resolve, reject) => {
      const fresh = !this.next;
      this.next ??= { n: ++this.readSequence, sentTo: undefined, sentMs: 0, waiting: new Set() };
      const read = this.next;
      const cancel = this.deadline(() => {
        read.waiting.delete(waiter);
        if (read.waiting.size === 0) this.dropRead(read);
        reject(new StoreUnavailable('no sequencer answered in time', true));
      });
      const waiter = { resolve, reject, cancel };
      read.waiting.add(waiter);
      if (fresh && !this.asked) this.ask();
    });
  }

  /** Calls back when a request's time is up. One that met a hold gets that much longer, so that it outlasts it. */
  deadline(expire: () => void, startMs = this.context.clock.monotonicMs()): Cancel {
    const { clock, options } = this.context;
    const after = (ms: number, run: () => void) =>
      clock.timer(Math.max(0, Math.round(startMs + ms - clock.monotonicMs())), run);
    let cancel = after(options.requestMs, () => {
      if (this.locate.hold.heldMs < startMs) expire();
      else cancel = after(options.requestMs + options.holdMs, expire);
    });
    return () => cancel();
  }

  /** Nobody waits for an answer. */
  get isIdle(): boolean {
    return this.pending.size === 0 && !this.asked && !this.next;
  }

  /** The sequencer may have changed, or time has passed: ask again whatever is unanswered. */
  retry(): void {
    for (const entry of this.pending.values()) if (this.isDue(entry)) this.dispatch(entry);
    if (this.asked) {
      if (this.isDue(this.asked)) this.sendRead(this.asked);
    } else if (this.next) this.ask();
  }

  onReply(from: string, { id, reply, bodyOf, revision }: Message & { t: 'reply' }): void {
    const entry = this.pending.get(id);
    const epoch = this.locate.answering;
    // Ignore a response from a sequencer that this peer has left: its write may never become visible here.
    if (!entry || epoch?.leader !== from) return;
    if (!reply) {
      // The sequencer stepped down: the retry after the next change of view finds the new one.
      entry.sentTo = undefined;
      return;
    }
    this.answer(entry, { reply, bodyOf, revision }, epoch);
  }

  onReadAt(from: string, n: number, revision: Revision | null): void {
    const read = this.asked;
    if (!read || read.n !== n || this.locate.answering?.leader !== from) return;
    if (revision === null) {
      read.sentTo = undefined;
      return;
    }
    this.asked = undefined;
    for (const { resolve, cancel } of read.waiting) {
      cancel();
      resolve(revision);
    }
    if (this.next) this.ask();
  }

  /**
   * Called when this peer is about to stop. Its components stop in turn, each when its requests have ended; after the
   * time that a takeover needs, none of them waits for a sequencer any more. An available sequencer is still used as
   * usual.
   */
  windDown(): void {
    if (this.hopeless !== undefined) return;
    this.cancelPatience ??= this.context.clock.timer(this.context.options.windDownMs, () => {
      this.hopeless = 'this peer is stopping, and no sequencer is reachable';
      this.retry();
    });
  }

  /** Rejects all pending requests. Later requests do not wait for a sequencer, as after a disk failure. */
  stop(): void {
    const why = 'the replica is stopping';
    this.hopeless = why;
    this.cancelPatience?.();
    for (const entry of this.pending.values()) this.giveUp(entry, why);
    this.refuseReads(why);
  }

  private refuseReads(why: string): void {
    for (const read of [this.asked, this.next]) {
      for (const { reject, cancel } of read?.waiting ?? []) {
        cancel();
        reject(new StoreUnavailable(why, true));
      }
    }
    this.asked = undefined;
    this.next = undefined;
  }

  private isDue({ sentTo, sentMs }: Pending | Read): boolean {
    const { answering } = this.locate;
    if (!sentTo || !answering || !sameEpoch(sentTo, answering)) return true;
    const waitMs = this.context.options.resendMs + (this.context.busyMs?.(answering.leader) ?? 0);
    return this.context.clock.monotonicMs() - sentMs >= waitMs;
  }

  private dispatch(entry: Pending): void {
    const { answering: epoch, term } = this.locate;
    entry.sentMs = this.context.clock.monotonicMs();
    entry.sentTo = undefined;
    if (!epoch) {
      if (this.hopeless !== undefined) this.giveUp(entry, this.hopeless);
      return;
    }
    if (!term) {
      const { id, request, full } = entry;
      if (this.context.send(epoch.leader, { t: 'write', id, request, full })) sent(entry, epoch);
      return;
    }
    sent(entry, epoch);
    term.submit(entry.id, entry.request).then(
      (answer) => this.answer(entry, answer, epoch),
      afterTerm(this.context.log, () => (entry.sentTo = undefined)),
    );
  }

  /** Delivers the response once its write is held here, which is nearly always the case by now. */
  private answer(entry: Pending, answer: Answer, epoch: Epoch): void {
    if (this.context.state.holds(answer.revision)) this.finish(entry, answer);
    else void this.answerLater(entry, answer, epoch);
  }

  private async answerLater(entry: Pending, answer: Answer, epoch: Epoch): Promise<void> {
    const { state, clock, options } = this.context;
    const abort = new AbortController();
    const cancel = clock.timer(options.resendMs, () => abort.abort());
    const isCurrent = () => this.locate.answering !== undefined && sameEpoch(this.locate.answering, epoch);
    const hurry = () => {
      if (isCurrent()) this.finish(entry, answer);
    };
    // A request that was sent again for its body has waited already.
    const cancelHurry = this.context.isUrgent?.(entry.request)
      ? clock.timer(entry.full ? 0 : URGENT_MS, hurry)
      : undefined;
    // error-exempt: the time is up, or the replica stops through ReplicaState.onFailure.
    const isHeld = await state.untilHeld(answer.revision, abort.signal).then(
      () => true,
      () => false,
    );
    cancel();
    cancelHurry?.();
    // In another history the revision is a different write, so that history's sequencer must answer.
    if (isHeld && isCurrent()) this.finish(entry, answer);
    else entry.sentTo = undefined;
  }

  /** A body that the log already brought here is taken from there: it is the same frozen object that watchers see. */
  private finish(entry: Pending, { reply, bodyOf }: Answer): void {
    if (this.pending.get(entry.id) !== entry) return;
    if (reply.code >= 500 && entry.doubtful) {
      this.giveUp(entry, 'an earlier sequencer may have done it, which the present one refuses');
      return;
    }
    const { state } = this.context;
    // The log must be the one in which the response was given: in another history the revision is a different write.
    const known = bodyOf !== null && state.replies.to(entry.id)?.bodyOf === bodyOf ? state.shownBy(bodyOf) : undefined;
    const body = known ?? reply.body;
    if (bodyOf !== null && (body === null || body === undefined) && !this.locate.term) {
      entry.full = true;
      this.dispatch(entry);
      return;
    }
    this.pending.delete(entry.id);
    entry.cancelDeadline();
    entry.resolve({ ...reply, body: body ?? FORGOTTEN_BODY });
  }

  private giveUp(entry: Pending, why: string): void {
    this.pending.delete(entry.id);
    entry.cancelDeadline();
    entry.reject(new StoreUnavailable(why, entry.tried === undefined));
  }

  private ask(): void {
    this.asked = this.next;
    this.next = undefined;
    if (this.asked) this.sendRead(this.asked);
  }

  private sendRead(read: Read): void {
    const { answering: epoch, term } = this.locate;
    read.sentMs = this.context.clock.monotonicMs();
    read.sentTo = undefined;
    if (!epoch) {
      if (this.hopeless !== undefined) this.refuseReads(this.hopeless);
      return;
    }
    if (!term) {
      if (this.context.send(epoch.leader, { t: 'read', n: read.n })) read.sentTo = epoch;
      return;
    }
    read.sentTo = epoch;
    term.readRevision().then(
      (revision) => this.onReadAt(epoch.leader, read.n, revision),
      afterTerm(this.context.log, () => (read.sentTo = undefined)),
    );
  }

  private dropRead(read: Read): void {
    if (this.asked === read) this.asked = undefined;
    if (this.next === read) this.next = undefined;
    if (!this.asked && this.next) this.ask();
  }
}

function sent(entry: Pending, epoch: Epoch): void {
  entry.doubtful ||= entry.tried !== undefined && !sameEpoch(entry.tried, epoch);
  entry.tried = epoch;
  entry.sentTo = epoch;
}
