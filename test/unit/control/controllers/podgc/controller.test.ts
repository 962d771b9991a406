import assert from 'node:assert/strict';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../../../../src/api/resource.js';
import { ANNOTATION, COPIES, SKEIN_DRIVER } from '../../../../../src/api/storage/claims.js';
import { VOLUME_RETAINED } from '../../../../../src/api/storage/reclaim.js';
import type { Pod } from '../../../../../src/api/types/core-v1.js';
import { podGcController } from '../../../../../src/control/controllers/podgc/controller.js';
import { harness, type Harness } from '../harness.js';

describe('pod garbage collector', () => {
  let h: Harness;
  beforeEach(async () => {
    h = harness();
    await h.run(podGcController(h, { terminatedThreshold: 2 }));
  });
  afterEach(() => h.stop());

  const names = () => h.client.all(PODS).map(({ metadata }) => metadata.name);
  const seed = (name: string, pod: Partial<Pod>, nodeName?: string) =>
    h.client.seed(PODS, {
      ...pod,
      metadata: { namespace: 'ns', name, ...pod.metadata },
      spec: { containers: [], ...(nodeName ? { nodeName } : {}) },
    });

  it('removes pods of nodes that are gone for a while, not those of nodes that exist', async () => {
    h.client.seed(NODES, { metadata: { name: 'here' } });
    seed('kept', { status: { phase: 'Running' } }, 'here');
    seed('orphan', { status: { phase: 'Running' } }, 'gone');
    await h.clock.advance(30_000);
    assert.deepEqual(names(), ['kept', 'orphan']);
    await h.clock.advance(60_000);
    assert.deepEqual(names(), ['kept']);
  });

  it('spares the pods of a node that its cache does not show yet', async () => {
    h.client.holdWatches();
    h.client.seed(NODES, { metadata: { name: 'new' } });
    seed('kept', { status: { phase: 'Running' } }, 'new');
    h.client.releaseWatches();
    await h.clock.advance(120_000);
    assert.deepEqual(names(), ['kept']);
  });

  it('removes the oldest finished pods beyond the threshold', async () => {
    h.client.seed(NODES, { metadata: { name: 'here' } });
    for (const [at, name] of ['a', 'b', 'c', 'd'].entries()) {
      const metadata = { namespace: 'ns', name, creationTimestamp: `2026-01-01T00:00:0${at}Z` };
      seed(name, { metadata, status: { phase: at % 2 ? 'Failed' : 'Succeeded' } }, 'here');
    }
    await h.clock.advance(25_000);
    assert.deepEqual(names(), ['c', 'd']);
  });

  it('stops a pod whose claim was provisioned on another node too, but none because of a changed label', async () => {
    const key = 'kubernetes.io/hostname';
    h.client.seed(PERSISTENTVOLUMECLAIMS, {
      metadata: { namespace: 'ns', name: 'data', uid: 'data', annotations: { [ANNOTATION.bindCompleted]: 'yes' } },
      spec: { volumeName: 'data' },
    });
    h.client.seed(PERSISTENTVOLUMES, {
      metadata: { name: 'data' },
      spec: {
        claimRef: { namespace: 'ns', name: 'data', uid: 'data' },
        csi: { driver: SKEIN_DRIVER, volumeHandle: 'data' },
        nodeAffinity: {
          required: { nodeSelectorTerms: [{ matchExpressions: [{ key, operator: 'In', values: ['home'] }] }] },
        },
      },
    });
    const owner = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web', uid: 'web', controller: true };
    for (const [name, label] of Object.entries({ home: 'changed', labeled: 'home', loser: 'loser' })) {
      h.client.seed(NODES, { metadata: { name, labels: { [key]: label } } });
      h.client.seed(PODS, {
        metadata: { namespace: 'ns', name, ownerReferences: [owner] },
        spec: {
          containers: [],
          nodeName: name,
          volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }],
        },
        status: { phase: 'Running' },
      });
    }
    await h.clock.advance(25_000);
    const live = h.client.all(PODS).flatMap(({ metadata }) => (metadata.deletionTimestamp ? [] : metadata.name));
    assert.deepEqual(live, ['home', 'labeled']);
  });

  it('stops the pods on a volume whose claim lost a merge, once there is a majority', async () => {
    for (const name of ['a', 'b', 'both', 'neither']) h.client.seed(NODES, { metadata: { name } });
    h.client.seed(PERSISTENTVOLUMECLAIMS, {
      metadata: { namespace: 'ns', name: 'data', uid: 'won', annotations: { [ANNOTATION.bindCompleted]: 'yes' } },
      spec: { volumeName: 'won' },
    });
    for (const [name, homes, reason] of [
      ['won', 'a,both', ''],
      ['lost', 'b,both', VOLUME_RETAINED],
    ] as const) {
      h.client.seed(PERSISTENTVOLUMES, {
        metadata: { name, annotations: { [COPIES]: homes } },
        spec: {
          claimRef: { namespace: 'ns', name: 'data', uid: name },
          csi: { driver: SKEIN_DRIVER, volumeHandle: name },
        },
        status: { reason },
      });
    }
    const owner = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web', uid: 'web', controller: true };
    const run = (name: string, nodeName: string, { namespace = 'ns', claimName = 'data', owners = [owner] } = {}) =>
      h.client.seed(PODS, {
        metadata: { namespace, name, ownerReferences: owners },
        spec: { containers: [], nodeName, volumes: [{ name: 'data', persistentVolumeClaim: { claimName } }] },
        status: { phase: 'Running' },
      });
    for (const node of ['a', 'b', 'both', 'neither']) run(node, node);
    run('other-claim', 'b', { claimName: 'other' });
    run('other-namespace', 'b', { namespace: 'other' });
    run('unowned', 'b', { owners: [] });
    const all = names();
    const live = () => h.client.all(PODS).flatMap(({ metadata }) => (metadata.deletionTimestamp ? [] : metadata.name));
    h.majority.set(false);
    await h.clock.advance(45_000);
    assert.deepEqual(live(), all);
    h.majority.set(true);
    await h.clock.advance(25_000);
    assert.deepEqual(
      live(),
      all.filter((name) => name !== 'b'),
    );
  });

  it('removes pods that are being deleted and never had a node', async () => {
    seed('stuck', { metadata: { namespace: 'ns', name: 'stuck', deletionTimestamp: '2026-01-01T00:00:00Z' } });
    await h.clock.advance(25_000);
    assert.deepEqual(names(), []);
  });
});
