/**
 * Rebalancing on whole agents. `SEED=n` replays one history with its logs, `SKEIN_HISTORY_SCALE` sets how many run,
 * and `FIRST=n` where they begin.
 */
import assert from 'node:assert/strict';
import { DEPLOYMENTS, PODDISRUPTIONBUDGETS, RESOURCEQUOTAS } from '../../src/api/resource.js';
import type { Deployment } from '../../src/api/types/apps-v1.js';
import { allowPodsOnlyToAdministrators } from '../support/admin-only-pods.js';
import { historyCount } from '../support/history-count.js';
import { FAULTS, MINUTE, RebalancingWorld, REPLICAS, type Fault } from './rebalancing-world.js';
import { NAMESPACE } from './whole-cluster-users.js';

const only = process.env['SEED'];
const count = only === undefined ? historyCount(2) : 1;
const first = Number(only ?? process.env['FIRST'] ?? 0);
/** A move of a simulated pod takes about 13 s, so some faults strike while the old pod stops. */
const MOVE_MS = 14_000;

describe('rebalancing on whole agents', function () {
  this.timeout(300_000);
  let world: RebalancingWorld;
  afterEach(() => world.end());

  it('waits for a budget and a quota, then spreads six replicas to 2, 2, 2 unseen by the Deployment', async () => {
    world = new RebalancingWorld(1);
    await world.prepare();
    const { sim, client } = world;
    const metadata = { namespace: NAMESPACE, name: 'web' };
    const selector = { matchLabels: { app: 'web' } };
    await sim.until(client.create(PODDISRUPTIONBUDGETS, { metadata, spec: { selector, maxUnavailable: 0 } }));
    await sim.until(client.create(RESOURCEQUOTAS, { metadata, spec: { hard: { pods: String(REPLICAS) } } }));
    const shown = new Set<string>();
    const { replica } = world.peer('p0');
    replica.watch(DEPLOYMENTS.group, DEPLOYMENTS.resource, NAMESPACE, replica.revision, {
      onEvents(events) {
        for (const { object } of events) {
          const { replicas, updatedReplicas, availableReplicas } = (object as Deployment).status ?? {};
          shown.add([object.metadata.generation, replicas, updatedReplicas, availableReplicas].join());
        }
      },
      onEnd: () => shown.add('the watch ended'),
    });
    const uids = world.uids();
    const isBlockedBy = (text: RegExp) => () =>
      world.events().some(({ reason, message = '' }) => reason === 'RebalanceBlocked' && text.test(message));

    await world.skip(4.5 * MINUTE);
    assert.deepEqual(world.events(), []);
    await world.until('the budget refuses', MINUTE, isBlockedBy(/disruption budget/));
    await world.patch(PODDISRUPTIONBUDGETS, NAMESPACE, 'web', { spec: { maxUnavailable: 1 } });
    await world.skip(5 * MINUTE);
    await world.until('the quota refuses', MINUTE, isBlockedBy(/exceeded quota/));
    assert.deepEqual(world.uids(), uids);

    await world.patch(RESOURCEQUOTAS, NAMESPACE, 'web', { spec: { hard: { pods: String(REPLICAS + 1) } } });
    await world.skip(5 * MINUTE);
    await world.until('the replicas are spread', 2 * MINUTE, world.isEven);
    assert.equal(world.uids().filter((uid) => uids.includes(uid)).length, 4);
    assert.deepEqual([world.fewestReady, world.mostActive], [REPLICAS, REPLICAS + 1]);
    assert.equal(world.events().filter(({ reason }) => reason === 'Rebalanced').length, 2);
    assert.deepEqual([...shown], ['1,6,6,6']);
  });

  it("creates no pod that a policy refuses to the ReplicaSet's controller", async () => {
    world = new RebalancingWorld(1);
    await world.prepare();
    const uids = world.uids();
    await world.sim.until(allowPodsOnlyToAdministrators(world.client));
    await world.skip(5 * MINUTE);
    await world.until('the move is decided', MINUTE, () => world.events().length > 0);
    assert.match(world.events()[0]?.message ?? '', /^Not moving .*not \S+:replicaset-controller/);
    assert.deepEqual(world.uids(), uids);
  });

  it('removes a new pod that does not become ready, and tries again only after an hour', async () => {
    world = new RebalancingWorld(2);
    await world.prepare();
    const uids = world.uids();
    const { runtime } = world.cluster.machineOf(`p${world.spread().indexOf(0)}`);
    runtime.fail('runSandbox', ...Array.from({ length: 1_000 }, () => new Error('no network')));
    await world.skip(5 * MINUTE);
    await world.until('a move begins', MINUTE, world.starting);
    await world.skip(5 * MINUTE);
    await world.until('the new pod is removed', MINUTE, world.isCalm);
    for (const minutes of [10, 40]) await world.skip(minutes * MINUTE);
    assert.deepEqual(world.uids(), uids);
    assert.deepEqual(
      world
        .events()
        .map(({ reason = '' }) => reason)
        .toSorted(),
      ['RebalanceAbandoned', 'Rebalancing'],
    );
    assert.equal(world.fewestReady, REPLICAS);
    await world.skip(5 * MINUTE);
    await world.until('another move begins', MINUTE, world.starting);
  });

  for (let seed = first; seed < first + count; seed++) {
    const [name, fault] = Object.entries(FAULTS)[seed % Object.keys(FAULTS).length] as [string, Fault];
    it(`seed ${seed}: leaves nothing behind and ends even when ${name} during a move`, async () => {
      world = new RebalancingWorld(
        seed,
        only === undefined ? undefined : (...line) => process.stdout.write(`${JSON.stringify(line)}\n`),
      );
      await world.prepare();
      await world.skip(5 * MINUTE);
      await world.until('a move begins', MINUTE, world.starting);
      const pod = world.starting();
      assert(pod);
      await world.run(world.random.int(MOVE_MS));
      await fault.strike(world, pod);
      await world.until('no extra pod is left', 3 * MINUTE, () => world.sim.isSettled() && world.isCalm());
      // A workload rests for an hour after a failed move.
      await world.skip(61 * MINUTE);
      await world.skip(5 * MINUTE);
      await world.until('the replicas are spread', 3 * MINUTE, world.isEven);
      const uids = world.uids();
      await world.skip(61 * MINUTE);
      await world.run(15_000);
      assert.deepEqual(world.uids(), uids);
      assert.deepEqual((await world.running()).toSorted(), uids.toSorted());
      assert(world.fewestRunning >= fault.floor, `only ${world.fewestRunning} pods ran`);
      assert(fault.partitions ?? world.fewestReady >= fault.floor, `only ${world.fewestReady} pods were ready`);
    });
  }
});
