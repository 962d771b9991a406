import assert from 'node:assert/strict';
import { DEPLOYMENTS, NODES, PODS } from '../../src/api/resource.js';
import { WholeCluster } from '../simulator/sim-agent.js';

describe('whole agents of which one has a full disk', function () {
  this.timeout(120_000);

  for (const role of ['api', 'scheduler', 'controllers']) {
    it(`roll out a Deployment if that one had the role ${role}`, async () => {
      const cluster = new WholeCluster({ seed: 5, peers: 3 });
      const { sim } = cluster;
      const until = (what: string, holds: () => boolean) => sim.clock.run(holds, { limitMs: 15_000, what });
      await sim.found();
      await sim.clock.run(8_000);
      // The founder has all roles, and a restart spreads them.
      for (const peer of sim.peers) peer.crash();
      await sim.until(Promise.all(sim.peers.map((peer) => peer.start())));
      await until('one cluster', () => sim.isWhole() && sim.isMeshed());
      const full = sim.peers.find(({ id, replica }) => replica.view?.roles[role]?.holder === id);
      const other = sim.peers.find((one) => one !== full);
      assert.ok(full && other);
      assert.equal(full.replica.view?.epoch.leader === full.id, role === 'api');
      full.disk.fill();
      const labels = { app: 'web' };
      const pod = { nodeSelector: { 'kubernetes.io/hostname': other.id }, containers: [{ name: 'c', image: 'app:1' }] };
      const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod } };
      await sim.until(
        cluster.clientOf(other).create(DEPLOYMENTS, { metadata: { namespace: 'default', name: 'web' }, spec }),
      );
      await until('the pod runs', () => other.replica.list(PODS, 'default')[0]?.status?.phase === 'Running');
      full.disk.free();
      await until('it is back', () => sim.isSettled());
      assert.equal(full.replica.list(PODS, 'default').length, 1);
    });
  }

  it('place no pods on that one until it has room', async () => {
    const cluster = new WholeCluster({ seed: 5, peers: 3 });
    const { sim } = cluster;
    const until = (what: string, holds: () => boolean) => sim.clock.run(holds, { limitMs: 35_000, what });
    await sim.found();
    await sim.clock.run(8_000);
    const [other, , full] = sim.peers;
    assert.ok(full && other);
    const taints = () =>
      other.replica
        .list(NODES)
        .flatMap(({ metadata, spec }) => (spec?.taints ?? []).map(({ key }) => `${metadata.name} ${key}`));
    full.disk.fill();
    await until('it is tainted', () => taints().length > 0);
    assert.deepEqual(taints(), [`${full.id} node.kubernetes.io/disk-pressure`]);
    const labels = { app: 'web' };
    const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'app:1' }] } };
    const spec = { replicas: 6, selector: { matchLabels: labels }, template };
    await sim.until(
      cluster.clientOf(other).create(DEPLOYMENTS, { metadata: { namespace: 'default', name: 'web' }, spec }),
    );
    const running = () => other.replica.list(PODS, 'default').filter(({ status }) => status?.phase === 'Running');
    await until('all pods run', () => running().length === 6);
    full.disk.free();
    await until('the taint goes', () => taints().length === 0);
  });
});
