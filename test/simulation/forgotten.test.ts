/** A peer that was away longer than deletions are remembered, on simulated parts. */
import assert from 'node:assert/strict';
import { WATERMARK_OBJECT, upToOf } from '../../src/store/replication/watermark.js';
import { stampMs } from '../../src/store/stamp.js';
import { SimCluster, type SimPeer } from '../simulator/sim-cluster.js';
import { CONFIGMAPS } from '../../src/api/resource.js';
import { configMap, requestOf } from './clients.js';

const RETENTION_MS = 10_000;

describe('a peer that was away longer than deletions are remembered', function () {
  this.timeout(60_000);
  let sequence = 0;
  let cluster: SimCluster;
  const peer = (i: number) => cluster.peers[i] as SimPeer;

  async function write(i: number, part: Parameters<typeof requestOf>[1], code: number) {
    const id = `forgotten-${++sequence}`;
    const reply = await cluster.until(peer(i).replica.write(id, requestOf(id, part)));
    assert.equal(reply.code, code, JSON.stringify(reply.body));
  }
  const create = (i: number, name: string) =>
    write(i, { verb: 'create', resource: 'configmaps', name: '', object: configMap(name) }, 201);
  const remove = (i: number, name: string) => write(i, { verb: 'delete', resource: 'configmaps', name }, 200);
  const names = (i: number) =>
    peer(i)
      .replica.list(CONFIGMAPS)
      .map(({ metadata }) => metadata.name);
  const collected = (i: number) => stampMs(upToOf(peer(i).replica.get(WATERMARK_OBJECT)));

  beforeEach(async () => {
    cluster = new SimCluster({ seed: 9, peers: 3, settings: { tombstoneRetentionMs: RETENTION_MS } });
    await cluster.found();
    const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'default' } };
    await write(0, { verb: 'create', resource: 'namespaces', name: '', object: namespace }, 201);
    for (const name of ['deleted-by-many', 'deleted-by-one', 'kept', 'changed']) await create(0, name);
    await cluster.clock.run(RETENTION_MS);
    await cluster.clock.run(() => cluster.isSettled());
  });

  async function cut(): Promise<void> {
    cluster.network.partition([[peer(0).id, peer(1).id], [peer(2).id]]);
    await cluster.clock.run(() => peer(2).replica.view?.members.length === 1);
    await cluster.clock.run(() => peer(0).replica.view?.members.length === 2);
  }

  async function regroup(...sides: readonly number[][]): Promise<void> {
    cluster.network.heal();
    cluster.network.partition(sides.map((side) => side.map((i) => peer(i).id)));
    await cluster.clock.run(() => sides.every((side) => cluster.isSettled(side.map(peer))));
  }

  it('brings nothing back, keeps what it wrote, and its own deletions hold', async () => {
    await cut();
    await remove(0, 'deleted-by-many');
    await remove(0, 'changed');
    await remove(2, 'deleted-by-one');
    await create(2, 'own');
    await write(
      2,
      { verb: 'patch', patch: 'merge', resource: 'configmaps', name: 'changed', object: { data: { by: 'p2' } } },
      200,
    );
    const deletedMs = peer(0).life?.clock.nowMs() ?? 0;
    await cluster.clock.run(2 * RETENTION_MS);
    for (const i of [0, 1, 2]) assert.ok(collected(i) > deletedMs, `p${i} has forgotten`);
    cluster.network.heal();
    await cluster.clock.run(() => cluster.isSettled());
    for (const i of [0, 1, 2]) assert.deepEqual(names(i), ['changed', 'kept', 'own'], `p${i}`);
  });

  it('brings nothing back from its disk either', async () => {
    peer(2).crash({ powerLoss: true });
    await cluster.clock.run(() => peer(0).replica.view?.members.length === 2);
    await remove(0, 'deleted-by-many');
    await cluster.clock.run(2 * RETENTION_MS);
    await cluster.until(peer(2).start());
    await cluster.clock.run(() => cluster.isSettled());
    for (const i of [0, 1, 2]) assert.deepEqual(names(i), ['changed', 'deleted-by-one', 'kept'], `p${i}`);
  });

  it('brings nothing back if the cluster was quiet before it lost power', async () => {
    await create(0, 'last');
    await cluster.clock.run(8_000);
    peer(2).crash({ powerLoss: true });
    await remove(0, 'last');
    for (const one of cluster.peers) one.jump(21 * 24 * 3_600_000);
    await cluster.clock.run(() => collected(0) > 0);
    await cluster.clock.run(1_000);
    await cluster.until(peer(2).start());
    await cluster.clock.run(() => cluster.isSettled());
    for (const i of [0, 1, 2]) assert.ok(!names(i).includes('last'), `p${i}`);
  });

  it('keeps what it wrote when a returning peer joins it, and leaves again before it has caught up', async () => {
    peer(0).crash({ powerLoss: true });
    cluster.network.partition([[peer(0).id, peer(2).id], [peer(1).id]]);
    for (const i of [1, 2]) await cluster.clock.run(() => peer(i).replica.view?.members.length === 1);
    await create(2, 'own');
    await remove(1, 'deleted-by-many');
    await cluster.clock.run(2 * RETENTION_MS);
    const starting = peer(0).start();
    await cluster.clock.run(() => peer(2).replica.view?.voters.length === 2);
    peer(0).crash({ powerLoss: true });
    await cluster.until(starting);
    cluster.network.partition([[peer(0).id, peer(1).id], [peer(2).id]]);
    await cluster.until(peer(0).start());
    await cluster.clock.run(() => cluster.isSettled([peer(0), peer(1)]));
    assert.ok(!names(0).includes('own'), 'p0 had not caught up');
    cluster.network.heal();
    await cluster.clock.run(() => cluster.isSettled());
    for (const i of [0, 1, 2]) assert.deepEqual(names(i), ['changed', 'deleted-by-one', 'kept', 'own'], `p${i}`);
  });

  for (const [first, second, third] of [
    [0, 1, 2],
    [0, 2, 1],
    [1, 0, 2],
    [1, 2, 0],
    [2, 0, 1],
    [2, 1, 0],
  ] as const) {
    it(`keeps what p${first} wrote alone when p${second} takes it to p${third}`, async () => {
      await regroup([first], [second, third]);
      await create(first, 'own');
      await remove(third, 'deleted-by-many');
      await cluster.clock.run(2 * RETENTION_MS);
      await regroup([first], [second], [third]);
      await remove(third, 'deleted-by-one');
      await regroup([first, second], [third]);
      await cluster.clock.run(2 * RETENTION_MS);
      await regroup([first], [second], [third]);
      await regroup([first], [second, third]);
      assert.deepEqual(names(third), ['changed', 'kept', 'own']);
      await regroup([0, 1, 2]);
      for (const i of [0, 1, 2]) assert.deepEqual(names(i), ['changed', 'kept', 'own'], `p${i}`);
    });
  }

  for (const deleter of [0, 2]) {
    it(`brings nothing back that was written just before the cut, and that p${deleter} deleted`, async () => {
      await create(0, 'last');
      await cluster.clock.run(() => names(2).includes('last'));
      await cut();
      await remove(deleter, 'last');
      await cluster.clock.run(2 * RETENTION_MS);
      peer(deleter).crash({ powerLoss: true });
      await cluster.until(peer(deleter).start());
      await regroup([0, 1, 2]);
      for (const i of [0, 1, 2]) assert.ok(!names(i).includes('last'), `p${i}`);
    });

    it(`does not mix such an object with the one of its name that p${deleter} created later`, async () => {
      const uidAt = (i: number) =>
        peer(i)
          .replica.list(CONFIGMAPS)
          .find(({ metadata }) => metadata.name === 'last')?.metadata.uid;
      await create(0, 'last');
      await cluster.clock.run(() => names(2).includes('last'));
      await cut();
      await remove(deleter, 'last');
      await cluster.clock.run(2 * RETENTION_MS);
      await create(deleter, 'last');
      const uid = uidAt(deleter);
      await regroup([0, 1, 2]);
      for (const i of [0, 1, 2]) assert.equal(uidAt(i), uid, `p${i}`);
    });
  }

  for (const [writer, carrier, deleter] of [
    [0, 1, 2],
    [2, 1, 0],
    [1, 2, 0],
  ] as const) {
    it(`brings nothing back that p${deleter} got from p${writer} by way of p${carrier} and deleted`, async () => {
      await regroup([writer, carrier], [deleter]);
      await create(writer, 'carried');
      await create(writer, 'own');
      await cluster.clock.run(() => names(carrier).includes('own'));
      await regroup([writer], [carrier, deleter]);
      await create(writer, 'unseen');
      await regroup([writer], [carrier], [deleter]);
      await remove(deleter, 'carried');
      await cluster.clock.run(2 * RETENTION_MS);
      await regroup([writer, deleter], [carrier]);
      await regroup([0, 1, 2]);
      const kept = ['changed', 'deleted-by-many', 'deleted-by-one', 'kept', 'own', 'unseen'];
      for (const i of [0, 1, 2]) assert.deepEqual(names(i), kept, `p${i}`);
    });
  }

  it('is still told of deletions that are remembered', async () => {
    await cut();
    await remove(0, 'deleted-by-many');
    await cluster.clock.run(RETENTION_MS / 2);
    cluster.network.heal();
    await cluster.clock.run(() => cluster.isSettled());
    for (const i of [0, 1, 2]) assert.deepEqual(names(i), ['changed', 'deleted-by-one', 'kept'], `p${i}`);
  });
});
