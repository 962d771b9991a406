/** Names that have several incarnations, locks, and policies that objects inherit: in a simulated cluster. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../src/api/object.js';
import type { ConfigMap, PersistentVolumeClaim, Pod } from '../../src/api/types/core-v1.js';
import { SimCluster, type SimPeer } from '../simulator/sim-cluster.js';
import { assertDocumented } from '../unit/store/merge-table.js';
import { claim } from './absences.js';
import { configMap, keyOf, NAMESPACE, requestOf } from './clients.js';

type Part = Parameters<typeof requestOf>[1];

const CLAIMS = 'persistentvolumeclaims';
const DAY_MS = 24 * 3_600_000;
const [MAJORITY, MINORITY] = [0, 2];

describe('a merge of objects whose identity matters', function () {
  this.timeout(60_000);
  let sequence = 0;
  let cluster: SimCluster;
  const peer = (i: number) => cluster.peers[i] as SimPeer;

  async function send(i: number, part: Part) {
    const id = `incarnation-${++sequence}`;
    const reply = await cluster.until(peer(i).replica.write(id, requestOf(id, part)));
    // Longer than clocks differ, so that the next write is later on either side.
    await cluster.clock.run(300);
    return reply;
  }
  async function write(i: number, part: Part): Promise<KubeObject> {
    const reply = await send(i, part);
    assert.ok(reply.code < 300, JSON.stringify(reply.body));
    return reply.body as KubeObject;
  }
  const creation = (resource: string, object: object): Part => ({ verb: 'create', resource, name: '', object });
  const change = (resource: string, name: string, object: object, subresource = ''): Part => ({
    verb: 'patch',
    patch: 'merge',
    resource,
    name,
    object,
    subresource,
  });
  async function removeClaim(i: number): Promise<void> {
    await write(i, change(CLAIMS, 'data', { metadata: { finalizers: null } }));
    await write(i, { verb: 'delete', resource: CLAIMS, name: 'data' });
  }
  const shownClaim = () => peer(MINORITY).replica.get(keyOf(CLAIMS, 'data')) as PersistentVolumeClaim | undefined;
  const dataOf = (resource: string, name: string) =>
    (peer(0).replica.get(keyOf(resource, name)) as ConfigMap).data?.['of'] ?? '';
  const reports = () =>
    peer(0).replica.conflicts.map(
      ({ conflict: { path, kept, dropped } }) => `${path}: ${String(kept.value)} over ${String(dropped[0]?.value)}`,
    );

  async function split(afterMs = 7_000): Promise<void> {
    await cluster.clock.run(afterMs);
    cluster.network.partition([[peer(0).id, peer(1).id], [peer(2).id]]);
    await cluster.clock.run(() => cluster.isWhole([peer(2)]) && cluster.isWhole([peer(0), peer(1)]));
  }
  async function heal(): Promise<void> {
    cluster.network.heal();
    await cluster.clock.run(() => cluster.isSettled());
  }
  async function pass(ms: number): Promise<void> {
    for (const one of cluster.peers) one.jump(ms);
    await cluster.clock.run(3_000);
  }
  const rule = (text: string, run: () => Promise<void>) =>
    it(text, async () => {
      assertDocumented(`in a cluster, ${text}`);
      await run();
    });

  beforeEach(async () => {
    cluster = new SimCluster({ seed: 21, peers: 3, settings: { tombstoneBytes: () => 0 } });
    await cluster.found();
    await write(0, creation('namespaces', { apiVersion: 'v1', kind: 'Namespace', metadata: { name: NAMESPACE } }));
  });

  for (const [side, name] of [
    [MAJORITY, 'the others'],
    [MINORITY, 'a peer that was away'],
  ] as const) {
    it(`keeps the claim that ${name} created under a name whose deletion is forgotten`, async () => {
      await write(0, creation(CLAIMS, claim('data', 'old')));
      await split();
      // As a controller does when its peer boots alone; the record is then sent in any case.
      await write(MAJORITY + MINORITY - side, change(CLAIMS, 'data', { status: { phase: 'Lost' } }, 'status'));
      await removeClaim(side);
      await pass(10 * DAY_MS);
      const { metadata } = await write(side, creation(CLAIMS, claim('data', 'new')));
      await pass(11 * DAY_MS);
      await heal();
      const { metadata: shown, spec, status } = shownClaim() ?? assert.fail('it is gone');
      assert.deepEqual([shown.uid, spec?.volumeName, status?.phase], [metadata.uid, 'new', 'Pending']);
    });
  }

  it('does not bring back an object whose deletion is forgotten because its status was written', async () => {
    await write(0, creation(CLAIMS, claim('data', 'old')));
    await split();
    await removeClaim(MAJORITY);
    await pass(10 * DAY_MS);
    await write(MINORITY, change(CLAIMS, 'data', { status: { phase: 'Lost' } }, 'status'));
    await heal();
    assert.equal(shownClaim(), undefined);
  });

  rule(
    'a claim created on both sides: one survives whole, a bound one first, then that of the majority; reported with the other’s volume',
    async () => {
      await split();
      await write(MINORITY, creation(CLAIMS, claim('data', 'few')));
      const { metadata } = await write(MAJORITY, creation(CLAIMS, claim('data', 'many')));
      await write(MAJORITY, change(CLAIMS, 'data', { status: { phase: 'Bound' } }, 'status'));
      await write(MINORITY, change(CLAIMS, 'data', { status: { phase: 'Lost' } }, 'status'));
      await write(MINORITY, creation(CLAIMS, claim('bound', 'used')));
      await write(MAJORITY, creation(CLAIMS, claim('bound')));
      await heal();
      const { metadata: shown, spec, status } = shownClaim() ?? assert.fail('it is gone');
      assert.deepEqual([shown.uid, spec?.volumeName, status?.phase], [metadata.uid, 'many', 'Bound']);
      assert.ok(reports().includes('spec.volumeName: many over few'), reports().join('\n'));
      assert.equal((peer(0).replica.get(keyOf(CLAIMS, 'bound')) as PersistentVolumeClaim).spec?.volumeName, 'used');
    },
  );

  it('keeps each password with the volume that was initialized with it', async () => {
    // An application's name says on which sides its claim is bound.
    const apps = { few: [MINORITY], many: [MAJORITY], both: [MAJORITY, MINORITY] };
    await split();
    for (const [name, boundOn] of Object.entries(apps)) {
      for (const side of [MAJORITY, MINORITY]) {
        const envFrom = [{ secretRef: { name } }, { configMapRef: { name } }];
        const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: name } }];
        const spec = { containers: [{ name: 'c', image: 'i', envFrom }], volumes };
        await write(side, creation('secrets', { metadata: { name }, stringData: { of: `${name}-${side}` } }));
        await write(side, creation('configmaps', configMap(name, { of: `${name}-${side}` })));
        await write(side, creation(CLAIMS, claim(name, boundOn.includes(side) ? `${name}-${side}` : undefined)));
        await write(side, creation('pods', { metadata: { name: `${name}-${side}` }, spec }));
      }
    }
    await heal();
    for (const [name, [side]] of Object.entries(apps)) {
      const volume = (peer(0).replica.get(keyOf(CLAIMS, name)) as PersistentVolumeClaim).spec?.volumeName;
      const kept = `${name}-${side}`;
      assert.deepEqual([volume, atob(dataOf('secrets', name)), dataOf('configmaps', name)], [kept, kept, kept]);
    }
  });

  it('keeps a password that no pod names with the volumes of its namespace', async () => {
    await split();
    await write(MINORITY, creation('secrets', { metadata: { name: 'db' }, stringData: { of: 'few' } }));
    await write(MINORITY, creation(CLAIMS, claim('data', 'few')));
    await write(MAJORITY, creation('secrets', { metadata: { name: 'db' }, stringData: { of: 'many' } }));
    await write(MAJORITY, creation(CLAIMS, claim('data')));
    await heal();
    assert.deepEqual([shownClaim()?.spec?.volumeName, atob(dataOf('secrets', 'db'))], ['few', 'few']);
  });

  it('lets no unrelated claim decide the password of an older volume', async () => {
    await write(0, creation(CLAIMS, claim('data', 'old')));
    await split();
    await write(MINORITY, creation('secrets', { metadata: { name: 'db' }, stringData: { of: 'few' } }));
    await write(MINORITY, creation(CLAIMS, claim('unrelated', 'few')));
    await write(MAJORITY, creation('secrets', { metadata: { name: 'db' }, stringData: { of: 'many' } }));
    const containers = [{ name: 'c', image: 'i', envFrom: [{ secretRef: { name: 'db' } }] }];
    const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
    await write(MAJORITY, creation('pods', { metadata: { name: 'db' }, spec: { containers, volumes } }));
    await heal();
    assert.equal(atob(dataOf('secrets', 'db')), 'many');
  });

  it('keeps the claim of a namespace over one whose namespace is being deleted', async () => {
    await split();
    for (const [side, volume] of [
      [MAJORITY, 'many'],
      [MINORITY, 'few'],
    ] as const) {
      await write(side, creation('namespaces', { metadata: { name: 'blog' } }));
      await write(side, {
        ...creation(CLAIMS, { ...claim('data', volume), metadata: { name: 'data' } }),
        namespace: 'blog',
      });
    }
    await write(MAJORITY, { verb: 'delete', resource: 'namespaces', name: 'blog' });
    await heal();
    const kept = peer(0).replica.get({ ...keyOf(CLAIMS, 'data'), namespace: 'blog' }) as PersistentVolumeClaim;
    assert.equal(kept.spec?.volumeName, 'few');
  });

  it('never shows an object before its namespace or its owner', async () => {
    await split();
    const names = ['a', 'b', 'c', 'd', 'e', 'f'];
    for (const namespace of names) {
      await write(MINORITY, creation('namespaces', { metadata: { name: namespace } }));
      const create = (metadata: object) => write(MINORITY, { ...creation('secrets', { metadata }), namespace });
      const { uid } = (await create({ name: 'owner' })).metadata;
      await create({ name: 'owned', ownerReferences: [{ apiVersion: 'v1', kind: 'Secret', name: 'owner', uid }] });
    }
    await heal();
    const revisionOf = (resource: string, namespace: string, name: string) =>
      Number(peer(0).replica.get({ group: '', resource, namespace, name })?.metadata.resourceVersion);
    for (const name of names) {
      assert.ok(revisionOf('namespaces', '', name) < revisionOf('secrets', name, 'owner'), name);
      assert.ok(revisionOf('secrets', name, 'owner') < revisionOf('secrets', name, 'owned'), name);
    }
  });

  rule('one claim bound to a different volume on each side: the majority’s binding wins; reported', async () => {
    await write(0, creation(CLAIMS, claim('data')));
    await split();
    await write(MAJORITY, change(CLAIMS, 'data', { spec: { volumeName: 'many' } }));
    await write(MINORITY, change(CLAIMS, 'data', { spec: { volumeName: 'few' } }));
    await heal();
    assert.equal(shownClaim()?.spec?.volumeName, 'many');
    assert.deepEqual(reports(), ['spec.volumeName: many over few']);
  });

  rule('a claim created on one side, another of its name created and deleted on the other: it is kept', async () => {
    await split();
    await write(MAJORITY, creation(CLAIMS, claim('data', 'many')));
    await write(MINORITY, creation(CLAIMS, claim('data', 'few')));
    await removeClaim(MINORITY);
    await heal();
    assert.equal(shownClaim()?.spec?.volumeName, 'many');
  });

  it('reports no conflict on a StatefulSet’s pod that only the majority changed, and keeps its node’s status', async () => {
    const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'set', controller: true }];
    const spec = { nodeName: peer(MINORITY).id, containers: [{ name: 'c', image: 'i' }] };
    await write(0, creation('pods', { metadata: { name: 'db-0', ownerReferences }, spec }));
    await cluster.clock.run(7_000);
    await write(0, change('pods', 'db-0', { metadata: { labels: { role: 'replica' } } }));
    await split(0);
    await write(MAJORITY, change('pods', 'db-0', { metadata: { labels: { role: 'master' } } }));
    await write(MINORITY, change('pods', 'db-0', { status: { message: 'runs' } }, 'status'));
    const smuggled = change('pods', 'db-0', { metadata: { labels: { role: 'other' } } }, 'status');
    assert.equal((await send(MINORITY, smuggled)).code, 503);
    await heal();
    const { metadata, status } = peer(0).replica.get(keyOf('pods', 'db-0')) as Pod;
    assert.deepEqual([metadata.labels, status?.message], [{ role: 'master' }, 'runs']);
    assert.deepEqual(reports(), []);
  });

  it('lets only the majority create, take, renew or delete a leader lock', async () => {
    const annotations = (leader: string) => ({ leader, ttl: '20', acquireTime: 't', renewTime: 't' });
    const lock = (name: string, leader: string) => ({ metadata: { name, annotations: annotations(leader) } });
    await write(0, creation('configmaps', lock('pg-leader', 'pg-2')));
    await write(0, creation('endpoints', { metadata: { name: 'pg' } }));
    await split();
    const attempts: Part[] = [
      change('configmaps', 'pg-leader', lock('pg-leader', 'pg-2')),
      change('configmaps', 'pg-leader', { metadata: { annotations: null } }),
      { verb: 'delete', resource: 'configmaps', name: 'pg-leader' },
      creation('configmaps', lock('other-leader', 'other-2')),
      change('endpoints', 'pg', lock('pg', 'pg-2')),
    ];
    for (const part of attempts) assert.equal((await send(MINORITY, part)).code, 503, JSON.stringify(part));
    await write(MAJORITY, change('configmaps', 'pg-leader', lock('pg-leader', 'pg-0')));
    await heal();
    assert.equal(
      peer(MINORITY).replica.get(keyOf('configmaps', 'pg-leader'))?.metadata.annotations?.['leader'],
      'pg-0',
    );
    assert.deepEqual(reports(), []);
  });

  it('reports what a minority wrote in a namespace that the majority marked meanwhile', async () => {
    await write(0, creation('configmaps', configMap('state', { by: 'nobody' })));
    await split();
    const annotations = { 'skein.dev/partition': 'majority' };
    await write(MAJORITY, change('namespaces', NAMESPACE, { metadata: { annotations } }));
    await write(MAJORITY, change('configmaps', 'state', { data: { by: 'many' } }));
    await write(MINORITY, change('configmaps', 'state', { data: { by: 'few' } }));
    await heal();
    assert.deepEqual(reports(), ['data.by: many over few']);
    await split();
    assert.equal((await send(MINORITY, change('configmaps', 'state', { data: { by: 'few' } }))).code, 503);
  });
});
