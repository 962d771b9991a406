/** A group without a quorum holds its requests: who waits and for how long, and that a short fault leaves no trace. */
import assert from 'node:assert/strict';
import { LEAVING_MS } from '../../src/store/replication/hold-state.js';
import { SIM_SETTINGS, type SimPeer } from '../simulator/sim-cluster.js';
import { keyOf, requestOf } from './clients.js';
import { runHistory } from './history.js';
import { Stage } from './stage.js';

const { holdMs } = SIM_SETTINGS;
/** Detection and election. */
const FAILOVER_MS = 2_000;

/** When a write through that peer is answered, counted from now. */
async function timing(stage: Stage, at: SimPeer): Promise<string> {
  const { clock } = stage.cluster;
  const fromMs = clock.monotonicMs();
  await stage.create(at, `at-${at.id}`);
  const ms = clock.monotonicMs() - fromMs;
  if (ms <= FAILOVER_MS) return 'at once';
  return ms >= 0.99 * holdMs && ms <= holdMs + FAILOVER_MS ? 'after the hold' : `after ${ms} ms`;
}

function cutOff(stage: Stage, some: readonly SimPeer[]): void {
  stage.split(
    some,
    stage.cluster.peers.filter((peer) => !some.includes(peer)),
  );
}

describe('a group without a majority', function () {
  this.timeout(120_000);

  for (const [peers, group, expected] of [
    [3, [0], 'after the hold'],
    [3, [2], 'after the hold'],
    [5, [1, 0], 'after the hold'],
    [2, [0], 'at once'],
    [2, [1], 'after the hold'],
    [4, [3, 0], 'at once'],
    [4, [1, 2], 'after the hold'],
  ] as const) {
    it(`writes ${expected} if it is p${group.join(' and p')} of ${peers}`, async () => {
      const stage = await Stage.of(peers, 1);
      cutOff(
        stage,
        group.map((i) => stage.peer(i)),
      );
      assert.equal(await timing(stage, stage.peer(group[0])), expected);
    });
  }

  it('writes at once if the hold is zero', async () => {
    const stage = await Stage.of(3, 1, 0, { settings: { holdMs: 0 } });
    cutOff(stage, [stage.peer(2)]);
    assert.equal(await timing(stage, stage.peer(2)), 'at once');
  });

  it('does not wait for peers that were stopped, but for one that fell silent', async () => {
    for (const silent of [false, true]) {
      const stage = await Stage.of(3, 1);
      await stage.cluster.until(stage.peer(0).stop());
      stage.peer(1).crash({ silent });
      assert.equal(await timing(stage, stage.peer(2)), silent ? 'after the hold' : 'at once');
    }
  });

  it('takes no write while it expects its removal, even after a restart, until a majority has kept it', async () => {
    const stage = await Stage.of(3, 1);
    const { cluster } = stage;
    const peer = stage.peer(2);
    const restartAlone = async () => {
      cutOff(stage, [peer]);
      peer.crash({ powerLoss: true });
      await cluster.until(peer.start());
    };
    await cluster.until(peer.replica.expectRemoval());
    await restartAlone();
    await assert.rejects(stage.create(peer, 'lost'), /no sequencer/);
    cluster.network.heal();
    await stage.until(() => cluster.isSettled(), 'settling');
    await cluster.clock.run(LEAVING_MS + FAILOVER_MS);
    await restartAlone();
    assert.equal(await timing(stage, peer), 'after the hold');
  });

  it('goes on alone after all if it is started in safe mode', async () => {
    const stage = await Stage.of(2, 1, 0, { settings: { cancelsLeaving: true } });
    const peer = stage.peer(1);
    await stage.cluster.until(peer.replica.expectRemoval());
    cutOff(stage, [peer]);
    peer.crash();
    await stage.cluster.until(peer.start());
    assert.equal(await timing(stage, peer), 'after the hold');
  });

  it('starts counting again after a pause of its own', async () => {
    const stage = await Stage.of(3, 1);
    const peer = stage.peer(2);
    cutOff(stage, [peer]);
    await stage.until(() => peer.replica.isHolding, 'the hold');
    await stage.cluster.clock.run(holdMs / 2);
    peer.freeze(holdMs);
    await stage.cluster.clock.run(holdMs);
    assert.equal(await timing(stage, peer), 'after the hold');
  });

  for (const [peers, witnesses] of [
    [3, 0],
    [3, 1],
    [5, 0],
  ] as const) {
    it(`lets a replaced sequencer neither read nor write, and keeps its watches (${peers} peers, ${witnesses} witnesses)`, async () => {
      const stage = await Stage.of(peers, 2, witnesses);
      const { cluster } = stage;
      const [old, other] = [stage.peer(0), stage.peer(1)];
      assert.equal(cluster.leader, old);
      await stage.create(old, 'x');
      await stage.until(() => cluster.isSettled(), 'settling');
      const key = keyOf('configmaps', 'x');
      const base = old.replica.get(key);
      const update = (by: string) =>
        ({ verb: 'update', resource: 'configmaps', name: 'x', object: { ...base, data: { by } } }) as const;
      const seen: unknown[] = [];
      old.replica.watch('', 'configmaps', undefined, old.replica.revision, {
        onEvents: (events) => seen.push(...events.map(({ object }) => object)),
        onEnd: () => seen.push('410'),
      });
      cutOff(stage, peers === 5 ? [old, stage.peer(4)] : [old]);
      old.freeze(3_000);
      await cluster.clock.run(3_000);
      assert.equal(await stage.write(other, update('new')), 200);
      const read = old.replica.barrier().then(() => old.replica.get(key));
      const write = old.replica.write('stale', requestOf('stale', update('old')));
      await cluster.clock.run(2_000);
      cluster.network.heal();
      assert.equal((await cluster.until(write)).code, 409);
      await stage.until(() => cluster.isSettled(), 'settling');
      assert.deepEqual(await cluster.until(read), other.replica.get(key));
      assert.deepEqual(seen, [other.replica.get(key)]);
      assert.deepEqual(other.replica.conflicts, []);
    });
  }

  it('is found out by the histories of hiccups if it does not hold', async () => {
    for (let seed = 1; seed <= 50; seed++) {
      const { problems } = await runHistory(seed, undefined, { trait: 'hiccups', settings: { holdMs: 0 } });
      if (problems.some((problem) => /not linearizable|conflicts/.test(problem))) return;
    }
    assert.fail('nobody noticed');
  });
});
