/**
 * Events expire an hour after they last occurred (upstream's `--event-ttl`), so that their number stays bounded however
 * busy the cluster is. A sweep runs every minute over those that may be old enough, and deletes at most `batch`, oldest
 * first. While more are due, sweeps follow each other closely.
 */
import { isNotFound } from '../../../api/errors.js';
import { EVENTS } from '../../../api/resource.js';
import { keyOf, splitKey, type Stored } from '../../../api/object.js';
import type { Event } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';

export interface EventTtlOptions {
  /** How long an Event is kept after it last happened, in milliseconds; an hour by default. */
  readonly ttlMs?: number;
  /** The sweep interval in milliseconds; 60,000 by default. */
  readonly periodMs?: number;
  /** Events deleted in one sweep at most; 1,000 by default. */
  readonly batch?: number;
}

const KEY = 'events';
const BACKLOG_PAUSE_MS = 5_000;

/** When it last happened, in milliseconds since the epoch; 0 when it does not say. Pure. */
export function lastSeenMs({ lastTimestamp, eventTime, series, metadata }: Event): number {
  const times = [series?.lastObservedTime, lastTimestamp, eventTime, metadata.creationTimestamp];
  return Math.max(0, ...times.map((time) => (time ? Date.parse(time) || 0 : 0)));
}

const MINUTE_MS = 60_000;
const minuteOf = (timeMs: number) => Math.floor(timeMs / MINUTE_MS);

/**
 * Keys of Events by the minute in which they last happened: a large cluster has half a million, of which few are old.
 */
class Minutes {
  private readonly keys = new Map<number, Set<string>>();

  /** An Event that has recurred also stays under its earlier minutes, until {@link forget}. */
  note(key: string, seenMs: number): void {
    const minute = minuteOf(seenMs);
    this.keys.set(minute, (this.keys.get(minute) ?? new Set()).add(key));
  }

  /** What was noted in minutes that began before. */
  *before(timeMs: number): Iterable<readonly [minute: number, key: string]> {
    for (const [minute, keys] of this.keys) {
      if (minute * MINUTE_MS < timeMs) for (const key of keys) yield [minute, key];
    }
  }

  forget(minute: number, key: string): void {
    const keys = this.keys.get(minute);
    keys?.delete(key);
    if (keys?.size === 0) this.keys.delete(minute);
  }
}

export function eventTtlController(deps: SharedDeps, options: EventTtlOptions = {}): Controller {
  const { client, clock } = deps;
  const events = deps.informers.of(EVENTS);
  const controller = new Controller(deps, { name: 'eventttl', waitFor: [events], reconcile: sweep });
  controller.queue.add(KEY);
  const minutes = new Minutes();
  events.addHandler({
    onUpsert: (event) => minutes.note(keyOf(event), lastSeenMs(event)),
    onDelete: (event) => minutes.forget(minuteOf(lastSeenMs(event)), keyOf(event)),
  });

  async function sweep(): Promise<ReconcileResult> {
    const horizon = clock.nowMs() - (options.ttlMs ?? 3_600_000);
    const old: { readonly event: Stored<Event>; readonly seenMs: number }[] = [];
    for (const [minute, key] of minutes.before(horizon)) {
      const { namespace, name } = splitKey(key);
      const event = events.get(namespace, name);
      const seenMs = event ? lastSeenMs(event) : 0;
      if (!event || minuteOf(seenMs) !== minute) minutes.forget(minute, key);
      else if (seenMs < horizon) old.push({ event, seenMs });
    }
    const expired = old.toSorted((a, b) => a.seenMs - b.seenMs).slice(0, options.batch ?? 1_000);
    for (const { event } of expired) {
      const { namespace, name } = event.metadata;
      try {
        await client.delete(EVENTS, namespace, name);
      } catch (error) {
        if (!isNotFound(error)) throw error;
      }
    }
    const periodMs = options.periodMs ?? 60_000;
    return { requeueAfterMs: expired.length < old.length ? Math.min(periodMs, BACKLOG_PAUSE_MS) : periodMs };
  }

  return controller;
}
