import assert from 'node:assert/strict';
import { PODS } from '../../../../../src/api/resource.js';
import { VOLUMESNAPSHOTS, type VolumeSnapshot } from '../../../../../src/api/storage/snapshots.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../../../src/api/types/core-v1.js';
import {
  claimProtectionController,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  snapshotSourceProtectionController,
  volumeProtectionController,
} from '../../../../../src/control/controllers/volumeprotection/controller.js';
import { harness, type Harness } from '../harness.js';

const FINALIZER = 'kubernetes.io/pvc-protection';

describe('the protection of volumes in use', () => {
  let h: Harness;
  beforeEach(() => {
    h = harness();
  });
  afterEach(() => h.stop());

  const claim = (finalizers?: string[]): PersistentVolumeClaim => ({
    metadata: { namespace: 'ns', name: 'data', ...(finalizers ? { finalizers } : {}) },
    spec: { accessModes: ['ReadWriteOnce'] },
  });
  const user = (nodeName?: string): Pod => ({
    metadata: { namespace: 'ns', name: 'user' },
    spec: {
      containers: [{ name: 'c', image: 'x' }],
      volumes: [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }],
      ...(nodeName ? { nodeName } : {}),
    },
  });
  const claims = () => h.client.all(PERSISTENTVOLUMECLAIMS);

  it('keeps a claim until the last pod that uses it is gone', async () => {
    await h.client.create(PERSISTENTVOLUMECLAIMS, claim([FINALIZER]));
    await h.client.create(PODS, user('node-1'));
    await h.run(claimProtectionController(h));
    await h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', 'data');
    await h.clock.advance(1000);
    assert.equal(claims().length, 1);
    await h.client.delete(PODS, 'ns', 'user', { gracePeriodSeconds: 0 });
    await h.clock.advance(1000);
    assert.equal(claims().length, 0);
  });

  it('releases an ephemeral claim when its pod has shut down and only waits for it', async () => {
    const volumes = [{ name: 'data', ephemeral: { volumeClaimTemplate: { spec: {} } } }];
    const { metadata } = await h.client.create(PODS, {
      metadata: { namespace: 'ns', name: 'user', finalizers: ['foregroundDeletion'] },
      spec: { containers: [{ name: 'c', image: 'x' }], nodeName: 'node-1', volumes },
    });
    const ownerReferences = [
      { apiVersion: 'v1', kind: 'Pod', name: 'user', uid: metadata.uid ?? '', controller: true },
    ];
    const made = claim([FINALIZER]);
    await h.client.create(PERSISTENTVOLUMECLAIMS, {
      ...made,
      metadata: { ...made.metadata, name: 'user-data', ownerReferences },
    });
    await h.run(claimProtectionController(h));
    await h.client.delete(PODS, 'ns', 'user', { gracePeriodSeconds: 30 });
    await h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', 'user-data');
    await h.clock.advance(1000);
    assert.equal(claims().length, 1);
    await h.client.delete(PODS, 'ns', 'user', { gracePeriodSeconds: 0 });
    await h.clock.advance(1000);
    assert.deepEqual([claims().length, h.client.all(PODS).length], [0, 1]);
  });

  const endings: Record<string, (snapshot: VolumeSnapshot) => Promise<unknown>> = {
    'is ready': (snapshot) => h.client.updateStatus(VOLUMESNAPSHOTS, { ...snapshot, status: { readyToUse: true } }),
    'cannot begin': (snapshot) =>
      h.client.updateStatus(VOLUMESNAPSHOTS, { ...snapshot, status: { error: { message: 'no class' } } }),
    'has lost its content': (snapshot) => {
      const status = { boundVolumeSnapshotContentName: 'gone', error: { message: 'missing' } };
      return h.client.updateStatus(VOLUMESNAPSHOTS, { ...snapshot, status });
    },
    'is deleted': () => h.client.delete(VOLUMESNAPSHOTS, 'ns', 'last'),
  };
  for (const [what, end] of Object.entries(endings)) {
    it(`keeps a claim until its snapshot ${what}`, async () => {
      await h.client.create(PERSISTENTVOLUMECLAIMS, claim());
      const snapshot = await h.client.create(VOLUMESNAPSHOTS, {
        metadata: { namespace: 'ns', name: 'last' },
        spec: { source: { persistentVolumeClaimName: 'data' } },
      });
      await h.run(snapshotSourceProtectionController(h));
      await h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', 'data');
      await h.clock.advance(1000);
      assert.equal(claims().length, 1);
      await end(snapshot);
      await h.clock.advance(1000);
      assert.equal(claims().length, 0);
    });
  }

  it('does not wait for pods without a node', async () => {
    await h.client.create(PERSISTENTVOLUMECLAIMS, claim([FINALIZER]));
    await h.client.create(PODS, user());
    await h.run(claimProtectionController(h));
    await h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', 'data');
    await h.clock.advance(1000);
    assert.equal(claims().length, 0);
  });

  it('protects claims from before', async () => {
    await h.client.create(PERSISTENTVOLUMECLAIMS, claim());
    await h.run(claimProtectionController(h));
    await h.clock.advance(1000);
    assert.deepEqual(claims()[0]?.metadata.finalizers, [FINALIZER]);
  });

  it('keeps a volume while it is bound', async () => {
    const name = 'disk';
    const volume: PersistentVolume = { metadata: { name, finalizers: ['kubernetes.io/pv-protection'] }, spec: {} };
    const made = await h.client.create(PERSISTENTVOLUMES, volume);
    const bound = await h.client.updateStatus(PERSISTENTVOLUMES, {
      ...made,
      status: { phase: 'Bound' },
    });
    await h.run(volumeProtectionController(h));
    await h.client.delete(PERSISTENTVOLUMES, '', name);
    await h.clock.advance(1000);
    const [leaving] = h.client.all(PERSISTENTVOLUMES);
    assert.equal(leaving?.metadata.uid, bound.metadata.uid);
    assert.ok(leaving);
    await h.client.updateStatus(PERSISTENTVOLUMES, { ...leaving, status: { phase: 'Released' } });
    await h.clock.advance(1000);
    assert.deepEqual(h.client.all(PERSISTENTVOLUMES), []);
  });
});
