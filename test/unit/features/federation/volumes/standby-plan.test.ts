import assert from 'node:assert/strict';
import { SKEIN_DRIVER } from '../../../../../src/api/storage/claims.js';
import type { Node, PersistentVolumeClaim } from '../../../../../src/api/types/core-v1.js';
import {
  chooseNode,
  classProblem,
  quotaProblems,
} from '../../../../../src/features/federation/volumes/standby-plan.js';
import { stored } from '../../../../support/stored.js';

const claim = (name: string, storage: string, storageClassName = 'copied'): PersistentVolumeClaim => ({
  metadata: { name },
  spec: { storageClassName, resources: { requests: { storage } } },
});
const storageClass = { metadata: { name: 'copied' }, provisioner: SKEIN_DRIVER };
const node = (name: string, more: Partial<Node> = {}) =>
  stored<Node>({
    metadata: { name },
    status: { conditions: [{ type: 'Ready', status: 'True' }] },
    ...more,
  });

describe("a standby's plan for copies", () => {
  it('needs a class that can make a volume from a copy', () => {
    const data = claim('data', '1Gi');
    assert.equal(classProblem(data, storageClass), undefined);
    assert.match(classProblem(data, undefined) ?? '', /no StorageClass "copied"/);
    assert.match(classProblem(data, { ...storageClass, provisioner: 'other' }) ?? '', /not provisioned by/);
    assert.match(classProblem(data, { ...storageClass, parameters: { directory: 'true' } }) ?? '', /directories/);
    assert.notEqual(classProblem(claim('data', 'much'), storageClass), undefined);
    assert.notEqual(classProblem(claim('../data', '1Gi'), storageClass), undefined);
  });

  it("counts copies and the namespace's other claims against every quota", () => {
    const hard = { 'requests.storage': '10Gi', 'slow.storageclass.storage.k8s.io/persistentvolumeclaims': '0' };
    const claims = [claim('a', '5Gi'), claim('b', '4Gi'), claim('c', '3Gi'), claim('d', '0', 'slow')];
    const problems = quotaProblems(claims, [claim('own', '1Gi')], [{ metadata: { name: 'q' }, spec: { hard } }]);
    assert.deepEqual([...problems.keys()], ['c', 'd']);
    assert.equal(problems.get('c'), 'it exceeds requests.storage of ResourceQuota q');
  });

  it('keeps together what is together at the home, and spreads the rest over usable peers', () => {
    const nodes = [
      node('a', { metadata: { name: 'a', labels: { 'skein.dev/kubelet': 'worker' } } }),
      node('b', { spec: { unschedulable: true } }),
      node('c'),
      node('d'),
    ];
    const placed = [{ group: 'h1', node: 'c' }];
    const choose = (group: string, earlier?: string) => chooseNode({ group, earlier, storageClass }, placed, nodes);
    assert.deepEqual([choose('h1', 'd'), choose('h2'), choose('h2', 'c'), choose('h2', 'a')], ['c', 'd', 'c', 'd']);
  });
});
