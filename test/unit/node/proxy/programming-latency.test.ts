import assert from 'node:assert/strict';
import type { EndpointSlice } from '../../../../src/api/types/discovery-v1.js';
import { ProgrammingLatency } from '../../../../src/node/proxy/programming-latency.js';
import { PrometheusMetrics } from '../../../../src/platform/observability/metrics.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('how long the network takes to follow endpoints', () => {
  it('counts each change once, from its own time, when its rules are there', async () => {
    const clock = new ManualClock();
    const metrics = new PrometheusMetrics();
    const latency = new ProgrammingLatency(clock, metrics);
    const slice = (atMs: number): EndpointSlice => ({
      metadata: {
        name: 's',
        annotations: { 'endpoints.kubernetes.io/last-change-trigger-time': new Date(atMs).toISOString() },
      },
      addressType: 'IPv4',
      endpoints: [],
    });
    const figure = async (name: string) =>
      Number(
        new RegExp(`^kubeproxy_network_programming_duration_seconds_${name} (.*)$`, 'm').exec(
          await metrics.render(),
        )?.[1],
      );
    // Older than the proxy.
    latency.changed(slice(clock.nowMs() - 60_000), undefined);
    const first = slice(clock.nowMs());
    latency.changed(first, undefined);
    const failed = latency.begin();
    assert.equal(typeof failed, 'function');
    await clock.advance(3_000);
    latency.begin()();
    assert.equal(await figure('count'), 1);
    assert.equal(await figure('sum'), 3);
    // Something else in the slice changed.
    latency.changed({ ...first, ports: [] }, first);
    latency.begin()();
    assert.equal(await figure('count'), 1);
  });
});
