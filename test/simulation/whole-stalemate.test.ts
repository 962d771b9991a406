/** When no side of a partition has a majority, the merge undoes every side's evictions, whichever side leads it. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../src/api/object.js';
import { DEPLOYMENTS, JOBS, PODS } from '../../src/api/resource.js';
import type { Pod } from '../../src/api/types/core-v1.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { remove } from './data/commands.js';
import { passDays, repair, stalemate } from './data/faults.js';
import { addWorkers } from './data/history.js';
import { listAt } from './data/ledger.js';
import { EPHEMERAL, IMPATIENT, WRITER } from './data/manifests.js';
import { World } from './data/world.js';

/** A pod that prefers the node, so that a replacement can run elsewhere. */
function template(node: string, app: string, more: object) {
  const preference = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [node] }] };
  const affinity = { nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] } };
  const spec = { affinity, terminationGracePeriodSeconds: 1, containers: [WRITER], volumes: EPHEMERAL, ...more };
  return { metadata: { labels: { app } }, spec };
}

describe('a partition in which no side has a majority', function () {
  this.timeout(120_000);
  let world: World;
  const peers = () => world.cluster.sim.peers;
  const running = (peer: SimPeer) =>
    listAt(peer, PODS).filter(({ metadata, status }) => status?.phase === 'Running' && !metadata.deletionTimestamp);
  const uids = (pods: readonly Pod[]) => pods.map(({ metadata }) => metadata.uid ?? '').toSorted();

  /** Runs a Deployment and a Job on each node, all with ephemeral volumes. */
  async function deploy(nodes: readonly string[]): Promise<Pod[]> {
    const first = peers()[0] as SimPeer;
    const client = world.cluster.clientOf(first);
    for (const node of nodes) {
      const metadata = { namespace: 'default', name: node };
      const deployment = { selector: { matchLabels: { app: node } }, template: template(node, node, {}) };
      const job = { backoffLimit: 1, template: template(node, 'job', { ...IMPATIENT, restartPolicy: 'Never' }) };
      await client.create<KubeObject>(DEPLOYMENTS, { metadata, spec: deployment });
      await client.create<KubeObject>(JOBS, { metadata, spec: job });
    }
    assert.ok(await world.waitFor(() => running(first).length === nodes.length * 2, 20_000));
    assert.deepEqual(new Set(running(first).map(({ spec }) => spec?.nodeName)), new Set(nodes));
    await world.sleep(6_000);
    return running(first);
  }

  async function expectKept(before: readonly Pod[]): Promise<void> {
    const isEvicted = ({ metadata }: Pod) => peers().some((peer) => !uids(running(peer)).includes(metadata.uid ?? ''));
    assert.ok(await world.waitFor(() => before.every(isEvicted), 90_000), 'every pod is evicted by some side');
    await repair(world);
    assert.ok(await world.waitFor(() => world.cluster.sim.isSettled(), 20_000));
    await world.sleep(10_000);
    assert.deepEqual([...world.problems.keys()], []);
    for (const peer of peers()) {
      assert.deepEqual(uids(running(peer)), uids(before));
      for (const { status } of listAt(peer, JOBS)) assert.equal(status?.failed, undefined);
    }
  }

  const run = (scenario: () => Promise<void>) => world.cluster.sim.until(scenario(), 300_000);
  const ids = () => peers().map(({ id }) => id);

  afterEach(() => world.end());

  for (const [count, days] of [
    [2, 0],
    [2, 21],
    [3, 0],
    [4, 0],
  ] as const) {
    it(`costs no running pod and no volume: ${count} peers${days > 0 ? `, for ${days} days` : ''}`, async () => {
      world = await World.boot(1, count);
      await run(async () => {
        const before = await deploy(ids());
        await stalemate(world, peers()[0] as SimPeer);
        if (days > 0) await world.sleep(8_000).then(() => passDays(world, days));
        await expectKept(before);
      });
    });
  }

  it('costs none on the workers of either side', async () => {
    world = await World.boot(1, 2, undefined, { workers: 2 });
    await run(async () => {
      const { workers, sim } = world.cluster;
      await addWorkers(world);
      const before = await deploy(workers.map(({ id }) => id));
      sim.network.partition(workers.map(({ id }, i) => [id, (peers()[i] as SimPeer).id]));
      await expectKept(before);
    });
  });

  for (const reboots of [false, true]) {
    it(`keeps the evictions of a majority that was lost afterwards${reboots ? ', and has rebooted' : ''}`, async () => {
      world = await World.boot(1, 3);
      await run(async () => {
        const { cluster } = world;
        const [a, b, c] = peers() as [SimPeer, SimPeer, SimPeer];
        const evicted = uids(await deploy([c.id]));
        const live = () => uids(running(a)).filter((uid) => evicted.includes(uid));
        cluster.sim.network.partition([[a.id, b.id], [c.id]]);
        assert.ok(await world.waitFor(() => live().length === 0, 90_000));
        await world.sleep(15_000);
        await cluster.losePower(b);
        await world.sleep(5_000);
        if (reboots) await cluster.losePower(a).then(() => a.start());
        await world.sleep(15_000);
        cluster.sim.network.heal();
        assert.equal(await world.waitFor(() => live().length > 0, 20_000), false, 'an evicted pod is back');
        assert.deepEqual([a.replica.leader, c.replica.leader], [a.id, a.id]);
        assert.deepEqual(uids(running(c)), uids(running(a)));
      });
    });
  }

  it('does not bring back a pod without a controller that a user deleted on the leading side', async () => {
    world = await World.boot(1, 2);
    await run(async () => {
      const first = peers()[0] as SimPeer;
      for (const node of ids()) {
        const { spec } = template(node, 'bare', {});
        await world.cluster
          .clientOf(first)
          .create<KubeObject>(PODS, { metadata: { namespace: 'default', name: node }, spec });
      }
      assert.ok(await world.waitFor(() => running(first).length === 2, 20_000));
      await stalemate(world, first);
      for (const peer of peers()) {
        const pod = listAt(peer, PODS).find(({ spec }) => spec?.nodeName !== peer.id);
        await remove(world, peer, PODS, pod, { gracePeriodSeconds: 0 });
      }
      await repair(world);
      assert.ok(await world.waitFor(() => world.cluster.sim.isSettled(), 20_000));
      assert.deepEqual(
        listAt(first, PODS).map(({ spec }) => spec?.nodeName),
        [first.replica.leader],
      );
    });
  });
});
