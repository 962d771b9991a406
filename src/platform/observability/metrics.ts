/** The Prometheus registry behind `base/metrics.ts`. One per process part; nothing is shared between two of them. */
import { collectDefaultMetrics, Counter, Gauge, Histogram, Registry } from 'prom-client';
import { MEMORY_PARTS, shareOf, usedBy, type MemoryPart } from '../../base/memory-budget.js';
import type { Clock } from '../../base/clock.js';
import type { Metrics } from '../../base/metrics.js';
import { measureEventLoop } from './event-loop.js';

/** An interval so long that prom-client never collects by itself. */
const NEVER_MS = 2 ** 31 - 1;

export class PrometheusMetrics implements Metrics {
  private readonly registry = new Registry();

  /** The content type of what {@link render} returns. */
  get contentType(): string {
    return this.registry.contentType;
  }

  /** Adds the process's own figures: RSS, CPU seconds, open files, event loop lag, garbage collection. Call once. */
  collectProcess(clock: Clock): void {
    collectDefaultMetrics({ register: this.registry, eventLoopMonitoringPrecision: NEVER_MS });
    measureEventLoop(this.registry, clock);
    this.collectMemory('skein_memory_share_bytes', "Each part's share of the memory budget", shareOf);
    this.collectMemory('skein_memory_used_bytes', 'What each part uses of its share', usedBy);
  }

  private collectMemory(name: string, help: string, bytesOf: (part: MemoryPart) => number | undefined): void {
    const collect = () => {
      for (const part of MEMORY_PARTS) {
        const bytes = bytesOf(part);
        if (bytes !== undefined) gauge.set({ part }, bytes);
      }
    };
    const gauge: Gauge = new Gauge({ name, help, labelNames: ['part'], registers: [this.registry], collect });
  }

  counter(name: string, help: string, labelNames: readonly string[] = []) {
    const metric = this.known(name, Counter) ?? new Counter({ name, help, labelNames, registers: [this.registry] });
    return {
      inc: (labels: Readonly<Record<string, string>> = {}, by = 1) => metric.inc(labels, by),
      remove: (labels: Readonly<Record<string, string>>) => metric.remove(labels),
    };
  }

  gauge(name: string, help: string, labelNames: readonly string[] = []) {
    const metric = this.known(name, Gauge) ?? new Gauge({ name, help, labelNames, registers: [this.registry] });
    return {
      set: (value: number, labels: Readonly<Record<string, string>> = {}) => metric.set(labels, value),
      remove: (labels: Readonly<Record<string, string>>) => metric.remove(labels),
    };
  }

  histogram(name: string, help: string, options: { labelNames?: readonly string[]; buckets?: number[] } = {}) {
    const { labelNames = [], buckets } = options;
    const metric =
      this.known(name, Histogram) ??
      new Histogram({ name, help, labelNames, ...(buckets ? { buckets } : {}), registers: [this.registry] });
    return {
      observe: (value: number, labels: Readonly<Record<string, string>> = {}) => metric.observe(labels, value),
      remove: (labels: Readonly<Record<string, string>>) => metric.remove(labels),
    };
  }

  /** Everything in the Prometheus text format, or the metrics whose names are wanted. */
  async render(wanted?: (name: string) => boolean): Promise<string> {
    if (!wanted) return this.registry.metrics();
    const names = this.registry.getMetricsAsArray().map(({ name }) => name);
    const texts = names.filter(wanted).map((name) => this.registry.getSingleMetricAsString(name));
    return (await Promise.all(texts)).map((text) => `${text}\n`).join('');
  }

  /** The metric of that name. Throws when the name belongs to another type: a programming error. */
  private known<T>(name: string, type: new (...args: never[]) => T): T | undefined {
    const metric: unknown = this.registry.getSingleMetric(name);
    if (metric === undefined) return undefined;
    if (metric instanceof type) return metric;
    throw new Error(`metric ${name} exists with another type`);
  }
}
