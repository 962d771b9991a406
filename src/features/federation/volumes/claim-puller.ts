/**
 * Pulls copies of one claim's volume from the home to a node of this cluster, one at a time, and knows how old the
 * newest is.
 */
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { uuid, type Random } from '../../../base/random.js';
import { NodeCallError } from '../../../client/node-calls/calls.js';
import type { DataScope } from '../protection/data.js';
import { UNUSABLE_STREAM } from '../../../node/volumes/subvolumes/receiver.js';
import { differenceOf, SEND, TAKE, type Source } from './messages.js';
import type { ClaimName, CopyNodes, Difference } from './node-protocol.js';

export interface ClaimPullerDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly nodes: CopyNodes;
}

export interface Pull {
  readonly scope: DataScope;
  readonly source: Source;
  readonly node: string;
  readonly bytes: number;
  /** Makes the copy known; it does not count before that. */
  readonly record: () => Promise<unknown>;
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
    const { node, source, scope } = pull;
    if (this.running) return this.running.node === node ? undefined : this.running.abort.abort();
    const beganMs = clock.monotonicMs();
    if (beganMs < this.nextMs && source.final === this.finalAsked) return;
    this.finalAsked = source.final;
    const abort = new AbortController();
    const cancel = clock.interval(RETRY_MS, () => scope.link.accepted.includes(scope.namespace) || abort.abort());
    const done = this.pull(pull, abort.signal)
      .then(() => {
        this.failure = undefined;
        const isAwaited = source.final !== undefined && this.copy?.id !== source.final;
        this.nextMs = beganMs + (isAwaited ? 0 : source.syncMs - EARLY_MS);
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
        this.running = undefined;
      });
    this.running = { node, abort, done };
  }

  /** Resolves when no pull runs. */
  async stop(): Promise<void> {
    this.running?.abort.abort();
    await this.running?.done;
  }

  private async pull({ scope: { link, epoch }, source, node, bytes, record }: Pull, signal: AbortSignal) {
    const { clock, random, log } = this.deps;
    const store = this.deps.nodes(node, signal);
    const have = (await store.list(this.name)).map(({ id }) => id);
    // Straight from the machine that has the volume, unless that is a worker.
    const options = { peer: link.peers.includes(source.node) ? source.node : undefined, signal };
    const asked = { ...this.name, epoch, term: source.term, id: uuid(random), have };
    const askedMs = clock.monotonicMs();
    const answer = differenceOf(await link.request(TAKE, asked, { ...options, timeoutMs: TAKE_TIMEOUT_MS }));
    if (!answer || (answer.base !== undefined && !have.includes(answer.base)))
      throw new Error('the home named a snapshot that was not offered to it');
    const { id } = answer;
    const ageMs = () => clock.monotonicMs() - askedMs;
    const transfer = async (difference: Difference) => {
      const stream = await link.openStream(SEND, { ...this.name, epoch, ...difference }, options);
      await store.receive({ ...this.name, ...difference, bytes, ageMs: ageMs() }, stream.end());
    };
    if (!have.includes(id)) {
      await transfer(answer).catch((error: unknown) => {
        // A broken line is no reason to send everything.
        if (answer.base === undefined || signal.aborted || !isUnusableDifference(error)) throw error;
        log.info('incremental copy failed, fetching the whole volume', { ...this.name, error: errorText(error) });
        return transfer({ id });
      });
      this.confirmedMs = askedMs;
    } else if (have.length > 1 || askedMs - this.confirmedMs >= CONFIRM_MS) {
      await store.confirm({ ...this.name, id, ageMs: ageMs() });
      this.confirmedMs = askedMs;
    }
    signal.throwIfAborted();
    await record();
    this.copy = { id, node, epoch, askedMs, tookMs: ageMs() };
  }
}

const isUnusableDifference = (error: unknown) => error instanceof NodeCallError && error.code === UNUSABLE_STREAM;
