import assert from 'node:assert/strict';
import { DEPLOYMENTS, PODS } from '../../src/api/resource.js';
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
});
