import assert from 'node:assert/strict';
import {
  MAX_CUSTOM_RESOURCES,
  RequestMetrics,
  type MeasuredRequest,
} from '../../../../src/control/apiserver/http/request-metrics.js';
import { KindRegistry } from '../../../../src/api/schema/registry.js';
import { PrometheusMetrics } from '../../../../src/platform/observability/metrics.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('the metrics of requests', () => {
  it('have series for a limited number of custom resources, and for all built-in ones', async () => {
    const metrics = new PrometheusMetrics();
    const requests = new RequestMetrics(new ManualClock(), metrics, KindRegistry.load());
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

  it('forget the series of a custom resource whose definition is deleted', async () => {
    const [metrics, kinds] = [new PrometheusMetrics(), KindRegistry.load()];
    const requests = new RequestMetrics(new ManualClock(), metrics, kinds);
    const begin = (resource: string, verb: string, query = '') => {
      const path = { group: 'example.com', version: 'v1', resource, subresource: '', namespace: '', name: '' };
      const info = kinds.find(path.group, path.version, resource);
      const request = { url: new URL(`https://host/${query}`), target: { verb, path }, info };
      return requests.begin(request as unknown as MeasuredRequest);
    };
    for (const [resource, kind] of [
      ['gones', 'Gone'],
      ['stays', 'Stay'],
    ] as const) {
      kinds.register({ group: 'example.com', version: 'v1', resource, kind, namespaced: true, schema: {} });
      begin(resource, 'list').end(200);
      begin(resource, 'create', '?dryRun=All').end(201);
      begin(resource, 'create').terminated(429);
    }
    const watch = begin('gones', 'watch');
    assert.match(await metrics.render(), /gones/);
    kinds.unregister('example.com', 'v1', 'gones');
    begin('stays', 'list').end(200);
    watch.end(200);
    const text = await metrics.render();
    assert.doesNotMatch(text, /gones/);
    assert.match(text, /^apiserver_request_total\{verb="LIST".*resource="stays".* 2$/m);
  });
});
