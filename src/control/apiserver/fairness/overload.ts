/**
 * Keeps a peer from starting more work than the CPUs can do. One thread runs requests, consensus and heartbeats, so
 * whatever has started delays heartbeats, and a peer that is taken for dead causes much more work than it had.
 *
 * Requests of all users, and the writes of this process, share one window. Like TCP's, it shrinks quickly on a sign of
 * congestion and grows otherwise. That sign is a late event loop, here or at the holder of a role. A slow disk, link or
 * webhook therefore limits nothing. Leases have their own window, and Events get what is left. Work that is refused has
 * not begun.
 */
import type { Cancel, Clock } from '../../../base/clock.js';
import { LAG_LIMIT_MS, type EventLoopLoad } from '../../../base/event-loop-load.js';
import type { Service } from '../../../base/lifecycle.js';
import type { Logger } from '../../../base/log.js';
import type { Counter, Gauge, Metrics } from '../../../base/metrics.js';
import { ApiError } from '../../../api/errors.js';
import { EVENTS, LEASES } from '../../../api/resource.js';
import type { AuthorizationAttributes } from '../../../security/authz/authorizer.js';
import { withWrite, type ObjectStore } from '../../../store/object-store.js';
import type { WriteRequest } from '../writes/write-request.js';
import type { Release } from './level.js';
import { SPARE, Window, type Work } from './window.js';

export interface OverloadDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly load: EventLoopLoad;
  /** The largest lag that the holder of a role has last reported. */
  readonly rolesLagMs: () => number;
}

/** The interval of heartbeats, which bring the samples. */
export const REVIEW_MS = 250;
export const SIZES = { least: 8, usual: 64, most: 16_384 } as const;
/** A request waits for as long as it would for the sequencer. The writes of this process wait for any time. */
export const PATIENCE_MS = 10_000;
/** The most that one user may have waiting for one resource in an overload. Seats limit all but administrators. */
export const MAX_WAITING = 500;
/** A worker has few connections, and its pods' statuses wait behind its Events. */
export const EVENT_PATIENCE_MS = 1_000;
/** No priority level can have this name. */
const OWN_LANE = 'in process';

/** The size of a window for the next interval. `wasFull`: work had to wait in the last one. */
function nextSize(size: number, lagMs: number, wasFull: boolean, load: EventLoopLoad): number {
  const { least, usual, most } = SIZES;
  if (lagMs > LAG_LIMIT_MS) return Math.max(least, Math.floor(size * (lagMs > 3 * LAG_LIMIT_MS ? 0.4 : 0.75)));
  if (wasFull) return Math.min(most, Math.ceil(size * (load.isOverloaded ? 1.05 : load.wasOverloaded ? 1.25 : 2)));
  // Room that is not used would let the next burst in all at once.
  if (size > usual) return Math.max(usual, Math.floor(size * 0.95));
  return load.wasOverloaded ? size : Math.min(usual, 2 * size);
}

type Subject = Pick<AuthorizationAttributes, 'verb' | 'group' | 'resource'>;

const RECORDING = ['create', 'update', 'patch'];
const recordsEvent = ({ verb, group, resource }: Subject) =>
  resource === EVENTS.resource && (group === '' || group === 'events.k8s.io') && RECORDING.includes(verb);
const keepsLease = ({ verb, group, resource }: Subject) =>
  resource === LEASES.resource && group === LEASES.group && (verb === 'get' || RECORDING.includes(verb));

export class OverloadControl implements Service {
  readonly name = 'overload-control';
  private readonly common: Window;
  private readonly leases: Window;
  private readonly full = new Set<Window>();
  private readonly waiting: Gauge;
  private readonly refused: Counter;
  private isRefusing = false;
  private cancel: Cancel | undefined;

  constructor(private readonly deps: OverloadDeps) {
    const { clock, metrics } = deps;
    this.common = new Window(clock, SIZES.usual);
    this.leases = new Window(clock, SIZES.usual);
    this.waiting = metrics.gauge('skein_overload_waiting_requests', 'Requests that wait for lack of CPU');
    this.refused = metrics.counter('skein_overload_refused_requests_total', 'Requests refused for lack of CPU');
  }

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(REVIEW_MS, () => this.review());
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    return Promise.resolve();
  }

  /** The turn of a client's request for a resource; undefined when it is refused. `level` is its priority level. */
  admit(
    asked: Subject & Pick<AuthorizationAttributes, 'user'>,
    level: string,
    width: number,
    body?: Buffer,
  ): Release | undefined | Promise<Release | undefined> {
    const window = keepsLease(asked) ? this.leases : this.common;
    const release = window.tryEnter(width);
    if (release) return release;
    // Alerts rest on warnings. Every encoding has their type as plain text.
    const isSpare = recordsEvent(asked) && body?.includes('Warning') !== true;
    const place = isSpare ? { lane: SPARE, patienceMs: EVENT_PATIENCE_MS } : { lane: level, patienceMs: PATIENCE_MS };
    const work = { ...place, flow: `${asked.user.name} ${asked.resource}`, width };
    const isFlood = this.deps.load.isOverloaded && window.waitingLike(work) >= MAX_WAITING;
    return isFlood ? this.refuse() : this.wait(window, work);
  }

  /** The store for the components of this process. Their Leases never wait. */
  paced(store: ObjectStore): ObjectStore {
    return withWrite(store, async (id, request) => {
      const write = request as WriteRequest;
      if (keepsLease(write)) return store.write(id, request);
      const release = this.common.tryEnter(1) ?? (await this.wait(this.common, ownWork(write)));
      if (!release) throw new ApiError(429, 'TooManyRequests', 'this peer is overloaded');
      try {
        return await store.write(id, request);
      } finally {
        release();
      }
    });
  }

  private async wait(window: Window, work: Work): Promise<Release | undefined> {
    this.full.add(window);
    return (await window.wait(work)) ?? this.refuse();
  }

  private refuse(): undefined {
    this.refused.inc();
    if (!this.isRefusing) this.deps.log.warn('short of CPU: Events are dropped, and requests wait or are refused');
    this.isRefusing = true;
    return undefined;
  }

  private review(): void {
    const { common, leases, full, deps } = this;
    const { load } = deps;
    const lagMs = Math.max(load.lagMs, deps.rolesLagMs());
    for (const window of [common, leases]) {
      const wasFull = full.delete(window) || window.waiting > 0;
      if (wasFull && lagMs > LAG_LIMIT_MS) load.noteOverload();
      const size = nextSize(window.size, lagMs, wasFull, load);
      window.size = window === leases ? Math.max(size, SIZES.usual) : size;
      window.review();
    }
    this.waiting.set(common.waiting + leases.waiting);
    if (!this.isRefusing || load.isOverloaded || common.waiting > 0) return;
    this.isRefusing = false;
    deps.log.info('no longer short of CPU');
  }
}

function ownWork(write: WriteRequest): Work {
  const { verb, resource, subresource, object } = write;
  const isSpare = recordsEvent(write) && (object as { type?: unknown } | undefined)?.type !== 'Warning';
  const place = isSpare ? { lane: SPARE, patienceMs: PATIENCE_MS } : { lane: OWN_LANE, patienceMs: Infinity };
  return { ...place, flow: `${verb} ${resource}/${subresource}`, width: 1 };
}
