import assert from 'node:assert/strict';
import { SLEEP_AFTER } from '../../../src/api/skein/sleep.js';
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

  it('refuses the durations that admission refuses', () => {
    for (const text of ['15', '59s', '-5m', '0', '1d', '15 m', 'true', '1m'.repeat(1_000)]) {
      assert.throws(() => project({ sleep_after: text }), /must be a duration of at least one minute/);
      const errors = new FieldErrors();
      validatePodAnnotations(errors, 'annotations', { [SLEEP_AFTER]: text }, undefined);
      assert.equal(errors.list.length, 1, text);
    }
  });
});
