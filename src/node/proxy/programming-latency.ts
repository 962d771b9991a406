/**
 * How long the network took to apply a change of endpoints, from the time recorded in their slices: one sample for each
 * change and Service.
 */
import type { Clock } from '../../base/clock.js';
import type { Metrics } from '../../base/metrics.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';

const TRIGGER_TIME = 'endpoints.kubernetes.io/last-change-trigger-time';

const upTo = (from: number, step: number, count: number) => Array.from({ length: count }, (_, i) => from + step * i);
const BUCKETS = [...upTo(0.25, 0.25, 2), ...upTo(1, 1, 59), ...upTo(60, 5, 12), ...upTo(120, 30, 7)];

/** The most changes that are kept while rules cannot be written. */
const MOST_PENDING = 10_000;

export class ProgrammingLatency {
  /** Times in Unix milliseconds whose rules are not there yet. */
  private readonly pending: number[] = [];
  private readonly startedMs: number;
  private readonly seconds;

  constructor(
    private readonly clock: Clock,
    metrics: Metrics,
  ) {
    this.startedMs = clock.nowMs();
    this.seconds = metrics.histogram(
      'kubeproxy_network_programming_duration_seconds',
      'In Cluster Network Programming Latency in seconds',
      { buckets: BUCKETS },
    );
  }

  changed(slice: EndpointSlice, previous: EndpointSlice | undefined): void {
    const text = slice.metadata.annotations?.[TRIGGER_TIME];
    if (text === undefined || text === previous?.metadata.annotations?.[TRIGGER_TIME]) return;
    const at = Date.parse(text);
    // A change from before this proxy started says nothing about its latency.
    if (!(at >= this.startedMs)) return;
    if (this.pending.length < MOST_PENDING) this.pending.push(at);
  }

  /**
   * Call this before rules are generated, and the returned function when they are in place; after a failure the next
   * rules count for both.
   */
  begin(): () => void {
    const { length } = this.pending;
    return () => {
      const now = this.clock.nowMs();
      for (const at of this.pending.splice(0, length)) this.seconds.observe(Math.max(0, now - at) / 1000);
    };
  }
}
