/** Clusters across sites: no full mesh, long links, lost packets. */
import assert from 'node:assert/strict';
import { VOLUME_RENEW_MS, VOLUME_FENCE_MS } from '../../src/volumes/replicated/lease-plan.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { configMap, requestOf } from './clients.js';
import { Stage } from './stage.js';

/** A round trip of 150 ± 50 ms with 2 % loss in each direction. */
const POOR = { delayMs: 50, jitterMs: 50, retransmitChance: 0.02 };

/** The first peer is public; the others are behind NATs. */
async function hubAndHomes(seed: number, link = {}): Promise<Stage> {
  const stage = await Stage.of(3, seed, 0, { relays: true });
  const { network, clock } = stage.cluster;
  network.separate(stage.peer(1).id, stage.peer(2).id);
  for (const home of [1, 2]) network.setLink(stage.peer(0).id, stage.peer(home).id, link);
  await clock.run(15_000);
  assert.equal(stage.peer(1).life?.transport.pathOf(stage.peer(2).id)?.relay, stage.peer(0).id);
  return stage;
}

/** Writes and reads at every peer, one request after the other, until it is stopped. */
function load({ cluster }: Stage) {
  const seen = { created: [] as string[], failures: [] as string[], slowestMs: 0 };
  let stopped = false;
  const client = async ({ id, replica }: SimPeer) => {
    for (let n = 0; ; n++) {
      if (stopped) return;
      const name = `${id}-${n}`;
      const beganMs = cluster.clock.monotonicMs();
      const part = { verb: 'create', resource: 'configmaps', name: '', object: configMap(name) } as const;
      const { code } = await replica.write(name, requestOf(name, part));
      seen.slowestMs = Math.max(seen.slowestMs, cluster.clock.monotonicMs() - beganMs);
      if (code === 201) seen.created.push(name);
      else seen.failures.push(`${name}: ${code}`);
      await replica.barrier();
      await cluster.clock.sleep(100);
    }
  };
  const clients = Promise.all(cluster.peers.map(client));
  return async () => {
    stopped = true;
    await cluster.until(clients);
    return seen;
  };
}

const epochOf = (stage: Stage) => stage.cluster.leader?.replica.view?.epoch.n ?? NaN;

describe('a cluster across sites', function () {
  this.timeout(120_000);

  it('is one again after its only public peer restarts', async () => {
    for (let seed = 1; seed <= 5; seed++) {
      const stage = await hubAndHomes(seed);
      await stage.peer(0).stop();
      await stage.afterHold(
        () => [1, 2].every((i) => stage.peer(i).replica.view?.members.length === 1),
        'two partitions',
      );
      for (const i of [1, 2]) await stage.create(stage.peer(i), `at-${i}`);
      await stage.cluster.until(stage.peer(0).start());
      await stage.until(() => stage.cluster.isSettled(), 'one cluster');
      for (const peer of stage.cluster.peers) assert.deepEqual(stage.names(peer), ['at-1', 'at-2']);
    }
  });

  it('declares nobody dead in ten minutes on long, lossy links, and keeps its sequencer', async () => {
    for (let seed = 1; seed <= 3; seed++) {
      const stage = await hubAndHomes(seed, POOR);
      const epoch = epochOf(stage);
      let deaths = 0;
      for (const { life } of stage.cluster.peers)
        life?.membership.onChange(() => (deaths += 3 - life.membership.alive().length));
      await stage.cluster.clock.run(600_000);
      assert.deepEqual({ deaths, epoch: epochOf(stage) }, { deaths: 0, epoch }, `seed ${seed}`);
    }
  });

  it('replaces a dead sequencer on such links before the lease of a volume runs out', async () => {
    for (let seed = 1; seed <= 5; seed++) {
      const stage = await Stage.of(3, seed, 0, { relays: true });
      const { network, clock, peers } = stage.cluster;
      for (const a of peers) for (const b of peers) if (a.id < b.id) network.setLink(a.id, b.id, POOR);
      await clock.run(15_000);
      stage.cluster.leader?.crash({ powerLoss: true });
      const beganMs = clock.monotonicMs();
      await stage.create(stage.cluster.up[0]!, 'renewal');
      const tookMs = clock.monotonicMs() - beganMs;
      assert.ok(tookMs < VOLUME_FENCE_MS - VOLUME_RENEW_MS, `seed ${seed}: ${tookMs} ms`);
    }
  });

  it('moves the sequencer once, away from a distant peer, and no request fails', async () => {
    for (let seed = 1; seed <= 5; seed++) {
      const stage = await Stage.of(3, seed);
      const { cluster } = stage;
      const far = cluster.leader!;
      const epoch = epochOf(stage);
      for (const { id } of cluster.peers) cluster.network.setLink(far.id, id, { delayMs: 35, jitterMs: 10 });
      const stop = load(stage);
      await cluster.clock.run(() => ![far, undefined].includes(cluster.leader), { limitMs: 20_000, what: 'a move' });
      await cluster.clock.run(1_000);
      const { created, failures, slowestMs } = await stop();
      await cluster.clock.run(180_000);
      assert.deepEqual(failures, []);
      assert.ok(slowestMs < 1_000, `a write took ${slowestMs} ms`);
      assert.equal(epochOf(stage), epoch + 1);
      for (const peer of cluster.peers) assert.deepEqual(stage.names(peer).toSorted(), created.toSorted());
    }
  });

  it('elects another when the chosen successor dies during the handover', async () => {
    let onHandover = (_to: unknown) => {};
    const stage = await Stage.of(4, 1, 0, {
      onLog: (_ms, _peer, _level, message, fields) => message.startsWith('hands over') && onHandover(fields?.['to']),
    });
    const { cluster } = stage;
    onHandover = (to) => cluster.peers.find(({ id }) => id === to)?.crash({ powerLoss: true });
    cluster.network.slow(cluster.leader!.id, 40);
    await cluster.clock.run(() => cluster.up.length === 3, { limitMs: 20_000, what: 'a handover' });
    await stage.create(cluster.up[0]!, 'afterwards');
    await stage.until(() => cluster.isSettled(cluster.up), 'one view of the others');
  });

  it('leaves the sequencer where it is for a small gain, or a short one', async () => {
    const stage = await Stage.of(3, 1);
    const { network, clock, leader } = stage.cluster;
    const epoch = epochOf(stage);
    for (let round = 0; round < 5; round++) {
      network.slow(leader!.id, 50);
      await clock.run(8_000);
      network.slow(leader!.id, 5);
      await clock.run(20_000);
    }
    assert.equal(epochOf(stage), epoch);
  });
});
