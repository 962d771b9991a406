/**
 * The requests of a term: each is executed once on the newest state, whatever copies of it come, and answered when what
 * the answer rests on is certain.
 *
 * An answer that left no trace in the log (a refusal, a write that changed nothing) is remembered here, as long as the
 * term lasts and up to a limit. Once its sender has given up, only the request's id is kept, so that a late copy is
 * still not executed. Single-threaded: a request runs without yielding.
 */
import { meterMemory, shareOf } from '../../base/memory-budget.js';
import { parseJson } from '../../base/json.js';
import { forgetOldest, lowMark } from '../../base/oldest-first.js';
import { errorText } from '../../base/log.js';
import { ApiError, internalError } from '../../api/errors.js';
import type { LoggedReply } from '../log-entry.js';
import type { Revision, WriteReply } from '../object-store.js';
import { weightOf } from '../weight.js';
import { loggedReply } from './batch.js';
import type { ReplicaContext } from './context.js';
import type { LogWriter } from './log-writer.js';
import { TOO_LATE } from './logged-replies.js';

/** An answer, with the revision it rests on. `bodyOf`: the body is what that revision wrote. */
export interface Answer {
  readonly reply: WriteReply;
  readonly bodyOf: Revision | null;
  readonly revision: Revision;
}

/**
 * Determines when a response may be sent. All methods reject with `TermEnded` when the next sequencer has to be asked.
 */
export interface Certainty {
  /** Resolves once everything up to there is acknowledged. */
  acknowledged(revision: Revision): Promise<void>;
  /** Resolves once it is known that no other sequencer had replaced this one at the time of the call. */
  confirmed(): Promise<void>;
  /** Whether a majority of the registered peers has everything up to there: false when that majority is lost. */
  byMajority(revision: Revision): Promise<boolean>;
}

/** Answers kept of requests that changed nothing. More than come within the time in which a request is sent again. */
const UNLOGGED_ANSWERS = 10_000;
/** Such an answer is kept for this many times as long as its sender waits. */
const ANSWER_LIFETIMES = 6;

const MAJORITY_LOST =
  'the majority of the registered peers was lost before they had this write: its outcome is unknown';

/** The meter outlives the term, so it must not hold the answers. */
const meter = (used: { readonly bytes: number }) => meterMemory('unlogged_replies', () => used.bytes);

export class Executions {
  private readonly unlogged = new Map<
    string,
    { readonly answer: Promise<Answer>; readonly atMs: number; readonly bytes: number }
  >();
  private readonly used = { bytes: 0 };
  private readonly expired = new Set<string>();

  constructor(
    private readonly context: ReplicaContext,
    private readonly writer: LogWriter,
    private readonly certainty: Certainty,
  ) {
    meter(this.used);
  }

  /** Executes a request, once, and resolves when its answer may be given. Rejects with `TermEnded`. */
  submit(id: string, request: unknown): Promise<Answer> {
    const logged = this.writer.replyTo(id);
    if (logged) return this.onceCertain(answerOf(logged), logged.majority);
    if (this.expired.has(id)) return this.onceCertain(timedOut(TOO_LATE, this.writer.newest), undefined);
    return this.unlogged.get(id)?.answer ?? this.executed(id, request);
  }

  /** Frees the answers, often whole objects, for which nobody waits any more, and the oldest past the limits. */
  expire(): void {
    const { clock, options } = this.context;
    const horizonMs = clock.monotonicMs() - ANSWER_LIFETIMES * options.requestMs;
    const [keptBytes, kept] = [lowMark(shareOf('unlogged_replies')), lowMark(UNLOGGED_ANSWERS)];
    for (const [id, { atMs, bytes }] of this.unlogged) {
      if (atMs > horizonMs && this.used.bytes <= keptBytes && this.unlogged.size <= kept) break;
      this.used.bytes -= bytes;
      this.unlogged.delete(id);
      this.expired.add(id);
    }
    forgetOldest(this.expired, UNLOGGED_ANSWERS);
  }

  private executed(id: string, request: unknown): Promise<Answer> {
    const { reply, logged, revision } = this.execute(id, request);
    this.writer.flushSoon();
    const answer = this.onceCertain({ reply, bodyOf: logged?.bodyOf ?? null, revision }, reply.majority);
    if (logged) return answer;
    // An answer that writes nothing is a read.
    const read = answer.then((certain) => this.certainty.confirmed().then(() => certain));
    this.remember(id, read, weightOf(reply.body));
    return read;
  }

  private execute(id: string, request: unknown): { reply: WriteReply; logged?: LoggedReply; revision: Revision } {
    const { context, writer } = this;
    const transaction = writer.transaction();
    let reply: WriteReply;
    try {
      reply = context.executor(transaction, request);
    } catch (error) {
      context.log.error('a write request failed unexpectedly', { error: errorText(error) });
      const failure = internalError(error);
      return { reply: { code: failure.code, body: failure.toStatus(), warnings: [] }, revision: writer.newest };
    }
    if (reply.code >= 400) return { reply, revision: writer.newest };
    writer.write(transaction);
    const revision = writer.newest;
    if (transaction.writes.length === 0) return { reply, revision };
    const logged = loggedReply(id, reply, transaction.writes, revision);
    writer.writeReply(logged);
    return { reply, logged, revision };
  }

  /**
   * A copy of a request that changed nothing may come when it would change something: it gets the first one's answer.
   */
  private remember(id: string, answer: Promise<Answer>, bytes: number): void {
    this.unlogged.set(id, { answer, atMs: this.context.clock.monotonicMs(), bytes });
    this.used.bytes += bytes;
    if (this.used.bytes > shareOf('unlogged_replies') || this.unlogged.size > UNLOGGED_ANSWERS) this.expire();
  }

  /** The answer, or that it is not certain because the majority was lost before enough peers had the write. */
  private async onceCertain(answer: Answer, needsMajority: true | undefined): Promise<Answer> {
    const { revision } = answer;
    await this.certainty.acknowledged(revision);
    if (!needsMajority || (await this.certainty.byMajority(revision))) return answer;
    return timedOut(MAJORITY_LOST, revision);
  }
}

function timedOut(message: string, revision: Revision): Answer {
  const failure = new ApiError(504, 'Timeout', message, { retryAfterSeconds: 1 });
  return { reply: { code: 504, body: failure.toStatus(), warnings: [] }, bodyOf: null, revision };
}

function answerOf(logged: LoggedReply): Answer {
  const bodyOf = logged.bodyOf ?? null;
  const body = logged.body === undefined ? undefined : parseJson(logged.body);
  const { code, warnings, annotations, majority, revision } = logged;
  const more = { ...(annotations ? { annotations } : {}), ...(majority ? { majority } : {}) };
  return { reply: { code, warnings, ...more, body }, bodyOf, revision };
}
