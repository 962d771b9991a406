/** Patches run on the sequencer, where nothing else is written meanwhile. */
import assert from 'node:assert/strict';
import { MAX_SENT_MANAGERS, parseManagers } from '../../../src/api/apply/managers.js';
import { applyJsonPatch } from '../../../src/api/patch/json.js';
import { applyStrategicMergePatch } from '../../../src/api/patch/strategic.js';
import { FieldErrors } from '../../../src/api/validation/field-errors.js';
import { validatePodUpdate } from '../../../src/api/validation/pod-update.js';
import { registry } from '../control/apiserver/setup.js';

const named = (count: number, fields = {}) => Array.from({ length: count }, (_, i) => ({ name: `n${i}`, ...fields }));

describe('the cost of a patch', () => {
  const pods = registry.find('', 'v1', 'pods') ?? assert.fail('no schema for pods');

  it('does not hang on merging or deleting very many list items', () => {
    const pod = { spec: { volumes: named(1) } };
    const grown = applyStrategicMergePatch(pods, pod, { spec: { volumes: named(100_000) } });
    assert.equal(grown.spec.volumes.length, 100_000);
    const shrunk = applyStrategicMergePatch(pods, grown, { spec: { volumes: named(99_999, { $patch: 'delete' }) } });
    assert.deepEqual(shrunk.spec.volumes, [{ name: 'n99999' }]);
  }).timeout(30_000);

  it('does not hang on validating a pod with very many tolerations', () => {
    const tolerations = Array.from({ length: 30_000 }, (_, i) => ({ key: `k${i}` }));
    const pod = (kept: number) => ({ metadata: {}, spec: { containers: [], tolerations: tolerations.slice(0, kept) } });
    const errors = new FieldErrors();
    validatePodUpdate(errors, pod(29_999), pod(30_000));
    assert.deepEqual(
      errors.list.map(({ field }) => field),
      ['spec.tolerations'],
    );
  }).timeout(30_000);

  it('does not grow with the number of managedFields entries that a client sends', () => {
    const entry = { operation: 'Update', apiVersion: 'v1', fieldsType: 'FieldsV1' } as const;
    const entries = (count: number) => Array.from({ length: count }, (_, i) => ({ ...entry, manager: `m${i}` }));
    assert.equal(parseManagers(entries(MAX_SENT_MANAGERS))?.length, MAX_SENT_MANAGERS);
    assert.equal(parseManagers(entries(MAX_SENT_MANAGERS + 1)), undefined);
  });

  it('is refused when one large item is merged again and again', () => {
    const pod = { spec: { containers: [{ name: 'a', env: named(5_000) }] } };
    const containers = Array.from({ length: 5_000 }, () => ({ name: 'a', env: [] }));
    assert.throws(() => applyStrategicMergePatch(pods, pod, { spec: { containers } }), { code: 413 });
  }).timeout(30_000);

  it('is refused when a long list is shifted again and again', () => {
    const object = { list: Array.from({ length: 100_000 }, () => 0) };
    const patch = (path: string) => Array.from({ length: 2_000 }, () => ({ op: 'add', path, value: 1 }));
    assert.equal(applyJsonPatch(object, patch('/list/-')).list.length, 102_000);
    assert.throws(() => applyJsonPatch(object, patch('/list/0')), { code: 413 });
  });
});
