/** What becomes of the requests of a peer that is about to end: they hold it up only while a sequencer may still answer. */
import assert from 'node:assert/strict';
import { StoreUnavailable } from '../../src/store/object-store.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { configMap, requestOf } from './clients.js';
import { Stage } from './stage.js';

const creation = (name: string) =>
  requestOf(name, { verb: 'create', resource: 'configmaps', name: '', object: configMap(name) });

/** Simulated seconds until a write and a read are both refused for certain. */
async function untilRefused({ cluster }: Stage, { replica }: SimPeer, name: string): Promise<number> {
  const startMs = cluster.clock.monotonicMs();
  const asked = [replica.write(name, creation(name)), replica.barrier()];
  const isRefusal = (error: unknown) => error instanceof StoreUnavailable && error.refused;
  await cluster.until(Promise.all(asked.map((answer) => assert.rejects(answer, isRefusal))));
  // The peers' clocks drift.
  return Math.round((cluster.clock.monotonicMs() - startMs) / 100) / 10;
}

function leaderAndFollower({ cluster }: Stage): [SimPeer, SimPeer] {
  const leader = cluster.leader ?? assert.fail('nobody leads');
  return [leader, cluster.peers.find((peer) => peer !== leader) as SimPeer];
}

describe('a peer that is about to end', function () {
  this.timeout(60_000);

  it('waits for a sequencer once, and not for each request', async () => {
    const stage = await Stage.of(2, 1);
    const [other, peer] = leaderAndFollower(stage);
    other.crash();
    peer.crash();
    // With nothing of its own it may not lead.
    peer.disk.damage();
    await stage.cluster.until(peer.start());
    assert.equal(await untilRefused(stage, peer, 'before'), 10);
    peer.replica.windDown();
    assert.equal(await untilRefused(stage, peer, 'first'), 2);
    assert.equal(await untilRefused(stage, peer, 'second'), 0);
  });

  it('has its writes done across a takeover, and for as long as a sequencer is there', async () => {
    const stage = await Stage.of(3, 2);
    const [leader, peer] = leaderAndFollower(stage);
    peer.replica.windDown();
    leader.crash();
    await stage.create(peer, 'across');
    await stage.cluster.clock.run(5_000);
    await stage.create(peer, 'later');
    assert.deepEqual(stage.names(peer), ['across', 'later']);
  });

  it('does not wait at all once its disk has failed', async () => {
    const stage = await Stage.of(3, 3);
    const [leader, peer] = leaderAndFollower(stage);
    peer.disk.fail(new Error('input/output error'));
    await stage.create(leader, 'x');
    await stage.until(() => peer.failed, 'the failure to be noticed');
    assert.equal(await untilRefused(stage, peer, 'after'), 0);
  });
});
