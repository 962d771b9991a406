/**
 * Event loop lag, under prom-client's metric names. prom-client's own measurement wakes the process a hundred times a
 * second; this one samples when the process is awake anyway.
 */
import { createHistogram } from 'node:perf_hooks';
import { Gauge, type Registry } from 'prom-client';
import type { Clock } from '../../base/clock.js';

/**
 * The sampling interval. It equals that of heartbeats, because a process's shortest interval paces all others
 * (`base/coalesced-intervals.ts`).
 */
const LOOK_MS = 250;
/** The tolerance for samples, which normally run a little early or late. */
const INEXACT_MS = 25;
/** The window after which the measured lags are reset. */
const TOLD_MS = 60_000;

export function measureEventLoop(registry: Registry, clock: Clock): void {
  const waits = createHistogram();
  let lastMs = clock.monotonicMs();
  let sinceMs = lastMs;
  clock.interval(LOOK_MS, () => {
    const now = clock.monotonicMs();
    const lateMs = now - lastMs - LOOK_MS;
    lastMs = now;
    if (now - sinceMs > TOLD_MS) {
      waits.reset();
      sinceMs = now;
    }
    waits.record(Math.max(1, Math.round((lateMs > INEXACT_MS ? lateMs : 0) * 1e6)));
  });
  const figures: Readonly<Record<string, readonly [help: string, read: () => number]>> = {
    min: ['The minimum recorded event loop delay.', () => waits.min],
    max: ['The maximum recorded event loop delay.', () => waits.max],
    mean: ['The mean of the recorded event loop delays.', () => waits.mean],
    stddev: ['The standard deviation of the recorded event loop delays.', () => waits.stddev],
    p50: ['The 50th percentile of the recorded event loop delays.', () => waits.percentile(50)],
    p90: ['The 90th percentile of the recorded event loop delays.', () => waits.percentile(90)],
    p99: ['The 99th percentile of the recorded event loop delays.', () => waits.percentile(99)],
  };
  for (const [figure, [help, read]] of Object.entries(figures)) {
    const name = `nodejs_eventloop_lag_${figure}_seconds`;
    registry.removeSingleMetric(name);
    const collect = function (this: Gauge) {
      this.set(waits.count === 0 ? 0 : read() / 1e9);
    };
    new Gauge({ name, help, registers: [registry], collect });
  }
}
