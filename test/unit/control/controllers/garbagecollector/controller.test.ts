import assert from 'node:assert/strict';
import { DEFINITIONS } from '../../../../../src/api/customresources/status.js';
import { isNotFound } from '../../../../../src/api/errors.js';
import type { KubeObject } from '../../../../../src/api/object.js';
import {
  CONFIGMAPS,
  NAMESPACES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PODS,
  REPLICASETS,
  SECRETS,
} from '../../../../../src/api/resource.js';
import { garbageCollector } from '../../../../../src/control/controllers/garbagecollector/controller.js';
import { harness, type Harness } from '../harness.js';

describe('garbage collector', () => {
  let h: Harness;
  beforeEach(async () => {
    h = harness();
    await h.run(
      garbageCollector(h, { resources: [CONFIGMAPS, SECRETS, PODS, REPLICASETS, NODES, PERSISTENTVOLUMECLAIMS] }),
    );
  });
  afterEach(() => h.stop());

  const refTo = (owner: KubeObject, block = true) => ({
    apiVersion: owner.apiVersion ?? '',
    kind: owner.kind ?? '',
    name: owner.metadata.name ?? '',
    uid: owner.metadata.uid ?? '',
    blockOwnerDeletion: block,
  });
  const map = (name: string, namespace = 'ns') => h.client.create(CONFIGMAPS, { metadata: { namespace, name } });
  const secret = (name: string, owners: KubeObject[], finalizers?: string[], namespace = 'ns') =>
    h.client.create(SECRETS, {
      metadata: {
        namespace,
        name,
        ownerReferences: owners.map((owner) => refTo(owner)),
        ...(finalizers ? { finalizers } : {}),
      },
    });
  const exists = async (resource: typeof SECRETS, name: string, namespace = 'ns') => {
    try {
      await h.client.get(resource, namespace, name);
      return true;
    } catch (error) {
      if (isNotFound(error)) return false;
      throw error;
    }
  };

  it('deletes dependents, through several levels, after their owner', async () => {
    const owner = await map('owner');
    const child = await secret('child', [owner]);
    await h.client.create(CONFIGMAPS, {
      metadata: { namespace: 'ns', name: 'grandchild', ownerReferences: [refTo(child)] },
    });
    await h.clock.advance(10);
    assert.ok(await exists(SECRETS, 'child'));
    await h.client.delete(CONFIGMAPS, 'ns', 'owner', { propagationPolicy: 'Background' });
    await h.clock.advance(100);
    assert.deepEqual([...h.client.all(SECRETS), ...h.client.all(CONFIGMAPS)], []);
  });

  it('keeps what has another owner, and drops the reference to the one that is gone', async () => {
    const [a, b] = [await map('a'), await map('b')];
    await secret('child', [a, b]);
    await h.client.delete(CONFIGMAPS, 'ns', 'a');
    await h.clock.advance(100);
    const child = await h.client.get(SECRETS, 'ns', 'child');
    assert.deepEqual(
      child.metadata.ownerReferences?.map(({ name }) => name),
      ['b'],
    );
  });

  it('passes a Secret, and nothing else, to the namesake of an owner that nobody deleted', async () => {
    const survivor = await map('owner');
    const loser = { ...survivor, metadata: { ...survivor.metadata, uid: 'lost-in-a-merge' } };
    await secret('password', [loser]);
    await h.client.create(CONFIGMAPS, {
      metadata: { namespace: 'ns', name: 'other', ownerReferences: [refTo(loser)] },
    });
    await h.clock.advance(100);
    assert.deepEqual((await h.client.get(SECRETS, 'ns', 'password')).metadata.ownerReferences, [refTo(survivor)]);
    assert.equal(await exists(CONFIGMAPS, 'other'), false);
    await h.client.delete(CONFIGMAPS, 'ns', 'owner');
    await h.clock.advance(100);
    assert.equal(await exists(SECRETS, 'password'), false);
  });

  for (const [readyReplicas, isKept] of [
    [1, true],
    [2, false],
  ] as const) {
    it(`${isKept ? 'passes' : 'does not pass'} a pod with data to a ReplicaSet with ${readyReplicas} of 2 replicas`, async () => {
      const metadata = { namespace: 'ns', name: 'web' };
      const set = await h.client.create(REPLICASETS, { metadata, spec: { replicas: 2, selector: {} } });
      await h.client.updateStatus(REPLICASETS, { ...set, status: { replicas: 2, readyReplicas } });
      const pod = await h.client.create(PODS, { metadata });
      await h.client.create(PERSISTENTVOLUMECLAIMS, { metadata: { ...metadata, ownerReferences: [refTo(pod)] } });
      await h.clock.advance(100);
      const ownerReferences = [{ ...refTo(set), uid: 'replaced-in-a-merge' }];
      await h.client.patch(PODS, 'ns', 'web', 'merge', { metadata: { ownerReferences } });
      await h.clock.advance(100);
      const owners = h.client.all(PODS).flatMap((one) => one.metadata.ownerReferences);
      assert.deepEqual(owners, isKept ? [refTo(set)] : []);
    });
  }

  it('deletes a dependent again when a merge has undone its deletion', async () => {
    const child = await secret('child', [await map('owner')], ['example.com/slow']);
    await h.client.delete(CONFIGMAPS, 'ns', 'owner');
    await h.clock.advance(100);
    const deleted = await h.client.get(SECRETS, 'ns', 'child');
    assert.ok(deleted.metadata.deletionTimestamp);
    h.client['record']('MODIFIED', SECRETS, structuredClone(child), deleted);
    assert.equal(h.client.all(SECRETS)[0]?.metadata.deletionTimestamp, undefined);
    await h.clock.advance(100);
    assert.ok(h.client.all(SECRETS)[0]?.metadata.deletionTimestamp);
  });

  it('goes by uid: an owner of the same name is another owner', async () => {
    const owner = await map('owner');
    h.client.holdWatches();
    await h.client.delete(CONFIGMAPS, 'ns', 'owner');
    await map('owner');
    await secret('child', [owner]);
    h.client.releaseWatches();
    await h.clock.advance(100);
    assert.equal(await exists(SECRETS, 'child'), false);
  });

  it('orphans when asked to', async () => {
    const owner = await map('owner');
    await secret('child', [owner]);
    await h.clock.advance(10);
    await h.client.delete(CONFIGMAPS, 'ns', 'owner', { propagationPolicy: 'Orphan' });
    await h.clock.advance(100);
    assert.equal(await exists(CONFIGMAPS, 'owner'), false);
    const child = await h.client.get(SECRETS, 'ns', 'child');
    assert.equal(child.metadata.ownerReferences, undefined);
  });

  it('in the foreground, the owner outlives the dependents that block it', async () => {
    const owner = await map('owner');
    await secret('slow', [owner], ['test/hold']);
    await h.clock.advance(10);
    await h.client.delete(CONFIGMAPS, 'ns', 'owner', { propagationPolicy: 'Foreground' });
    await h.clock.advance(100);
    assert.ok((await h.client.get(SECRETS, 'ns', 'slow')).metadata.deletionTimestamp);
    assert.ok(await exists(CONFIGMAPS, 'owner'));
    await h.client.patch(SECRETS, 'ns', 'slow', 'merge', { metadata: { finalizers: null } });
    await h.clock.advance(100);
    assert.equal(await exists(CONFIGMAPS, 'owner'), false);
  });

  it('in the foreground, objects that own each other in a ring all go', async () => {
    const names = ['a', 'b', 'c'];
    const ring = [];
    for (const name of names) ring.push(await map(name));
    for (const [i, name] of names.entries()) {
      const owner = ring[(i + 2) % 3] as KubeObject;
      await h.client.patch(CONFIGMAPS, 'ns', name, 'merge', { metadata: { ownerReferences: [refTo(owner)] } });
    }
    await h.clock.advance(10);
    await h.client.delete(CONFIGMAPS, 'ns', 'a', { propagationPolicy: 'Foreground' });
    await h.clock.advance(100);
    assert.deepEqual(h.client.all(CONFIGMAPS), []);
  });

  it('looks for namespaced owners in the namespace of the dependent alone', async () => {
    const elsewhere = await map('owner', 'other');
    await secret('child', [elsewhere]);
    const node = await h.client.create(NODES, {
      metadata: { name: 'node', ownerReferences: [refTo(elsewhere)] },
    });
    await h.clock.advance(100);
    assert.equal(await exists(SECRETS, 'child'), false);
    assert.ok(await exists(NODES, node.metadata.name ?? '', ''));
  });

  it('leaves alone what is owned by a kind it does not know', async () => {
    await secret('child', [{ apiVersion: 'x.example/v1', kind: 'Widget', metadata: { name: 'w', uid: 'some-uid' } }]);
    await h.clock.advance(100);
    assert.ok(await exists(SECRETS, 'child'));
  });
});

describe('garbage collector, of what a merge left without a namespace', () => {
  let h: Harness;
  beforeEach(() => {
    h = harness();
  });
  afterEach(() => h.stop());
  const namesOf = () => h.client.all(CONFIGMAPS).map(({ metadata }) => metadata.name ?? '');

  it('deletes it, whether the object or the deletion of the namespace comes first', async () => {
    await h.run(garbageCollector(h, { resources: [NAMESPACES, CONFIGMAPS] }));
    await h.client.create(NAMESPACES, { metadata: { name: 'here' } });
    await h.client.create(NAMESPACES, { metadata: { name: 'going' } });
    await h.client.create(CONFIGMAPS, { metadata: { namespace: 'here', name: 'kept' } });
    await h.client.create(CONFIGMAPS, { metadata: { namespace: 'going', name: 'early' } });
    await h.clock.advance(100);
    assert.deepEqual(new Set(namesOf()), new Set(['early', 'kept']));
    await h.client.delete(NAMESPACES, '', 'going');
    const { spec: _, ...released } = await h.client.get(NAMESPACES, '', 'going');
    await h.client.update(NAMESPACES, { ...released, spec: { finalizers: [] } }, { subresource: 'finalize' });
    await h.client.create(CONFIGMAPS, { metadata: { namespace: 'going', name: 'late' } });
    await h.clock.advance(100);
    assert.deepEqual(namesOf(), ['kept']);
  });

  it('finds it at its start', async () => {
    await h.client.create(CONFIGMAPS, { metadata: { namespace: 'gone', name: 'left' } });
    await h.run(garbageCollector(h, { resources: [NAMESPACES, CONFIGMAPS] }));
    await h.clock.advance(100);
    assert.deepEqual(namesOf(), []);
  });
});

describe('an orphan deletion', () => {
  it('keeps the dependents of a custom resource that is listed late', async () => {
    const widgets = { group: 'example.com', version: 'v1', resource: 'widgets', kind: 'Widget', namespaced: true };
    const h = harness();
    await h.client.create(DEFINITIONS, { metadata: { name: 'widgets.example.com' } });
    const owner = await h.client.create(CONFIGMAPS, { metadata: { namespace: 'ns', name: 'owner' } });
    const ownerReferences = [{ apiVersion: 'v1', kind: 'ConfigMap', name: 'owner', uid: owner.metadata.uid ?? '' }];
    await h.client.create<KubeObject>(widgets, { metadata: { namespace: 'ns', name: 'kept', ownerReferences } });
    await h.client.delete(CONFIGMAPS, 'ns', 'owner', { propagationPolicy: 'Orphan' });
    const listing = Promise.withResolvers<void>();
    const list = h.client.list.bind(h.client);
    h.client.list = async (resource, options) => {
      if (resource === widgets) await listing.promise;
      return list(resource, options);
    };
    try {
      await h.run(garbageCollector(h, { resources: [CONFIGMAPS, DEFINITIONS], customResources: () => [widgets] }));
      await h.clock.advance(2_000);
      listing.resolve();
      await h.clock.advance(2_000);
      const left = h.client.all<KubeObject>(widgets).map(({ metadata }) => [metadata.name, metadata.ownerReferences]);
      assert.deepEqual(left, [['kept', undefined]]);
      assert.deepEqual(h.client.all(CONFIGMAPS), []);
    } finally {
      listing.resolve();
      await h.stop();
    }
  });
});
