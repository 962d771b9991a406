/** A peer that was away for longer than the retention of tombstones, with and without the memory to keep them. */
import assert from 'node:assert/strict';
import { WATERMARK_OBJECT, upToOf } from '../../src/store/replication/watermark.js';
import { SET_ASIDE_NOTE } from '../../src/api/skein/set-aside.js';
import { MAX_SEEN_TERMS } from '../../src/store/seen-writes.js';
import { stampMs } from '../../src/store/stamp.js';
import { SimCluster, type SimPeer } from '../simulator/sim-cluster.js';
import { CONFIGMAPS, PERSISTENTVOLUMECLAIMS } from '../../src/api/resource.js';
import { claim } from './absences.js';
import { configMap, requestOf } from './clients.js';

const RETENTION_MS = 10_000;

function longAbsence(isMemoryShort: boolean): void {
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
      .replica.list(CONFIGMAPS, 'default')
      .map(({ metadata }) => metadata.name);
  const createClaim = (i: number) =>
    write(i, { verb: 'create', resource: 'persistentvolumeclaims', name: '', object: claim('data') }, 201);
  const hasClaim = (i: number) => peer(i).replica.list(PERSISTENTVOLUMECLAIMS).length > 0;
  const collected = (i: number) => stampMs(upToOf(peer(i).replica.get(WATERMARK_OBJECT)));
  const note = () => peer(0).replica.get({ ...CONFIGMAPS, ...SET_ASIDE_NOTE });
  const listed = (isSetAside: boolean) =>
    peer(0)
      .replica.conflicts.filter(({ setAside }) => (setAside !== undefined) === isSetAside)
      .map(({ object }) => object.split('/').at(-1));
  /** `own` was created apart from the others. It is set aside only if a majority had to collect its tombstones. */
  function assertMerged(shared: string[], own: string): void {
    for (const i of [0, 1, 2]) assert.deepEqual(names(i), isMemoryShort ? shared : [...shared, own], `p${i}`);
    assert.deepEqual([listed(true), note() !== undefined], [isMemoryShort ? [own] : [], isMemoryShort]);
  }

  beforeEach(async () => {
    const settings = {
      tombstoneRetentionMs: RETENTION_MS,
      conflicts: { values: 4, bytes: 1e6 },
      ...(isMemoryShort && { tombstoneBytes: () => 0 }),
    };
    cluster = new SimCluster({ seed: 9, peers: 3, settings });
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

  /** If memory is short, that peer's watermark then covers everything that any side has created so far. */
  async function outlastRetention(i: number): Promise<void> {
    await cluster.clock.run(1_000);
    await create(i, 'passing');
    await remove(i, 'passing');
    await cluster.clock.run(2 * RETENTION_MS);
  }

  /** Restarts the sequencer while p2 is off. */
  async function overflowVersionVector(): Promise<void> {
    for (let term = 0; term <= MAX_SEEN_TERMS; term++) {
      const leader = cluster.leader ?? assert.fail('no sequencer');
      leader.crash();
      await cluster.until(leader.start());
      await regroup([0, 1]);
    }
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
    await outlastRetention(0);
    for (const i of [0, 1, 2]) assert.equal(peer(i).replica.tombstoneBytes === 0, isMemoryShort, `p${i}`);
    cluster.network.heal();
    await cluster.clock.run(() => cluster.isSettled());
    assertMerged(['kept'], 'own');
    assert.deepEqual(listed(false), ['changed']);
    await cluster.clock.run(() => cluster.peers.every(({ replica }) => replica.tombstoneBytes === 0));
  });

  it('loses nothing to newer conflicts', async () => {
    await cut();
    await create(2, 'own');
    await outlastRetention(0);
    await regroup([0, 1, 2]);
    await cut();
    for (const i of [0, 2]) {
      const data = Object.fromEntries(['a', 'b', 'c', 'd', 'e'].map((key) => [key, `p${i}`]));
      await write(i, { verb: 'patch', patch: 'merge', resource: 'configmaps', name: 'kept', object: { data } }, 200);
    }
    await regroup([0, 1, 2]);
    assert.equal(peer(0).replica.conflicts.length, 4);
    assertMerged(['changed', 'deleted-by-many', 'deleted-by-one', 'kept'], 'own');
  });

  it('costs the majority nothing that it created meanwhile', async () => {
    await cut();
    await create(0, 'theirs');
    await outlastRetention(2);
    await regroup([0, 1, 2]);
    assert.deepEqual([names(2).includes('theirs'), note()], [true, undefined]);
  });

  it('is no problem if it was switched off, however many terms it has missed', async () => {
    peer(2).crash({ powerLoss: true });
    await remove(0, 'deleted-by-many');
    await overflowVersionVector();
    await outlastRetention(0);
    // It boots alone, so it cannot catch up from the log.
    cluster.network.partition([[peer(0).id, peer(1).id], [peer(2).id]]);
    await cluster.until(peer(2).start());
    await cut();
    await regroup([0, 1, 2]);
    assert.deepEqual([names(2), note()], [['changed', 'deleted-by-one', 'kept'], undefined]);
    assert.deepEqual(listed(false), isMemoryShort ? ['deleted-by-many'] : []);
  });

  it('keeps what it created beside a claim', async () => {
    await cut();
    await create(2, 'password');
    await createClaim(2);
    await outlastRetention(0);
    await regroup([0, 1, 2]);
    assert.deepEqual([hasClaim(0), names(0).includes('password'), note()], [true, true, undefined]);
  });

  it('keeps it even if the merge is interrupted after the claim', async () => {
    await cut();
    await createClaim(2);
    // What pods own is merged last.
    const ownerReferences = [{ apiVersion: 'v1', kind: 'Pod', name: 'db', uid: 'db' }];
    for (let i = 0; i < 600; i++) {
      const object = { ...configMap(''), metadata: { name: `password-${i}`, ownerReferences } };
      await write(2, { verb: 'create', resource: 'configmaps', name: '', object }, 201);
    }
    const all = names(2);
    await outlastRetention(0);
    cluster.network.heal();
    await cluster.clock.run(() => hasClaim(0) || hasClaim(1));
    for (const one of cluster.peers) one.crash();
    for (const i of [0, 1]) await cluster.until(peer(i).start());
    await regroup([0, 1]);
    assert.ok(hasClaim(0) && names(0).length < all.length, 'the merge was interrupted');
    cluster.network.heal();
    await cluster.until(peer(2).start());
    await regroup([0, 1, 2]);
    assert.deepEqual([note(), names(0)], [undefined, all]);
  });

  it('brings no deleted claim back if it was switched off', async () => {
    await createClaim(0);
    await cluster.clock.run(RETENTION_MS);
    peer(2).crash({ powerLoss: true });
    const target = { resource: 'persistentvolumeclaims', name: 'data' };
    await write(0, { verb: 'patch', patch: 'merge', ...target, object: { metadata: { finalizers: null } } }, 200);
    await write(0, { verb: 'delete', ...target }, 200);
    await overflowVersionVector();
    await outlastRetention(0);
    cluster.network.partition([[peer(0).id, peer(1).id], [peer(2).id]]);
    await cluster.until(peer(2).start());
    await cut();
    await regroup([0, 1, 2]);
    assert.deepEqual([hasClaim(0), note(), listed(false)], [false, undefined, isMemoryShort ? ['data'] : []]);
  });

  for (const [restored, met] of [
    [2, [0, 1]],
    [2, [0]],
    [0, [2]],
  ] as const) {
    it(`keeps what p${restored} creates with an old disk and an old clock when it meets p${met.join(' and p')}`, async () => {
      const old = peer(restored).disk.contents;
      for (const one of cluster.peers) one.jump(3_600_000);
      await outlastRetention(1);
      peer(restored).crash();
      peer(restored).disk.restore(old);
      peer(restored).jump(-3_600_000);
      const rest = [0, 1, 2].filter((i) => i !== restored && !met.some((j) => j === i)).map((i) => [i]);
      cluster.network.partition([[restored], met, ...rest].map((side) => side.map((i) => peer(i).id)));
      await cluster.until(peer(restored).start());
      await regroup([restored], [...met], ...rest);
      await createClaim(restored);
      peer(restored).jump(3_600_000);
      await regroup([restored, ...met], ...rest);
      assert.ok(hasClaim(met[0]));
    });
  }

  it('brings nothing back from an old copy of its disk, even to a minority', async () => {
    const old = peer(2).disk.contents;
    await remove(0, 'deleted-by-many');
    await cluster.clock.run(() => cluster.peers.every((_, i) => collected(i) > 0));
    peer(2).crash();
    await overflowVersionVector();
    peer(2).disk.restore(old);
    cluster.network.partition(cluster.peers.map(({ id }) => [id]));
    await cluster.until(peer(2).start());
    await regroup([0], [1], [2]);
    assert.ok(names(2).includes('deleted-by-many'));
    await regroup([0, 2], [1]);
    assert.deepEqual([names(2), peer(2).replica.conflicts], [['changed', 'deleted-by-one', 'kept'], []]);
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
    await cluster.clock.run(2_000);
    assert.equal(collected(0) > 0, isMemoryShort);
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
    await outlastRetention(1);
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
    assertMerged(['changed', 'deleted-by-one', 'kept'], 'own');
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
}

describe('a peer that was away for longer than the retention of tombstones', function () {
  this.timeout(60_000);
  describe('which were kept for it', () => longAbsence(false));
  describe('which did not fit into memory', () => longAbsence(true));
});
