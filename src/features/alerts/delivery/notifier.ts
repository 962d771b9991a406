/**
 * Delivers to one receiver. Each group of the cluster has a lane of its own, and all namespaces share one. A lane has
 * one attempt in progress and its own back-off, so neither a slow receiver nor a busy namespace delays anything else.
 */
import type { Receiver } from '../../../api/alerts/receiver.js';
import { backoffMs } from '../../../base/backoff.js';
import type { Clock } from '../../../base/clock.js';
import { withTimeout } from '../../../base/timeout.js';
import type { Logger } from '../../../base/log.js';
import type { Batch } from '../ledger/due.js';
import { isClusterGroup, MINUTE_MS } from '../../../api/problems/problem.js';
import { DeliveryError, deliveryError } from './failure.js';
import type { Message } from './message.js';
import type { Transport } from './transport.js';

export const TIMEOUT_MS = 15_000;
const BACKOFF = { baseMs: 5_000, maxMs: 5 * MINUTE_MS };
/** A little under a minute, because the next check comes up to its interval later. */
const HEARTBEAT_MS = 55_000;

const MAX_FAILED_GROUPS = 200;

const NAMESPACES = 'namespaces';

/** The rate of the lanes that users can fill: a burst, and then one message at an interval. */
type Rates = Readonly<Record<string, { readonly burst: number; readonly refillMs: number }>>;
const RATES: Rates = { [NAMESPACES]: { burst: 10, refillMs: MINUTE_MS } };
/** ntfy's free service takes 250 messages a day. These rates leave 76 of them for machines and backups. */
const NTFY_RATES: Rates = {
  [NAMESPACES]: { burst: 20, refillMs: 15 * MINUTE_MS },
  events: { burst: 10, refillMs: 30 * MINUTE_MS },
};

const HEARTBEAT: Batch = { group: 'cluster', firing: [], resolved: [], hasNews: false };

interface Wire {
  readonly clock: Clock;
  readonly transport: Transport;
}

/** Returns why the attempt failed, or undefined. */
export function attempt(
  { clock, transport }: Wire,
  receiver: Receiver,
  message: Message,
  stop?: AbortSignal,
): Promise<DeliveryError | undefined> {
  return withTimeout(clock, TIMEOUT_MS, async (late) => {
    const ended = new AbortController();
    const end = () => ended.abort();
    for (const signal of [late, stop]) signal?.addEventListener('abort', end);
    try {
      await transport(receiver, message, ended.signal);
      return undefined;
    } catch (error) {
      return late.aborted ? new DeliveryError(`it did not answer in ${TIMEOUT_MS / 1000} s`) : deliveryError(error);
    } finally {
      stop?.removeEventListener('abort', end);
    }
  });
}

export interface Outbox {
  due(): readonly Batch[];
  messageOf(batch: Batch): Message;
  onDelivered(batch: Batch): void;
  onAttempted(): void;
}

interface Lane {
  isBusy: boolean;
  /** On the monotonic clock. */
  nextMs: number;
  failures: number;
  failure?: DeliveryError | undefined;
  /** The groups whose last attempt failed, the latest last. They go after the others. */
  failed: readonly string[];
}

export class Notifier {
  private readonly lanes = new Map<string, Lane>();
  private readonly stopped = new AbortController();
  /** The time at which the whole burst of each lane is available again. */
  private readonly refilledMs = new Map<string, number>();

  constructor(
    private readonly deps: Wire & { readonly log: Logger },
    private readonly receiver: Receiver,
    private readonly outbox: Outbox,
  ) {}

  /** Why a message that is still due could not be delivered. */
  get failure(): string | undefined {
    return [...this.lanes.values()].find(({ failure }) => failure)?.failure?.message;
  }

  /** Begins the attempts that are due, and does not wait for them. */
  dispatch(): void {
    const nowMs = this.deps.clock.monotonicMs();
    const isHeartbeat = this.receiver.type === 'heartbeat';
    const due = Map.groupBy(isHeartbeat ? [HEARTBEAT] : this.outbox.due(), ({ group }) =>
      isClusterGroup(group) ? group : NAMESPACES,
    );
    for (const [name, { isBusy, failure }] of this.lanes)
      if (!isBusy && !due.has(name) && !failure?.more.isPartial) this.lanes.delete(name);
    for (const [name, batches] of due) {
      const lane = this.lanes.get(name) ?? { isBusy: false, nextMs: nowMs, failures: 0, failed: [] };
      this.lanes.set(name, lane);
      const [batch] = batches.toSorted((a, b) => lane.failed.indexOf(a.group) - lane.failed.indexOf(b.group));
      if (!batch || lane.isBusy) continue;
      // The back-off does not hold for a group that has not failed, because the receiver may refuse just one message.
      const isUntried = name === NAMESPACES && !lane.failed.includes(batch.group) && !lane.failure?.more.retryAfterMs;
      if ((nowMs < lane.nextMs && !isUntried) || !this.takeToken(name, nowMs)) continue;
      void this.deliver(lane, batch, this.outbox.messageOf(batch));
    }
  }

  stop(): void {
    this.stopped.abort();
  }

  private takeToken(lane: string, nowMs: number): boolean {
    const rate = (this.receiver.type === 'ntfy' ? NTFY_RATES : RATES)[lane];
    if (!rate) return true;
    const refilledMs = Math.max(this.refilledMs.get(lane) ?? nowMs, nowMs);
    if (refilledMs - nowMs > (rate.burst - 1) * rate.refillMs) return false;
    this.refilledMs.set(lane, refilledMs + rate.refillMs);
    return true;
  }

  private async deliver(lane: Lane, batch: Batch, message: Message): Promise<void> {
    const { clock, log } = this.deps;
    const { name, type } = this.receiver;
    const beganMs = clock.monotonicMs();
    lane.isBusy = true;
    const failure = await attempt(this.deps, this.receiver, message, this.stopped.signal);
    if (this.stopped.signal.aborted) return;
    if (failure && failure.message !== lane.failure?.message)
      log.warn('an alert receiver fails', { receiver: name, why: failure.message });
    const isDelivered = !failure || failure.more.isPartial === true;
    lane.isBusy = false;
    lane.failure = failure;
    lane.failures = isDelivered ? 0 : lane.failures + 1;
    const others = lane.failed.filter((group) => group !== batch.group);
    lane.failed = isDelivered ? others : [...others, batch.group].slice(-MAX_FAILED_GROUPS);
    if (type === 'heartbeat') lane.nextMs = beganMs + (isDelivered ? HEARTBEAT_MS : HEARTBEAT_MS / 2);
    else if (isDelivered) {
      log.info('sent alerts', { receiver: name, group: batch.group, alerts: message.items.length });
      this.outbox.onDelivered(batch);
    } else {
      const askedMs = Math.min(failure.more.retryAfterMs ?? 0, BACKOFF.maxMs);
      lane.nextMs = clock.monotonicMs() + Math.max(backoffMs(lane.failures, BACKOFF), askedMs);
    }
    this.outbox.onAttempted();
  }
}
