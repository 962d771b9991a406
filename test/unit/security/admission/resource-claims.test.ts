import assert from 'node:assert/strict';
import type { KubeObject } from '../../../../src/api/object.js';
import type { ResourceClaim, ResourceSlice } from '../../../../src/api/types/resource-v1.js';
import type { AdmissionAttributes } from '../../../../src/security/admission/admission.js';
import { nodeRestriction } from '../../../../src/security/admission/node-restriction.js';
import { resourceClaimAdmission } from '../../../../src/security/admission/resource-claims.js';
import { attributes, lookups } from './attributes.js';

const group = 'resource.k8s.io';
const DEVICE = { driver: 'gpu.example.com', pool: 'a', device: 'x' };
const allocation = {
  devices: { results: [{ request: 'r', ...DEVICE }] },
  nodeSelector: {
    nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In' as const, values: ['a'] }] }],
  },
};
const claim = (status: ResourceClaim['status'] & object): ResourceClaim => ({
  metadata: { namespace: 'ns', name: 'c' },
  spec: {},
  status,
});
const slice = (nodeName: string, taints: object[] = []) =>
  ({ metadata: { name: 's' }, spec: { nodeName, devices: [{ name: 'x', taints }] } }) as ResourceSlice;

/** Writes a status as the driver's service account on `node`, which has one rule. */
function write(next: ResourceClaim, oldObject: ResourceClaim, rule: object, node = 'a'): void {
  const metadata = { name: 'driver' };
  const subjects = [{ kind: 'ServiceAccount', namespace: 'ns', name: 'driver' }];
  const state = lookups({
    clusterroles: [{ metadata, rules: [{ apiGroups: [group], ...rule }] } as KubeObject],
    clusterrolebindings: [{ metadata, subjects, roleRef: { kind: 'ClusterRole', name: 'driver' } } as KubeObject],
  });
  const user = {
    name: 'system:serviceaccount:ns:driver',
    groups: [],
    extra: { 'authentication.kubernetes.io/node-name': [node] },
  };
  const request = attributes('resourceclaims', next, {
    operation: 'UPDATE',
    group,
    subresource: 'status',
    oldObject,
    user,
  });
  resourceClaimAdmission.admit?.(request, state);
  resourceClaimAdmission.validate?.(request, state);
}

describe('admission of resource.k8s.io', () => {
  const BINDING = { verbs: ['update'], resources: ['resourceclaims/binding'] };
  const driver = (verb: string, name = DEVICE.driver) => ({
    verbs: [verb],
    resources: ['resourceclaims/driver'],
    resourceNames: [name],
  });

  it('needs the right to bind for an allocation, and no more to take it back with what the driver reported', () => {
    assert.throws(
      () => write(claim({ allocation }), claim({}), driver('arbitrary-node:update')),
      /resourceclaims\/binding/,
    );
    write(claim({ allocation }), claim({}), BINDING);
    const freed = claim({ devices: [DEVICE] });
    write(freed, claim({ allocation, devices: [DEVICE] }), BINDING);
    assert.deepEqual(freed.status, {});
  });

  it('lets a driver report on its own devices, on its own node unless it may on any', () => {
    const report = (rule: object, node?: string) =>
      write(claim({ allocation, devices: [DEVICE] }), claim({ allocation }), rule, node);
    report(driver('associated-node:update'));
    report(driver('arbitrary-node:patch'), 'b');
    assert.throws(() => report(driver('associated-node:update'), 'b'), /resourceclaims\/driver/);
    assert.throws(() => report(driver('arbitrary-node:update', 'other.example.com')), /resourceclaims\/driver/);
    assert.throws(() => report(BINDING), /resourceclaims\/driver/);
  });

  it('gives a taint the time at which it was first sent', () => {
    const next = slice('a', [
      { key: 'old', effect: 'NoExecute' },
      { key: 'new', effect: 'NoExecute' },
    ]);
    const oldObject = slice('a', [{ key: 'old', effect: 'NoExecute', timeAdded: '1960-01-01T00:00:00Z' }]);
    resourceClaimAdmission.admit?.(
      attributes('resourceslices', next, { operation: 'UPDATE', group, oldObject }),
      lookups({}),
    );
    assert.deepEqual(
      next.spec.devices?.[0]?.taints?.map(({ timeAdded }) => timeAdded),
      ['1960-01-01T00:00:00Z', '1970-01-01T00:00:00Z'],
    );
  });

  it("keeps a node to its own slices, and from changing its pods' claims", () => {
    const admit = (resource: string, object: KubeObject, more: Partial<AdmissionAttributes>) =>
      nodeRestriction.admit?.(
        attributes(resource, object, { user: { name: 'system:node:a', groups: ['system:nodes'] }, ...more }),
        lookups({}),
      );
    admit('resourceslices', slice('a'), { group });
    assert.throws(() => admit('resourceslices', slice('b'), { group }), /same NodeName/);
    const oldObject = { metadata: { name: 'p' }, spec: { nodeName: 'a' } };
    const next = { ...oldObject, status: { resourceClaimStatuses: [{ name: 'gpu', resourceClaimName: 'foreign' }] } };
    assert.throws(
      () => admit('pods', next, { operation: 'UPDATE', subresource: 'status', oldObject }),
      /resource claim statuses/,
    );
  });
});
