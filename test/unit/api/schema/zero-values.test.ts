import assert from 'node:assert/strict';
import { builtInCompiler } from '../../../../src/api/schema/built-in.js';
import { KindRegistry } from '../../../../src/api/schema/registry.js';
import { decodeObject } from '../../../../src/api/schema/decode.js';
import { alignZeroValues, sameInGo, withZeroValues } from '../../../../src/api/schema/zero-values.js';
import { sameTemplate } from '../../../../src/control/controllers/template-meaning.js';
import { FIXTURES } from '../../../integration/apiserver/kind-fixtures.js';

describe('zero values', () => {
  it('are added where Go writes them', () => {
    const policy = { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', spec: Object.freeze({}) };
    assert.deepEqual(withZeroValues(policy), { ...policy, metadata: {}, spec: { podSelector: {} } });
    const slice = { apiVersion: 'discovery.k8s.io/v1', kind: 'EndpointSlice', metadata: {}, endpoints: [{}] };
    const endpoints = [{ addresses: null, conditions: {} }];
    assert.deepEqual(withZeroValues(slice), { ...slice, addressType: '', endpoints, ports: null });
  });

  it('are added to nothing that is complete, custom or of the wrong type', () => {
    for (const object of [
      { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' } },
      { apiVersion: 'example.com/v1', kind: 'Pod' },
      { apiVersion: 'v1', kind: 'Pod', metadata: {}, spec: { containers: 'none' }, status: [] },
    ]) {
      assert.equal(withZeroValues(object), object);
    }
  });

  it('change no kind when a client writes them back', () => {
    for (const info of KindRegistry.load().all()) {
      const { body } = FIXTURES[`${info.group}/${info.version}/${info.resource}`] ?? {};
      const stored = decodeObject(info, { metadata: { name: 'a' }, ...body }, 'Strict').object;
      const { object } = decodeObject(info, withZeroValues(stored), 'Strict');
      assert.ok(sameInGo(info.schema, object, stored), info.kind);
      alignZeroValues(info.schema, object, stored);
      assert.deepEqual(object, stored);
    }
  });

  it('differ from a pointer to one', () => {
    const spec = builtInCompiler().named('io.k8s.api.core.v1.PodSpec');
    assert.ok(sameInGo(spec, { hostNetwork: false, containers: [] }, {}));
    for (const set of [{ affinity: {} }, { hostUsers: false }]) {
      assert.ok(!sameInGo(spec, set, {}));
      const next = structuredClone(set);
      alignZeroValues(spec, next, {});
      assert.deepEqual(next, set);
    }
  });

  it('do not make a pod template another one', () => {
    const template = (header: object) => ({
      spec: { containers: [{ name: 'c', readinessProbe: { httpGet: { port: 80, httpHeaders: [header as never] } } }] },
    });
    assert.ok(sameTemplate(template({ name: 'a' }), template({ name: 'a', value: '' })));
    assert.ok(!sameTemplate(template({ name: 'a' }), template({ name: 'a', value: 'b' })));
  });
});
