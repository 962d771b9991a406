/** Forming a cluster where the machines cannot all reach each other. No pods run, so the agents use the fake runtime. */
import assert from 'node:assert/strict';
import { useCluster, type Cluster } from './harness/cluster.js';
import { eventually } from '../support/eventually.js';

const FAKE = ['--runtime', 'fake'];

/** Waits until these peers have one sequencer and that many voters. */
async function inOneView(cluster: Cluster, hosts: readonly number[], voters: number): Promise<void> {
  await eventually(`peers ${hosts.join()} are in one view of ${voters}`, 90_000, async () => {
    const all = await Promise.all(hosts.map(async (host) => (await cluster.api(host)).get('/skein/v1/status')));
    return all.every(({ view, leader }) => view?.voters.length === voters && leader === all[0].leader) || undefined;
  });
}

describe('two homes and a witness in a cloud', function () {
  this.timeout(240_000);
  const cluster = useCluster(3, { agents: false, sites: 'nat:1 cloud:2 nat:3' });

  it('form a cluster that begins at home, and are one again after the witness was away', async () => {
    const [home, witness, other] = [cluster.agent(1), cluster.agent(2), cluster.agent(3)];
    await home.start(...FAKE);
    await cluster.ready(1);
    const dial = await cluster.lab.run('address', 2, '--public');
    await witness.start('--witness', '--join', await home.createToken('--witness', '--dial', dial));
    await eventually('the witness takes joins', 90_000, async () => {
      const { peers } = await (await cluster.api(1)).get('/skein/v1/status');
      return (
        peers.some((peer: { joinPort?: number; behindNat?: true }) => peer.joinPort && peer.behindNat) || undefined
      );
    });
    await other.start(...FAKE, '--join', await home.createToken());
    await inOneView(cluster, [1, 3], 3);

    await witness.stop();
    for (const host of [1, 3]) {
      await inOneView(cluster, [host], 1);
      await cluster.createNamespace(`from-${host}`, host);
    }
    await witness.start('--witness');
    await inOneView(cluster, [1, 3], 3);
    for (const host of [1, 3]) {
      // The partitions merge after they have met.
      await eventually(`h${host} has the writes of both`, 90_000, async () => {
        const namespaces = await (await cluster.api(host)).list('/api/v1/namespaces');
        const names = namespaces.map(({ metadata }) => String(metadata.name));
        assert.deepEqual(
          names.filter((name) => name.startsWith('from-')),
          ['from-1', 'from-3'],
        );
        return true;
      });
    }
  });
});

describe('a first machine behind the NAT of a cloud', function () {
  this.timeout(240_000);
  const cluster = useCluster(3, { agents: false, sites: 'cloud:1 nat:2 nat:3' });

  it('is joined at an address that one token names, and that later tokens know', async () => {
    const first = cluster.agent(1);
    await first.start(...FAKE);
    await cluster.ready(1);
    const address = await cluster.lab.run('address', 1, '--public');
    await cluster.agent(2).start(...FAKE, '--join', await first.createToken('--address', address));
    await inOneView(cluster, [1, 2], 2);
    await cluster.agent(3).start(...FAKE, '--join', await first.createToken());
    await inOneView(cluster, [1, 2, 3], 3);
  });
});
