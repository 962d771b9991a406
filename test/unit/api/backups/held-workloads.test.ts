import assert from 'node:assert/strict';
import { HeldWorkloads } from '../../../../src/api/backups/held-workloads.js';
import type { SavedPath } from '../../../../src/api/backups/resources.js';
import { namedMachines } from '../../../../src/api/placement/named-machines.js';
import type { Json } from '../../../e2e/harness/api.js';

const saved = (node: string) => ({ namespace: 'shop', node, path: '/srv/db', claim: `path-${node}` }) as SavedPath;
const volumes = [{ name: 'v', hostPath: { path: '/srv/db/base' } }];
const tiedTo = (node: string) => {
  const nodeSelectorTerms = [{ matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [node] }] }];
  return { affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } } } };
};

function restored(workloads: HeldWorkloads, resource: string, pod: Json, more: Json = {}) {
  const metadata = { namespace: 'shop', name: 'db', uid: 'u', ...more };
  const object = { kind: 'Set', metadata, spec: { replicas: 2, template: { spec: pod } } };
  const { spec }: Json = workloads.rewrite({ group: 'apps', resource, object });
  return [spec.replicas, ...namedMachines(spec.template.spec)];
}

describe('the workloads of a restored cluster', () => {
  it("wait only for their own machine's path, and follow its new name", () => {
    const workloads = new HeldWorkloads([saved('a'), saved('b')], new Map([['a', 'new']]));
    assert.deepEqual(restored(workloads, 'statefulsets', { volumes, ...tiedTo('a') }), [0, 'new']);
    assert.deepEqual(restored(workloads, 'statefulsets', tiedTo('a')), [2, 'new']);
    assert.deepEqual(restored(workloads, 'statefulsets', { volumes, ...tiedTo('c') }), [2, 'c']);
    assert.deepEqual(
      workloads.held.map(({ paths, start }) => [paths, start]),
      [[['path-a'], '{"spec":{"replicas":2},"metadata":{"annotations":{"backup.skein.dev/held":null}}}']],
    );
    assert.deepEqual(workloads.warnings, []);
  });

  it('are tied to the machine that gets their files, and a Deployment starts its own ReplicaSet', () => {
    const workloads = new HeldWorkloads([saved('a')], new Map());
    const ownerReferences = [{ kind: 'Deployment', controller: true }];
    assert.deepEqual(restored(workloads, 'deployments', { volumes }), [0, 'a']);
    assert.deepEqual(restored(workloads, 'replicasets', { volumes }, { ownerReferences }), [0, 'a']);
    assert.equal(workloads.held.map(({ resource }) => resource).join(), 'deployments');
    assert.deepEqual(workloads.warnings, ['Set shop/db gets a node selector for a, where its files are restored']);
  });

  it('wait for the outermost path, whichever namespace has saved it', () => {
    const outer = { ...saved('a'), namespace: 'files', path: '/srv', claim: 'outer' };
    const workloads = new HeldWorkloads([saved('a'), outer], new Map());
    assert.deepEqual(restored(workloads, 'statefulsets', { volumes }), [0, 'a']);
    assert.deepEqual(restored(workloads, 'statefulsets', { volumes }, { namespace: 'reader' }), [0]);
    assert.deepEqual([workloads.paths, workloads.held.flatMap(({ paths }) => paths)], [[outer], ['outer', 'outer']]);
  });

  it('cannot have the same path of two machines on one', () => {
    assert.throws(
      () => new HeldWorkloads([saved('a'), saved('b')], new Map([['a', 'b']])),
      /both go to \/srv\/db on b/,
    );
  });
});
