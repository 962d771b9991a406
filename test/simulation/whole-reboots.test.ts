/** Rounds of reboots on whole simulated agents, with the real scheduler, controllers and Eviction API. */
import assert from 'node:assert/strict';
import { machineProblems } from '../../src/api/problems/machines.js';
import { inMaintenance } from '../../src/api/skein/maintenance.js';
import { REBOOT_FAILED } from '../../src/api/skein/reboots.js';
import { DEPLOYMENTS, PODDISRUPTIONBUDGETS } from '../../src/api/resource.js';
import { worldOf } from '../../src/cluster/problems.js';
import { allowPodsOnlyToAdministrators } from '../support/admin-only-pods.js';
import { RebootWorld } from './reboot-world.js';

describe('a round of reboots', function () {
  this.timeout(120_000);
  let world: RebootWorld;
  const failures = () =>
    world.nodes().flatMap(({ status }) => status?.conditions?.filter(({ type }) => type === REBOOT_FAILED) ?? []);

  beforeEach(async () => {
    world = new RebootWorld({ seed: 1, peers: 3 });
    await world.open();
  });
  afterEach(() => {
    for (const peer of world.sim.peers) peer.crash();
  });

  it('reboots each machine once while it is marked, and keeps a ready pod of each workload', async () => {
    await world.deploy('web', 2);
    await world.deploy('single', 1);
    const { round } = await world.sim.until(world.request({}));
    const broken = new Set<string>();
    world.sim.every(250, () => {
      if (!world.sim.leader) return;
      for (const app of ['web', 'single']) if (world.serving(app).length === 0) broken.add(`${app} has no ready pod`);
      for (const node of world.nodes().filter(({ metadata }) => world.away.has(metadata.name ?? '')))
        if (!inMaintenance(node, world.sim.clock.nowMs())) broken.add(`${node.metadata.name} is not marked`);
    });
    await world.untilEnded(300_000);
    assert.deepEqual(world.rebooted, [round?.current?.node, ...(round?.pending ?? [])]);
    assert.deepEqual([world.round()?.phase, world.cordoned(), world.problems, [...broken]], ['done', [], [], []]);
  });

  it('removes the second pod of a single replica when the drain is cancelled', async () => {
    const { sim } = world;
    await world.deploy('single', 1);
    const spec = { minAvailable: 2, selector: { matchLabels: { app: 'single' } } };
    await sim.until(world.client.create(PODDISRUPTIONBUDGETS, { metadata: { namespace: 'default', name: 'b' }, spec }));
    const pods = world.pods();
    await sim.until(world.request({ nodes: [pods[0]?.spec?.nodeName ?? ''] }));
    await world.runUntil('a second pod is ready', 20_000, () => world.serving('single').length === 2);
    await sim.until(world.cancel());
    await world.runUntil('it is gone', 20_000, () => world.pods().length === 1);
    assert.deepEqual([world.pods(), world.cordoned(), world.rebooted], [pods, [], []]);
  });

  it("creates no second pod that a policy refuses to the ReplicaSet's controller", async () => {
    await world.deploy('single', 1);
    await world.sim.until(allowPodsOnlyToAdministrators(world.client));
    const pods = world.pods();
    await world.sim.until(world.request({ nodes: [pods[0]?.spec?.nodeName ?? ''] }));
    await world.runUntil('the refusal is named', 20_000, () =>
      /replicaset-controller/.test(`${world.round()?.waitingFor[0]}`),
    );
    assert.deepEqual(world.pods(), pods);
  });

  it('reports a pod that holds back a window, until the machine has its turn', async () => {
    const { sim } = world;
    const { id: nodeName, replica } = sim.peers[1] ?? assert.fail();
    const blocked = () => machineProblems(worldOf(replica, 0)).filter(({ rule }) => rule === 'NodeRebootBlocked');
    await world.deploy('pinned', 0);
    const spec = { replicas: 1, template: { spec: { nodeName } } };
    await sim.until(world.client.patch(DEPLOYMENTS, 'default', 'pinned', 'merge', { spec }));
    world.needing.add(nodeName);
    await world.runUntil('it is a problem', 90_000, () => blocked().length > 0);
    assert.match(blocked()[0]?.cause ?? '', /pod default\/pinned-\S+ can run on no other node/);
    assert.ok(!blocked()[0]?.isSilent);
    await sim.until(world.client.delete(DEPLOYMENTS, 'default', 'pinned'));
    await world.runUntil('the window reboots it', 30_000, () => world.rebooted.length > 0);
    assert.deepEqual(blocked(), []);
  });

  it('gives up a drain that a budget blocks, and lets no window start a round until that is dismissed', async () => {
    const { sim } = world;
    await world.deploy('web', 2);
    const spec = { minAvailable: 2, selector: { matchLabels: { app: 'web' } } };
    await sim.until(
      world.client.create(PODDISRUPTIONBUDGETS, { metadata: { namespace: 'default', name: 'all' }, spec }),
    );
    const pods = world.serving('web');
    const node = pods[0]?.spec?.nodeName ?? '';
    await sim.until(world.request({ nodes: [node] }));
    await world.runUntil('the budget is named', 20_000, () =>
      /needs 2 healthy/.test(`${world.round()?.waitingFor[0]}`),
    );
    assert.deepEqual(world.cordoned(), [node]);
    await assert.rejects(sim.until(world.request({})), /a round of reboots is in progress/);

    world.cluster.skip(10 * 60_000);
    await world.untilEnded(20_000);
    await world.runUntil('the failure is reported', 5_000, () => failures().length > 0);
    assert.deepEqual([failures()[0]?.status, failures()[0]?.reason, world.cordoned()], ['True', 'DrainBlocked', []]);
    assert.match(failures()[0]?.message ?? '', /disruption budget all needs 2 healthy pods.*skein reboot --cancel/);
    assert.deepEqual(world.serving('web'), pods);

    const idle = sim.peers.find(({ id }) => pods.every((pod) => pod.spec?.nodeName !== id))?.id ?? '';
    world.needing.add(idle);
    await sim.clock.run(75_000);
    assert.deepEqual(world.rebooted, []);
    await sim.until(world.cancel());
    await world.runUntil('the window reboots it', 30_000, () => world.rebooted.length > 0);
    assert.deepEqual([world.rebooted, failures()], [[idle], []]);
  });
});
