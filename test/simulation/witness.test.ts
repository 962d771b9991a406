/** Two machines and a witness: either machine may die, and what is secret stays among the two. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../src/api/object.js';
import { SECRETS } from '../../src/api/resource.js';
import type { PeerId } from '../../src/p2p/transport.js';
import { pack, seal, START, unseal, type Position } from '../../src/store/log-entry.js';
import { encodeHeld } from '../../src/store/packed-record.js';
import { META, recordWrite } from '../../src/store/replication/storage.js';
import { encodeMessage, type Message } from '../../src/store/replication/messages.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { configMap, requestOf } from './clients.js';
import { Stage } from './stage.js';

const LEASE = { group: 'coordination.k8s.io', version: 'v1', resource: 'leases' };
const lease = (name: string) => ({
  apiVersion: 'coordination.k8s.io/v1',
  kind: 'Lease',
  metadata: { name, namespace: 'default' },
  spec: { holderIdentity: 'somebody' },
});
const secret = {
  apiVersion: 'v1',
  kind: 'Secret',
  metadata: { name: 'password', namespace: 'default', annotations: { hint: 'swordfish too' } },
  type: 'Opaque',
  data: { password: Buffer.from('swordfish').toString('base64') },
};
const SECRET = { group: '', resource: 'secrets', namespace: 'default', name: 'password' };

describe('two machines and a witness', function () {
  this.timeout(60_000);

  const addLease = (stage: Stage, at: SimPeer, name: string) =>
    stage.write(at, { ...LEASE, verb: 'create', name: '', object: lease(name) });
  const addSecret = (stage: Stage, at: SimPeer) =>
    stage.write(at, { verb: 'create', resource: 'secrets', name: '', object: secret as unknown as KubeObject });
  const leads = (peer: SimPeer) => () => peer.replica.currentMode === 'leading';

  it('keep their majority when either machine is gone, and the witness never leads', async () => {
    const stage = await Stage.of(3, 21, 1);
    const [a, b, witness] = [0, 1, 2].map((i) => stage.peer(i)) as [SimPeer, SimPeer, SimPeer];
    let name = 0;
    for (const [gone, left] of [
      [a, b],
      [b, a],
    ] as const) {
      gone.crash();
      await stage.until(leads(left), 'the other leads');
      assert.equal(await addLease(stage, left, `lease-${++name}`), 201);
      assert.deepEqual(
        new Set(Object.values(left.replica.view?.roles ?? {}).map(({ holder }) => holder)),
        new Set([left.id]),
      );
      await stage.cluster.until(gone.start());
      await stage.until(() => stage.cluster.isSettled(), 'all are together again');
    }
    a.crash();
    b.crash();
    await stage.cluster.clock.run(10_000);
    assert.equal(witness.replica.view, undefined);
    assert.deepEqual(
      witness.replica.registry?.peers.filter((peer) => peer.witness).map(({ id }) => id),
      [witness.id],
    );
  });

  it('do not show it what is secret, and get that back from it when nobody else has it', async () => {
    const stage = await Stage.of(3, 22, 1);
    const [a, b, witness] = [0, 1, 2].map((i) => stage.peer(i)) as [SimPeer, SimPeer, SimPeer];
    b.crash();
    await stage.until(() => a.replica.view?.voters.length === 2, 'the second machine is gone');
    assert.equal(await addSecret(stage, a), 201);
    await stage.create(a, 'while-b-was-away');
    await stage.until(() => witness.replica.get(SECRET) !== undefined, 'the witness has it');
    const seen = JSON.stringify(witness.replica.get(SECRET));
    for (const word of ['swordfish', secret.data.password]) assert.ok(!seen.includes(word), seen);
    a.crash();
    await stage.cluster.until(b.start());
    await stage.until(() => b.replica.get(SECRET) !== undefined, 'the Secret is back');
    const { data, metadata } = b.replica.get(SECRET) as unknown as typeof secret;
    assert.deepEqual(data, secret.data);
    assert.deepEqual(metadata.annotations, secret.metadata.annotations);
    assert.deepEqual(stage.names(b), ['while-b-was-away']);
    await stage.until(() => b.replica.view?.voters.length === 2, 'a majority');
    assert.equal(await addLease(stage, b, 'after'), 201);
  });

  it('show it no Secret when it catches up with a peer that restarted', async () => {
    const stage = await Stage.of(3, 24, 1);
    const [a, b, witness] = [0, 1, 2].map((i) => stage.peer(i)) as [SimPeer, SimPeer, SimPeer];
    witness.crash();
    for (let i = 0; i < 100; i++) {
      const object = { ...secret, metadata: { name: `s${i}`, namespace: 'default' } };
      assert.equal(await stage.write(a, { verb: 'create', resource: 'secrets', name: '', object }), 201);
    }
    await stage.cluster.clock.run(5_000);
    for (const peer of [a, b]) peer.crash();
    for (const peer of [a, b, witness]) await stage.cluster.until(peer.start());
    await stage.until(() => witness.replica.list(SECRETS).length === 100, 'the witness has caught up');
    assert.ok(!JSON.stringify(witness.replica.list(SECRETS)).includes(secret.data.password));
  });

  it('take no write from it, directly or in the name of a peer, and do not follow it', async () => {
    const stage = await Stage.of(3, 25, 1);
    const leader = stage.cluster.leader as SimPeer;
    const [other, witness] = [stage.peer(leader === stage.peer(0) ? 1 : 0), stage.peer(2)];
    const write = (name: string): Message => {
      const request = requestOf(name, { verb: 'create', resource: 'configmaps', name: '', object: configMap(name) });
      return { t: 'write', id: name, request, full: true };
    };
    const send = (from: SimPeer, message: Message, as?: PeerId) =>
      from.life?.transport.send(
        leader.id,
        as ? 'store-detour' : 'store',
        as ? pack([as, leader.id, encodeMessage(message)]) : encodeMessage(message),
      );
    const { epoch } = leader.replica.view ?? assert.fail();
    const higher = { n: epoch.n + 1, leader: witness.id };
    send(witness, write('direct'));
    send(witness, write('disguised'), other.id);
    send(witness, { t: 'prepare', epoch: higher, component: { size: 9, epoch: higher } });
    const endless = { n: 2 ** 53, leader: witness.id };
    send(witness, { t: 'nack', epoch, promised: endless, state: { epoch: endless, leader: '', size: 0, head: START } });
    send(other, write('of-a-peer'));
    await stage.cluster.clock.run(3_000);
    assert.deepEqual([stage.names(leader), leader.replica.view?.epoch], [['of-a-peer'], epoch]);
  });

  it('take no object from its disk while both have been in step', async () => {
    const stage = await Stage.of(3, 26, 1);
    const [a, witness] = [stage.peer(0), stage.peer(2)];
    await stage.create(a, 'real');
    await stage.cluster.clock.run(5_000);
    const real = encodeHeld(
      witness.replica.snapshot().records.find(({ key }) => key.endsWith('/real')) ?? assert.fail(),
    );
    const record = unseal(real) as { key: string; value: string };
    const [key, value] = [record.key, record.value].map((text) => text.replace('real', 'forged')) as [string, string];
    witness.crash();
    // A log that ends on no known line makes the sequencer compare all records.
    const disk = witness.disk.handle();
    const meta = unseal((await stage.cluster.until(disk.get(META))) ?? assert.fail()) as { applied: Position };
    const applied = { revision: meta.applied.revision + 100, epoch: { n: 1, leader: 'nobody' } };
    const forged = [
      recordWrite(key, seal({ ...record, key, value })),
      { type: 'put', key: META, value: seal({ ...meta, applied, base: applied }) } as const,
    ];
    await stage.cluster.until(disk.write(forged, { sync: true }));
    await stage.cluster.until(witness.start());
    assert.deepEqual(stage.names(witness), ['forged', 'real']);
    await stage.until(() => stage.cluster.isSettled(), 'the witness is back');
    assert.deepEqual([stage.names(a), stage.names(witness)], [['real'], ['real']]);
  });

  it('lose nothing acknowledged when one dies at any moment: the other has it too', async () => {
    const stage = await Stage.of(3, 23, 1);
    const [a, b] = [stage.peer(0), stage.peer(1)];
    for (let i = 0; i < 20; i++) await stage.create(a, `object-${i}`);
    const leader = stage.cluster.leader as SimPeer;
    const other = leader === a ? b : a;
    leader.crash();
    await stage.until(leads(other), 'the other leads');
    assert.equal(stage.names(other).length, 20);
  });
});
