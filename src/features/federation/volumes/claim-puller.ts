/**
 * Pulls copies of one claim's volume from the home to a node of this cluster, one at a time, and knows how old the
 * newest is. The puller of a group's first claim pulls for all, and their copies begin to count together.
 */
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { uuid, type Random } from '../../../base/random.js';
import { isRecord } from '../../../base/is-record.js';
import { NodeCallError } from '../../../client/node-calls/calls.js';
import type { DataScope } from '../protection/data.js';
import { UNUSABLE_STREAM } from '../../../volumes/subvolumes/receiver.js';
import { differenceOf, SEND, TAKE, type Source } from './messages.js';
import type { ClaimName, CopyNodes, Difference } from './node-protocol.js';

export interface ClaimPullerDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly nodes: CopyNodes;
}

export interface Member {
  readonly puller: ClaimPuller;
  readonly source: Source;
  readonly bytes: number;
}

export interface Pull {
  readonly scope: DataScope;
  /** The puller's own claim comes first. */
  readonly members: readonly [Member, ...Member[]];
  readonly node: string;
  /** Makes the copies known; they do not count before that. */
  readonly record: () => Promise<unknown>;
}

interface Wanted extends Member {
  /** The snapshots that the node has, newest first. */
  readonly have: readonly string[];
}

interface Copy {
  readonly id: string;
  readonly node: string;
  readonly epoch: number;
  /** Monotonic. The copy has all that was written before. */
  readonly askedMs: number;
  /** The time from the request until the copy was on disk. */
  readonly tookMs: number;
}

interface Failure {
  readonly text: string;
  readonly node: string;
  /** The refusal came from that node, not from the home or the connection. */
  readonly isOwn: boolean;
  /** Monotonic. Pulls have failed in this way since. */
  readonly sinceMs: number;
}

const RETRY_MS = 1_000;
/** A snapshot flushes all that was written to the volume. */
const TAKE_TIMEOUT_MS = 90_000;
/** A pull that is due within this time starts now, because pulls start only when the caller polls. */
const EARLY_MS = 2_500;
/**
 * How often the node is notified that an unchanged copy is still current. Only a later holder of the role reads that.
 */
const CONFIRM_MS = 60_000;

export class ClaimPuller {
  copy: Copy | undefined;
  /** The failure of the last pull. */
  failure: Failure | undefined;
  private running: { readonly node: string; readonly abort: AbortController; readonly done: Promise<void> } | undefined;
  private nextMs = -Infinity;
  private confirmedMs = -Infinity;
  private finalAsked: string | undefined;

  constructor(
    private readonly deps: ClaimPullerDeps,
    private readonly name: ClaimName,
  ) {}

  get isPulling(): boolean {
    return this.running !== undefined;
  }

  /** Begins a pull if one is due. One to another node is aborted first, and any when the link's grant is withdrawn. */
  pullIfDue(pull: Pull): void {
    const { clock, log } = this.deps;
    const { node, members, scope } = pull;
    const [{ source }] = members;
    const pullers = members.map(({ puller }) => puller);
    for (const { running } of pullers) if (running && running.node !== node) running.abort.abort();
    if (pullers.some(({ running }) => running)) return;
    const beganMs = clock.monotonicMs();
    if (beganMs < this.nextMs && source.final === this.finalAsked) return;
    this.finalAsked = source.final;
    const abort = new AbortController();
    const cancel = clock.interval(RETRY_MS, () => scope.link.accepted.includes(scope.namespace) || abort.abort());
    const done = this.pull(pull, abort.signal)
      .then(() => {
        this.failure = undefined;
        const isAwaited = source.final !== undefined && this.copy?.id !== source.final;
        const syncMs = Math.min(...members.map((one) => one.source.syncMs));
        this.nextMs = beganMs + (isAwaited ? 0 : syncMs - EARLY_MS);
      })
      .catch((error: unknown) => {
        const text = errorText(error).slice(0, 500);
        if (text !== this.failure?.text && !abort.signal.aborted)
          log.warn('failed to copy a volume from its home', { ...this.name, error: text });
        const isOwn = error instanceof NodeCallError;
        const same = this.failure?.node === node && this.failure.isOwn === isOwn ? this.failure : undefined;
        this.failure = { text, node, isOwn, sinceMs: same?.sinceMs ?? beganMs };
        // A large transfer that fails at its end is not repeated back to back.
        const nowMs = clock.monotonicMs();
        this.nextMs = nowMs + Math.max(RETRY_MS, Math.min(nowMs - this.failure.sinceMs, 60_000) / 4);
      })
      .finally(() => {
        cancel();
        for (const one of pullers) [one.running, one.failure] = [undefined, this.failure];
      });
    for (const one of pullers) one.running = { node, abort, done };
  }

  /** Resolves when no pull runs. */
  async stop(): Promise<void> {
    this.running?.abort.abort();
    await this.running?.done;
  }

  private async pull(pull: Pull, signal: AbortSignal): Promise<void> {
    const { clock, log } = this.deps;
    const { scope, node, members, record } = pull;
    const { link, epoch } = scope;
    const store = this.deps.nodes(node, signal);
    const wanted = [];
    for (const one of members) wanted.push({ ...one, have: (await store.list(one.puller.name)).map(({ id }) => id) });
    const askedMs = clock.monotonicMs();
    const parts = await this.take(scope, wanted, signal);
    const ageMs = () => clock.monotonicMs() - askedMs;
    const isStaged = parts.length > 1;
    const missing = parts.filter(({ have, answer }) => !have.includes(answer.id));
    for (const { puller, source, bytes, answer } of missing) {
      const { name } = puller;
      const transfer = async (difference: Difference) => {
        const stream = await link.openStream(SEND, { ...name, epoch, ...difference }, routeTo(source, scope, signal));
        await store.receive({ ...name, ...difference, bytes, ageMs: ageMs(), isStaged }, stream.end());
      };
      await transfer(answer).catch((error: unknown) => {
        // A broken line is no reason to send everything.
        if (answer.base === undefined || signal.aborted || !isUnusableDifference(error)) throw error;
        log.info('incremental copy failed, fetching the whole volume', { ...name, error: errorText(error) });
        return transfer({ id: answer.id });
      });
    }
    const isOverdue = parts.some(({ have }) => have.length > 1) || askedMs - this.confirmedMs >= CONFIRM_MS;
    const [own, ...others] = parts.map(({ puller, answer }) => ({ claim: puller.name.claim, id: answer.id }));
    if (own && (missing.length > 0 ? isStaged : isOverdue))
      await store.confirm({ ...this.name, ...own, ageMs: ageMs(), others });
    if (missing.length > 0 || isOverdue) this.confirmedMs = askedMs;
    signal.throwIfAborted();
    await record();
    for (const { puller, answer } of parts) puller.copy = { id: answer.id, node, epoch, askedMs, tookMs: ageMs() };
  }

  /** Asks again for the claims that the home has not taken with the first. */
  private async take(
    scope: DataScope,
    wanted: readonly Wanted[],
    signal: AbortSignal,
  ): Promise<(Wanted & { answer: Difference })[]> {
    if (!wanted[0]) return [];
    const [first, ...others] = wanted.map(({ puller, source, have }) => ({ ...puller.name, term: source.term, have }));
    const asked = { ...first, epoch: scope.epoch, id: uuid(this.deps.random), others };
    const options = { ...routeTo(wanted[0].source, scope, signal), timeoutMs: TAKE_TIMEOUT_MS };
    const reply = await scope.link.request(TAKE, asked, options);
    const replies: unknown[] = [reply].concat((isRecord(reply) && reply['others']) || []);
    const taken = wanted.slice(0, replies.length).map((one, at) => {
      const answer = differenceOf(replies[at]);
      if (!answer || (answer.base !== undefined && !one.have.includes(answer.base)))
        throw new Error('the home named a snapshot that was not offered to it');
      return { ...one, answer };
    });
    return [...taken, ...(await this.take(scope, wanted.slice(taken.length), signal))];
  }
}

/** Straight from the machine that has the volume, unless that is a worker. */
const routeTo = ({ node }: Source, { link }: DataScope, signal: AbortSignal) => ({
  peer: link.peers.includes(node) ? node : undefined,
  signal,
});

const isUnusableDifference = (error: unknown) => error instanceof NodeCallError && error.code === UNUSABLE_STREAM;
