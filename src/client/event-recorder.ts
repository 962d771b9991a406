/**
 * Records Events in the background: never blocks and never fails its caller. Those that wait are written together, so
 * that they share the way to all peers' disks.
 *
 * As client-go's correlator: a repeated event raises the count of the one written before; more than ten events of one
 * object and reason with different messages within ten minutes become one "(combined from similar events)"; an object
 * gets at most a burst of 25 events per component and one more every five minutes. Bounds: `queueLimit` events wait
 * (further ones are dropped and counted), `memoryLimit` series are remembered.
 */
import { hash } from 'node:crypto';
import { forgetOldest } from '../base/oldest-first.js';
import { rfc3339, type Clock } from '../base/clock.js';
import { errorText, type Logger } from '../base/log.js';
import type { Random } from '../base/random.js';
import { ApiError, isNotFound } from '../api/errors.js';
import type { KubeObject } from '../api/object.js';
import { EVENTS, NODES } from '../api/resource.js';
import type { Event } from '../api/types/core-v1.js';
import type { Client } from './client.js';
import { EventGathering } from './event-gathering.js';

export type EventType = 'Normal' | 'Warning';

export interface EventRecorderDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly random: Random;
}

export interface EventRecorderOptions {
  /** The reporting component, such as `kubelet`. */
  readonly component: string;
  /** The node it reports from, if it is tied to one. */
  readonly host?: string;
  /** Events waiting to be written; 1 000 by default. */
  readonly queueLimit?: number;
  /** For components that report on each pod: events are batched ({@link EventGathering}) unless a warning arrives. */
  readonly gathers?: boolean;
  /** Event series and objects remembered; 4 096 by default. */
  readonly memoryLimit?: number;
}

export interface EventRecorder {
  /** `fieldPath` names the part concerned: `spec.containers{web}`. */
  event(object: KubeObject, type: EventType, reason: string, message: string, fieldPath?: string): void;
  /** Resolves when everything recorded so far is written or given up. */
  flush(): Promise<void>;
}

/** client-go's numbers. */
const SPAM_BURST = 25;
const SPAM_REFILL_MS = 300_000;
const SIMILAR_LIMIT = 10;
const SIMILAR_WINDOW_MS = 600_000;
const WRITE_ATTEMPTS = 3;
/** Events written at the same time at most. */
const MAX_TOGETHER = 100;

interface Pending {
  readonly object: KubeObject;
  readonly type: EventType;
  readonly reason: string;
  readonly message: string;
  readonly fieldPath: string | undefined;
  readonly atMs: number;
}

/** Batched events that are reported as one Event. */
interface Folded {
  readonly key: string;
  readonly first: Pending;
  readonly last: Pending;
  readonly message: string;
  readonly count: number;
}

export function createEventRecorder(deps: EventRecorderDeps, options: EventRecorderOptions): EventRecorder {
  return new BackgroundRecorder(deps, options);
}

class BackgroundRecorder implements EventRecorder {
  private readonly queue: Pending[] = [];
  private readonly written = new Map<string, { readonly name: string; readonly namespace: string; count: number }>();
  private readonly buckets = new Map<string, { tokens: number; atMs: number }>();
  private readonly similar = new Map<string, { readonly messages: Set<string>; atMs: number }>();
  private draining: Promise<void> | undefined;
  private readonly gathering: EventGathering<Pending>;
  private dropped = 0;

  constructor(
    private readonly deps: EventRecorderDeps,
    private readonly options: EventRecorderOptions,
  ) {
    this.gathering = new EventGathering(deps.clock, (events) => {
      this.queue.push(...events);
      this.draining ??= this.drain();
    });
  }

  event(object: KubeObject, type: EventType, reason: string, message: string, fieldPath?: string): void {
    if (this.queue.length + this.gathering.size >= (this.options.queueLimit ?? 1_000)) {
      this.dropped += 1;
      return;
    }
    if (!this.admitted(object)) return;
    this.gathering.add({ object, type, reason, message, fieldPath, atMs: this.deps.clock.nowMs() });
    if (type === 'Warning' || !this.options.gathers) this.gathering.release();
  }

  async flush(): Promise<void> {
    this.gathering.release();
    await this.draining;
  }

  /** The spam filter: a token bucket per object. */
  private admitted(object: KubeObject): boolean {
    const now = this.deps.clock.monotonicMs();
    const key = digest(object.kind, object.metadata.namespace, object.metadata.name, object.metadata.uid);
    const bucket = this.buckets.get(key) ?? { tokens: SPAM_BURST, atMs: now };
    bucket.tokens = Math.min(SPAM_BURST, bucket.tokens + (now - bucket.atMs) / SPAM_REFILL_MS);
    bucket.atMs = now;
    remember(this.buckets, key, bucket, this.memoryLimit);
    if (bucket.tokens < 1) return false;
    bucket.tokens -= 1;
    return true;
  }

  private async drain(): Promise<void> {
    // `draining` is set before the loop can end.
    await Promise.resolve();
    while (this.queue.length > 0) {
      const folded = this.fold(this.queue.splice(0, MAX_TOGETHER));
      await Promise.all(folded.map((events) => this.writeOrDrop(events)));
    }
    if (this.dropped > 0) this.deps.log.warn('events were dropped, too many at once', { count: this.dropped });
    this.dropped = 0;
    this.draining = undefined;
  }

  /** Combines the events that go into the same Event into one write. */
  private fold(events: readonly Pending[]): Folded[] {
    const folded = new Map<string, Folded>();
    for (const last of events) {
      const series = seriesOf(last);
      const own = digest(series, last.message);
      const combined = this.combines(series, own, last.atMs);
      const message = combined ? `(combined from similar events): ${last.message}` : last.message;
      const key = combined ? series : own;
      const { first = last, count = 0 } = folded.get(key) ?? {};
      folded.set(key, { key, first, last, message, count: count + 1 });
    }
    return [...folded.values()];
  }

  private async writeOrDrop(events: Folded): Promise<void> {
    for (let attempt = 1; attempt <= WRITE_ATTEMPTS; attempt++) {
      try {
        await this.write(events);
        return;
      } catch (error) {
        // An overloaded server is asked again only for a warning.
        const final =
          error instanceof ApiError && (error.code === 429 ? events.last.type === 'Normal' : error.code < 500);
        if (final || attempt === WRITE_ATTEMPTS) {
          this.deps.log.debug('event not written', { reason: events.last.reason, error: errorText(error) });
          return;
        }
      }
    }
  }

  private async write(events: Folded): Promise<void> {
    const { key, last, message, count } = events;
    const before = this.written.get(key);
    if (before) {
      try {
        const patch = { count: before.count + count, lastTimestamp: rfc3339(last.atMs), message };
        await this.deps.client.patch(EVENTS, before.namespace, before.name, 'merge', patch);
        before.count += count;
        return;
      } catch (error) {
        if (!isNotFound(error)) throw error;
        this.written.delete(key);
      }
    }
    const made = this.eventOf(events);
    const { name = '', namespace = 'default' } = made.metadata;
    await this.deps.client.create(EVENTS, made);
    remember(this.written, key, { name, namespace, count }, this.memoryLimit);
  }

  /** `message` is a digest. */
  private combines(series: string, message: string, atMs: number): boolean {
    let similar = this.similar.get(series);
    if (!similar || atMs - similar.atMs > SIMILAR_WINDOW_MS) similar = { messages: new Set(), atMs };
    similar.atMs = atMs;
    if (similar.messages.size < SIMILAR_LIMIT) similar.messages.add(message);
    remember(this.similar, series, similar, this.memoryLimit);
    return similar.messages.size >= SIMILAR_LIMIT && !similar.messages.has(message);
  }

  private eventOf({ first, last, message, count }: Folded): Event {
    const { object, type, reason, fieldPath, atMs } = first;
    const { component, host } = this.options;
    const { namespace, name, uid, resourceVersion } = object.metadata;
    const suffix = Buffer.from(this.deps.random.bytes(3)).toString('hex');
    return {
      apiVersion: 'v1',
      kind: 'Event',
      metadata: { namespace: namespace ?? 'default', name: `${name}.${atMs.toString(16)}${suffix}` },
      involvedObject: {
        ...(object.apiVersion === undefined ? {} : { apiVersion: object.apiVersion }),
        ...(object.kind === undefined ? {} : { kind: object.kind }),
        ...(namespace === undefined ? {} : { namespace }),
        ...(name === undefined ? {} : { name }),
        ...(uid === undefined ? {} : { uid }),
        ...(resourceVersion ? { resourceVersion } : {}),
        ...(fieldPath === undefined ? {} : { fieldPath }),
      },
      type,
      reason,
      message,
      count,
      firstTimestamp: rfc3339(atMs),
      lastTimestamp: rfc3339(last.atMs),
      source: { component, ...(host === undefined ? {} : { host }) },
      reportingComponent: component,
      reportingInstance: host ?? '',
    };
  }

  private get memoryLimit(): number {
    return this.options.memoryLimit ?? 4_096;
  }
}

/** Messages can quote a user's text of any length, so only digests are remembered. */
const digest = (...parts: readonly (string | undefined)[]) => hash('sha256', parts.join('\n'), 'base64');

const seriesOf = ({ object, type, reason, fieldPath }: Pending) =>
  digest(object.kind, object.metadata.uid, object.metadata.name, fieldPath, type, reason);

/** Moves the entry to the end, and evicts the least recently used one if there are too many. */
function remember<V>(map: Map<string, V>, key: string, value: V, limit: number): void {
  map.delete(key);
  map.set(key, value);
  forgetOldest(map, limit);
}

/** What Events of a node are about, as the kubelet names it. */
export const nodeReference = (name: string) => ({ apiVersion: 'v1', kind: NODES.kind, metadata: { name, uid: name } });
