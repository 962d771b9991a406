import assert from 'node:assert/strict';
import {
  MAX_CUSTOM_RESOURCES,
  RequestMetrics,
  type MeasuredRequest,
} from '../../../../src/control/apiserver/http/request-metrics.js';
import { PrometheusMetrics } from '../../../../src/platform/observability/metrics.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('the metrics of requests', () => {
  it('have series for a limited number of custom resources, and for all built-in ones', async () => {
    const metrics = new PrometheusMetrics();
    const requests = new RequestMetrics(new ManualClock(), metrics);
    const get = (group: string) => {
      const path = { group, version: 'v1', resource: 'things', subresource: '', namespace: '', name: 'a' };
      const request = {
        url: new URL('https://host/'),
        target: { verb: 'get', path },
        info: { subresources: new Set() },
      };
      requests.begin(request as unknown as MeasuredRequest).end(200);
    };
    for (let at = 0; at < MAX_CUSTOM_RESOURCES + 50; at++) get(`g${at}.example.com`);
    for (const group of ['g0.example.com', 'apps', 'storage.k8s.io']) get(group);
    const text = await metrics.render((name) => name === 'apiserver_request_total');
    const counts = new Map(
      [...text.matchAll(/group="([^"]*)".* (\d+)$/gm)].map(([, group, count]) => [group, Number(count)]),
    );
    assert.equal(counts.size, MAX_CUSTOM_RESOURCES + 3);
    assert.deepEqual(
      ['g0.example.com', 'other', 'apps', 'storage.k8s.io'].map((group) => counts.get(group)),
      [2, 50, 1, 1],
    );
  });
});
