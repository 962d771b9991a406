import assert from 'node:assert/strict';
import { CONFIGMAPS, LEASES } from '../../src/api/resource.js';
import { WholeCluster } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { configMap, requestOf } from './clients.js';
import { Stage } from './stage.js';

/** A simulated write takes between this and twice as long. */
const HANG_MS = 80_000;

function beginWrite({ replica }: SimPeer): void {
  const request = requestOf('first', { verb: 'create', resource: 'configmaps', name: '', object: configMap('first') });
  replica.write('first', request).catch(() => undefined);
}

describe('peers of which one has a disk that stalls', function () {
  this.timeout(120_000);

  for (const role of ['api', 'scheduler']) {
    it(`renew its volume, move its role ${role} and take it back later`, async () => {
      const cluster = new WholeCluster({ seed: 5, peers: 3 });
      const { sim } = cluster;
      const until = (what: string, limitMs: number, holds: () => boolean) => sim.clock.run(holds, { limitMs, what });
      await sim.found();
      await sim.clock.run(8_000);
      // The founder has all roles, and a restart spreads them.
      for (const peer of sim.peers) peer.crash();
      await sim.until(Promise.all(sim.peers.map((peer) => peer.start())));
      await until('one cluster', 15_000, () => sim.isWhole() && sim.isMeshed());
      const slow = sim.peers.find(({ id, replica }) => replica.view?.roles[role]?.holder === id)!;
      const other = sim.peers.find((one) => one !== slow)!;
      const troubles: unknown[] = [];
      slow.replica.subscribe({ onDiskTrouble: (trouble) => troubles.push(trouble) });
      const client = cluster.clientOf(slow);
      const metadata = { namespace: 'kube-system', name: 'volume-data' };
      let lease = await sim.until(client.create(LEASES, { metadata, spec: { holderIdentity: slow.id } }));

      slow.disk.slowWriteMs = HANG_MS;
      // These are more writes than the sequencer sends to a member that acknowledges none.
      for (let n = 1; n <= 80; n++) {
        const askedMs = sim.clock.monotonicMs();
        lease = await sim.until(client.update(LEASES, { ...lease, spec: { ...lease.spec, leaseTransitions: n } }));
        assert.equal(lease.spec?.leaseTransitions, n);
        assert.ok(sim.clock.monotonicMs() - askedMs < 1_000);
      }
      const holds = (name: string) => (other.replica.view?.roles[name]?.holder ?? slow.id) === slow.id;
      assert.deepEqual([holds('scheduler'), holds('controllers'), troubles], [false, false, ['slow']]);

      let isAnswered = false;
      const write = client.create(CONFIGMAPS, { metadata: { namespace: 'default', name: 'ordinary' } });
      write.then(
        () => (isAnswered = true),
        () => undefined,
      );
      await until('it has left', 60_000, () => slow.replica.view === undefined && !holds('api'));
      assert.equal(isAnswered, false, 'other writes wait for the disk');
      assert.deepEqual(troubles, ['slow', 'hung']);

      slow.disk.slowWriteMs = undefined;
      await until('it is back', 2 * HANG_MS, () => sim.isSettled());
      await until('its disk counts as healthy', 70_000, () => troubles.at(-1) === undefined);
      assert.equal(
        slow.replica.list(LEASES, 'kube-system').find((one) => one.metadata.name === metadata.name)?.spec
          ?.leaseTransitions,
        80,
      );
    });
  }

  for (const [index, fault] of [
    [0, 'hangs'],
    [1, 'hangs'],
    [0, 'is full'],
    [1, 'is full'],
  ] as const) {
    it(`go on with the witness if the disk of machine ${index + 1} of two ${fault}`, async () => {
      const stage = await Stage.of(3, 21, 1);
      const [slow, other] = [stage.peer(index), stage.peer(1 - index)];
      if (fault === 'hangs') slow.disk.slowWriteMs = HANG_MS;
      else slow.disk.fill();
      beginWrite(other);
      const hasLeft = () => other.replica.view?.voters.includes(slow.id) === false;
      await stage.cluster.clock.run(hasLeft, { limitMs: 20_000, what: 'it has left' });
      await stage.create(other, 'second');
      slow.disk.slowWriteMs = undefined;
      slow.disk.free();
      await stage.cluster.clock.run(() => stage.cluster.isSettled(), { limitMs: 2 * HANG_MS, what: 'it is back' });
      assert.ok(slow.replica.list(CONFIGMAPS, 'default').some(({ metadata }) => metadata.name === 'second'));
    });
  }

  it('keep it if they have no majority without it', async () => {
    const stage = await Stage.of(2, 21);
    stage.peer(1).disk.slowWriteMs = HANG_MS;
    beginWrite(stage.peer(0));
    await stage.cluster.clock.run(70_000);
    assert.equal(stage.peer(0).replica.view?.voters.length, 2);
  });
});
