/** Scenarios with a simulated worker, under the invariants of the data histories. */
import assert from 'node:assert/strict';
import { NODES, PODS } from '../../src/api/resource.js';
import { isReady } from '../../src/api/readiness.js';
import { isReadyWorker } from '../../src/api/workers/nodes.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import type { SimWorker } from '../simulator/sim-worker.js';
import { apply } from './data/commands.js';
import { isolate, repair } from './data/faults.js';
import { addWorkers } from './data/history.js';
import { findAt, listAt } from './data/ledger.js';
import { isolateBystander, taintPeers } from './data/workers.js';
import { World } from './data/world.js';

describe('a worker', function () {
  this.timeout(120_000);

  it('keeps its pod and its ephemeral volume when a peer that was cut off has evicted the pod', async () => {
    const world = await World.boot(1, 3, undefined, { workers: 1 });
    const { cluster } = world;
    const { sim } = cluster;
    const worker = cluster.workers[0] as SimWorker;
    const { contents } = cluster.machineOf(worker.id).volumes;
    const first = sim.peers[0] as SimPeer;
    const scenario = async () => {
      await addWorkers(world);
      await apply(world, first, { namespace: 'shop', apps: ['cache'] });
      assert.ok(await world.waitFor(() => contents.size === 1, 10_000));
      const [volumes, uid] = [[...contents.keys()], listAt(first, PODS)[0]?.metadata.uid];
      const podAt = (peer: SimPeer) => listAt(peer, PODS).find(({ metadata }) => metadata.uid === uid);
      await isolateBystander(world, worker, first);
      assert.ok(await world.waitFor(() => !sim.peers.every(podAt), 90_000), 'the minority evicts the pod');
      await repair(world);
      assert.ok(await world.waitFor(() => sim.isSettled(), 20_000));
      await world.sleep(8_000);
      assert.deepEqual([...world.problems.keys()], []);
      assert.deepEqual([...contents.keys()], volumes);
      for (const peer of sim.peers) {
        assert.equal(podAt(peer)?.status?.phase, 'Running');
        assert.equal(podAt(peer)?.metadata.deletionTimestamp, undefined);
        assert.ok(isReady(findAt(peer, NODES, '', worker.id)));
      }
    };
    await sim.until(scenario(), 300_000).finally(() => world.end());
  });

  // Of two peers, the first is the tie-breaker.
  for (const peers of [2, 3])
    it(`does not lead alone after it has missed its removal from ${peers} peers`, async () => {
      const world = await World.boot(1, peers, undefined, { roleChanges: true });
      const { sim } = world.cluster;
      const [leaving, asked] = sim.peers as [SimPeer, SimPeer];
      const scenario = async () => {
        world.roles?.demote(leaving, asked);
        while (!world.roles?.isPrepared(leaving)) await world.sleep(1);
        await isolate(world, leaving);
        const leadsAlone = () => leaving.isUp && leaving.replica.view?.members.length === 1;
        assert.ok(await world.waitFor(() => !leaving.isUp || leadsAlone(), 30_000));
        assert.equal(leadsAlone(), false);
        await world.roles.finish();
      };
      await sim.until(scenario(), 300_000).finally(() => world.end());
      assert.deepEqual([...world.problems.keys()], []);
    });

  it('completes its demotion although a lagging peer has refused its join', async () => {
    const world = await World.boot(1, 4, undefined, { roleChanges: true });
    const { sim } = world.cluster;
    const [lagging, asked, other, leaving] = sim.peers as [SimPeer, SimPeer, SimPeer, SimPeer];
    const scenario = async () => {
      await isolate(world, lagging);
      await world.sleep(5_000);
      world.roles?.demote(leaving, asked);
      assert.ok(await world.waitFor(() => !leaving.isUp, 30_000));
      sim.network.partition([
        [lagging.id, leaving.id],
        [asked.id, other.id],
      ]);
      await world.sleep(5_000);
      await world.roles?.finish();
    };
    await sim.until(scenario(), 300_000).finally(() => world.end());
    assert.match(world.steps.join('\n'), /role-join-failed p3 at p0: unknown-token\n(.*\n)*role-joined p3/);
    assert.deepEqual([...world.problems.keys()], []);
  });

  it('keeps its containers and volumes when it is promoted, demoted and promoted again', async () => {
    const world = await World.boot(1, 2, undefined, { workers: 1, roleChanges: true });
    const { cluster, roles } = world;
    const { sim } = cluster;
    const machine = cluster.machineOf('w0');
    const first = sim.peers[0] as SimPeer;
    const state = async () => ({
      containers: (await machine.runtime.list()).containers.map(({ id, state: is }) => `${id} ${is}`),
      volumes: [...machine.volumes.contents.keys()],
      pods: listAt(first, PODS).map(({ metadata, status }) => [
        metadata.uid,
        metadata.deletionTimestamp,
        status?.phase,
      ]),
      node: findAt(first, NODES, '', 'w0')?.metadata.uid,
    });
    const scenario = async () => {
      await addWorkers(world);
      await taintPeers(world, first);
      await apply(world, first, { namespace: 'shop', apps: ['stateful', 'cache'] });
      await world.sleep(8_000);
      const before = await state();
      assert.deepEqual([before.containers.length, before.volumes.length], [2, 2]);
      for (const peers of [3, 2, 3]) {
        if (peers === 3) roles?.promote(cluster.workers[0] as SimWorker, first);
        else roles?.demote(sim.peers[2] as SimPeer, first);
        assert.ok(await world.waitFor(() => !roles?.isBusy, 30_000));
        // This outlasts the eviction of the pods of a peer that is gone.
        await world.sleep(20_000);
        assert.equal(first.replica.registry?.peers.length, peers);
        assert.equal(isReadyWorker(findAt(first, NODES, '', 'w0')), peers === 2);
        assert.deepEqual(await state(), before);
      }
      assert.deepEqual([...world.problems.keys()], []);
    };
    await sim.until(scenario(), 300_000).finally(() => world.end());
  });
});
