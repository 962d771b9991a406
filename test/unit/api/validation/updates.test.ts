import assert from 'node:assert/strict';
import type { KubeObject } from '../../../../src/api/object.js';
import type { ResourceInfo } from '../../../../src/api/schema/registry.js';
import { deriveFields } from '../../../../src/api/strategy/derived-fields.js';
import type { Affinity, Pod } from '../../../../src/api/types/core-v1.js';
import { FieldErrors } from '../../../../src/api/validation/field-errors.js';
import { validatePodStatusUpdate, validatePodUpdate } from '../../../../src/api/validation/pod-update.js';

const podOf = (spec: object, status: object = {}) =>
  ({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'p' }, spec, status }) as Pod;

function refusedFields(rule: typeof validatePodUpdate, pod: Pod, old: Pod): string[] {
  const errors = new FieldErrors();
  rule(errors, pod, old);
  return errors.list.map(({ field }) => field);
}

function derivedStatus(kind: string, sent: object, old: object): unknown {
  const objectOf = (fields: object) => ({ apiVersion: 'v1', kind, metadata: { name: 'x' }, ...fields }) as KubeObject;
  const object = objectOf(sent);
  deriveFields({ kind } as ResourceInfo, object, objectOf(old), 0);
  return object.status;
}

describe('an update', () => {
  it('of a gated pod may add node affinity, but not even an empty pod affinity', () => {
    const gated = (affinity?: Affinity) =>
      podOf({ containers: [], schedulingGates: [{ name: 'g' }], ...(affinity && { affinity }) });
    assert.deepEqual(refusedFields(validatePodUpdate, gated({ nodeAffinity: {} }), gated()), []);
    const [wider, old] = [gated({ nodeAffinity: {}, podAntiAffinity: {} }), gated({ nodeAffinity: {} })];
    assert.deepEqual(refusedFields(validatePodUpdate, wider, old), ['spec']);
  });

  it("of a pod's status reports the health only of the container's resources and of claims", () => {
    const spec = { containers: [{ name: 'c', resources: { limits: { 'example.com/gpu': '1' } } }] };
    const allocatedResourcesStatus = [{ name: 'example.com/gpu' }, { name: 'claim:a' }, { name: 'other' }];
    const pod = podOf(spec, { containerStatuses: [{ name: 'c', allocatedResourcesStatus }] });
    assert.deepEqual(refusedFields(validatePodStatusUpdate, pod, podOf(spec)), [
      'status.containerStatuses[0].allocatedResourcesStatus[2].name',
    ]);
  });

  it("of a node's status keeps `config` only if the node has one", () => {
    assert.deepEqual(derivedStatus('Node', { status: { config: {} } }, { status: {} }), {});
    assert.deepEqual(derivedStatus('Node', { status: { config: {} } }, { status: { config: {} } }), { config: {} });
  });

  it("of a definition's status without stored versions gets the storage version", () => {
    const spec = { versions: [{ name: 'v1' }, { name: 'v2', storage: true }] };
    const status = derivedStatus('CustomResourceDefinition', { spec, status: { storedVersions: [] } }, { spec });
    assert.deepEqual(status, { storedVersions: ['v2'] });
  });
});
