/**
 * Tells users what the scheduler decided: Events, and the `PodScheduled` condition and nomination of pods that fit
 * nowhere. Best effort, in the background, bounded: a cluster that cannot take the reports still gets its pods placed.
 *
 * Its own beside `client/event-recorder`, as upstream has two: kube-scheduler records through events.k8s.io
 * (client-go's `tools/events`: a precise time, an action, and a series instead of a count), and each of many thousand
 * bindings is told of, several at a time and without the limits for one object's events that other components need
 * (`tools/record`).
 */
import { waitAtMost } from '../../base/at-most.js';
import { forgetOldest } from '../../base/oldest-first.js';
import { rfc3339, rfc3339Micro, type Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import type { Stored } from '../../api/object.js';
import { OVER_BUDGET } from '../../api/skein/namespace-budget.js';
import type { Event, Pod } from '../../api/types/core-v1.js';
import { EVENTS, PODS } from '../../api/resource.js';
import { ApiError, isNamespaceTerminating, isNotFound } from '../../api/errors.js';
import type { Client } from '../../client/client.js';
import { EventGathering, LAST_EVENTS_MS } from '../../client/event-gathering.js';

export const SCHEDULER_NAME = 'default-scheduler';

export interface ReporterOptions {
  /** Most writes under way at once. */
  readonly maxWrites: number;
  /** Most reports that wait; further ones are dropped and counted. */
  readonly maxWaiting: number;
  /** Most pods whose last refusal is remembered, so that a repeated one counts up instead of making a new Event. */
  readonly maxRemembered: number;
}

interface Remembered {
  readonly message: string;
  readonly eventName: string;
  readonly count: number;
}

export interface ReporterDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly random: Random;
}

export class Reporter {
  private readonly waiting: (() => Promise<void>)[] = [];
  private readonly running = new Set<Promise<void>>();
  private readonly refusals = new Map<string, Remembered>();
  /** Conditions that wait to be written, by uid: bounded with `waiting`. */
  private readonly conditions = new Map<string, string>();
  private readonly bindings: EventGathering<Event>;
  private stopped = false;
  private lastStamp = 0;

  constructor(
    private readonly deps: ReporterDeps,
    private readonly options: ReporterOptions,
  ) {
    this.bindings = new EventGathering(deps.clock, (events) => {
      for (const event of events) this.enqueue(() => this.create(event));
    });
  }

  /** The pod was bound to the node. */
  scheduled(pod: Stored<Pod>, nodeName: string): void {
    this.forget(pod.metadata.uid);
    const message = `Successfully assigned ${pod.metadata.namespace}/${pod.metadata.name} to ${nodeName}`;
    if (!this.stopped) this.bindings.add(this.event(pod, 'Normal', 'Scheduled', message, 'Binding'));
  }

  /** The pod could not be placed or bound; `unschedulable`: because no node fits. */
  failed(pod: Stored<Pod>, message: string, unschedulable: boolean): void {
    this.enqueue(() => this.reportFailure(pod, message));
    if (!unschedulable) return;
    const { uid } = pod.metadata;
    this.conditions.set(uid, message);
    const accepted = this.enqueue(async () => {
      // Only the newest condition is written, and none once a node was found.
      if (this.conditions.get(uid) !== message) return;
      this.conditions.delete(uid);
      await this.setCondition(pod, message);
    });
    if (!accepted) this.conditions.delete(uid);
  }

  /** Other pods are placed without regard to this placed pod's inter-pod affinity. */
  termsIgnored(pod: Stored<Pod>, why: string): void {
    const message = `other pods are scheduled without regard to this pod's affinity terms: ${why}`;
    const event = this.event(pod, 'Warning', OVER_BUDGET, message, 'Scheduling');
    this.enqueue(() => this.create(event));
  }

  /** The pod is ended on the node for another of higher priority. */
  preempted(victim: Stored<Pod>, preemptor: Pod, nodeName: string): void {
    const message = `Preempted by pod ${preemptor.metadata.uid} on node ${nodeName}`;
    const event = this.event(victim, 'Normal', 'Preempted', message, 'Preempting');
    this.enqueue(() => this.create({ ...event, related: referenceTo(preemptor) }));
  }

  /**
   * Queues an update of the pod's nomination, which was set or cleared. The node name is read at the time of the write.
   */
  nominated(pod: Stored<Pod>, nodeName: () => string | undefined): void {
    this.enqueue(() => this.writeNomination(pod, nodeName()));
  }

  /** Writes at once, bypassing the queued reports. Rejects if the API does not accept the write. */
  async writeNomination(pod: Stored<Pod>, nodeName: string | undefined): Promise<void> {
    const { namespace, name, uid } = pod.metadata;
    const patch = { ...(uid ? { metadata: { uid } } : {}), status: { nominatedNodeName: nodeName ?? null } };
    await this.deps.client.patch(PODS, namespace, name, 'strategic', patch, { subresource: 'status' });
  }

  /** A node was found: refusals that are not written yet would contradict the binding. */
  withdraw(uid: string | undefined): void {
    if (uid) this.conditions.delete(uid);
  }

  /** The pod is gone or bound: nothing of it needs remembering. */
  forget(uid: string | undefined): void {
    if (!uid) return;
    this.refusals.delete(uid);
    this.conditions.delete(uid);
  }

  /** Writes for a moment more, drops what waits then, and resolves when nothing is under way. */
  async stop(): Promise<void> {
    this.bindings.release();
    this.stopped = true;
    await waitAtMost(this.deps.clock, LAST_EVENTS_MS, Promise.all(this.running));
    this.waiting.length = 0;
    this.conditions.clear();
    await Promise.all(this.running);
  }

  private async reportFailure(pod: Stored<Pod>, message: string): Promise<void> {
    const uid = pod.metadata.uid;
    const known = this.refusals.get(uid);
    if (known?.message === message) {
      const count = known.count + 1;
      this.remember(uid, { ...known, count });
      const patch = { series: { count, lastObservedTime: rfc3339Micro(this.deps.clock.nowMs()) } };
      const { namespace } = pod.metadata;
      try {
        await this.deps.client.patch(EVENTS, namespace, known.eventName, 'merge', patch);
        return;
      } catch (error) {
        // Events expire; then this is the first one again.
        if (!isNotFound(error)) throw error;
      }
    }
    const event = this.event(pod, 'Warning', 'FailedScheduling', message, 'Scheduling');
    this.remember(uid, { message, eventName: event.metadata.name ?? '', count: 1 });
    await this.create(event);
  }

  private async setCondition(pod: Stored<Pod>, message: string): Promise<void> {
    const before = pod.status?.conditions?.find(({ type }) => type === 'PodScheduled');
    const { generation } = pod.metadata;
    const isCurrent = (before?.observedGeneration ?? generation) === generation;
    if (isCurrent && before?.status === 'False' && before.reason === 'Unschedulable' && before.message === message)
      return;
    const condition = {
      type: 'PodScheduled',
      status: 'False',
      reason: 'Unschedulable',
      message,
      ...(generation ? { observedGeneration: generation } : {}),
      lastProbeTime: null,
      lastTransitionTime:
        before?.status === 'False' && before.lastTransitionTime
          ? before.lastTransitionTime
          : rfc3339(this.deps.clock.nowMs()),
    };
    const { namespace, name, uid } = pod.metadata;
    const patch = { ...(uid ? { metadata: { uid } } : {}), status: { conditions: [condition] } };
    await this.deps.client.patch(PODS, namespace, name, 'strategic', patch, { subresource: 'status' });
  }

  private event(pod: Stored<Pod>, type: string, reason: string, message: string, action: string): Event {
    const { namespace, name } = pod.metadata;
    const nowMs = this.deps.clock.nowMs();
    // Events are named by time, as in client-go, plus one if the clock returns the same value twice. The microseconds
    // are random, because during a takeover two schedulers report on the same pods.
    this.lastStamp = Math.max(this.lastStamp + 1, Math.floor(nowMs) * 1000 + this.deps.random.int(1000));
    // What upstream's scheduler records through events.k8s.io has a precise time and no first and last one: clients
    // that sort by the latter list it before what the kubelet does next.
    return {
      apiVersion: 'v1',
      kind: 'Event',
      metadata: { name: `${name}.${this.lastStamp.toString(16)}`, namespace },
      involvedObject: referenceTo(pod),
      type,
      reason,
      message: message.length > 1024 ? `${message.slice(0, 1021)}...` : message,
      action,
      eventTime: rfc3339Micro(nowMs),
      source: {},
      reportingComponent: SCHEDULER_NAME,
      reportingInstance: SCHEDULER_NAME,
    };
  }

  private async create(event: Event): Promise<void> {
    await this.deps.client.create(EVENTS, event);
  }

  private remember(uid: string, refusal: Remembered): void {
    this.refusals.delete(uid);
    this.refusals.set(uid, refusal);
    forgetOldest(this.refusals, this.options.maxRemembered);
  }

  /** Returns false for a report that was dropped. */
  private enqueue(write: () => Promise<void>): boolean {
    if (this.stopped) return false;
    if (this.running.size < this.options.maxWrites) {
      this.run(write);
      return true;
    }
    if (this.waiting.length < this.options.maxWaiting) {
      this.waiting.push(write);
      return true;
    }
    this.deps.metrics
      .counter('skein_scheduler_reports_dropped_total', 'Events and conditions not written for lack of room')
      .inc();
    return false;
  }

  private run(write: () => Promise<void>): void {
    const done = this.runAll(write).finally(() => this.running.delete(done));
    this.running.add(done);
  }

  /** Runs one writer: it writes this report, then others for as long as any are queued. */
  private async runAll(first: () => Promise<void>): Promise<void> {
    for (let write: (() => Promise<void>) | undefined = first; write; write = this.waiting.shift()) {
      try {
        await write();
      } catch (error) {
        // The pod may well be gone by now, or go with its namespace; a scheduler that was deposed may write nothing.
        if (isNotFound(error) || isNamespaceTerminating(error) || this.stopped) continue;
        // An overloaded peer logs once that it drops Events.
        if (error instanceof ApiError && error.code === 429) continue;
        this.deps.log.warn('scheduling report not written', { error: errorText(error) });
      }
    }
  }
}

function referenceTo({ metadata: { namespace, name, uid, resourceVersion } }: Pod): Event['involvedObject'] {
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    ...(namespace ? { namespace } : {}),
    ...(name ? { name } : {}),
    ...(uid ? { uid } : {}),
    ...(resourceVersion ? { resourceVersion } : {}),
  };
}
