import assert from 'node:assert/strict';
import {
  MAY_SLEEP,
  SLEEP_AFTER,
  sleepLabels,
  WAKE_SECONDS,
  wakeMsIn,
  wakeTimeoutMs,
} from '../../../src/api/skein/sleep.js';
import { FieldErrors } from '../../../src/api/validation/field-errors.js';
import { validatePodAnnotations } from '../../../src/api/validation/pod-annotations.js';
import { translated } from './project.js';

const project = (options: object, more: object = {}) =>
  translated(JSON.stringify({ services: { web: { image: 'a', 'x-skein': options, ...more } } }));
const annotationOf = (result: ReturnType<typeof project>) =>
  [...result.all('Deployment'), ...result.all('StatefulSet')][0].spec.template.metadata.annotations[SLEEP_AFTER];

describe('x-skein.sleep_after', () => {
  it('annotates the pod with or without a host, and warns of files and timers', () => {
    const [alone, routed] = [
      project({ sleep_after: '1h30m' }),
      project({ sleep_after: '60s', host: 'a.test', port: 80 }),
    ];
    assert.deepEqual([annotationOf(alone), alone.all('Ingress').length], ['1h30m', 0]);
    assert.deepEqual([annotationOf(routed), routed.all('Ingress').length], ['60s', 1]);
    assert.match(alone.warnings.join(), /files outside volumes are lost at each sleep, and timers/);
    assert.throws(() => project({ sleep_after: '1m', port: 80 }), /it needs a host/);
  });

  it("is off when it is empty, and with the host's network", () => {
    assert.equal(annotationOf(project({ sleep_after: '' })), undefined);
    const result = project({ sleep_after: '1m' }, { network_mode: 'host' });
    assert.equal(annotationOf(result), undefined);
    assert.match(result.warnings.join(), /has no effect with the host's network/);
  });

  it('gives a wake the start period of the health check, and an Ingress the time for it', () => {
    const healthcheck = { test: 'true', start_period: '2m', interval: '5s', timeout: '1s', retries: 3 };
    const { template } = project({ sleep_after: '1m' }, { healthcheck }).all('Deployment')[0].spec;
    assert.equal(wakeTimeoutMs(template), 136_000);
    assert.equal(wakeMsIn(sleepLabels([template])), 136_000);
    assert.equal(
      wakeTimeoutMs(project({ sleep_after: '1m' }, { ports: [80] }).all('Deployment')[0].spec.template),
      60_000,
    );
    assert.equal(wakeMsIn({ [MAY_SLEEP]: 'true', [WAKE_SECONDS]: '1e99' }), 600_000);
  });

  it('advises a health check for a database that has none', () => {
    const warningsOf = (more: object, sleep_after = '1m') => project({ sleep_after }, more).warnings.join();
    assert.match(warningsOf({ image: 'registry.test:5000/library/postgres:17' }), /Add `healthcheck: .*pg_isready/);
    assert.match(warningsOf({ image: 'redis' }), /redis-cli ping/);
    for (const text of [
      warningsOf({ image: 'postgres', healthcheck: { test: 'pg_isready' } }),
      warningsOf({ image: 'postgres' }, ''),
      warningsOf({ image: 'redis/redisinsight' }),
      warningsOf({ image: 'postgrest/postgrest' }),
    ])
      assert.doesNotMatch(text, /health check/);
  });

  it('refuses the durations that admission refuses', () => {
    for (const text of ['15', '59s', '-5m', '0', '1d', '15 m', 'true', '1m'.repeat(1_000)]) {
      assert.throws(() => project({ sleep_after: text }), /must be a duration of at least one minute/);
      const errors = new FieldErrors();
      validatePodAnnotations(errors, 'annotations', { [SLEEP_AFTER]: text }, undefined);
      assert.equal(errors.list.length, 1, text);
    }
  });
});
