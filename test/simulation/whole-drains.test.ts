/** The drains that Nodes ask for, on whole simulated agents with the real admission, controllers and Eviction API. */
import assert from 'node:assert/strict';
import { isReady } from '../../src/api/readiness.js';
import { NODES, PODDISRUPTIONBUDGETS, PODS } from '../../src/api/resource.js';
import { CANCEL_DRAIN, DRAIN, drainedCondition, drainOf, drainPatch } from '../../src/api/skein/drains.js';
import { RebootWorld } from './reboot-world.js';

describe('the drain of a node', function () {
  this.timeout(120_000);
  let world: RebootWorld;
  const nodeOf = (name: string) => world.nodes().find(({ metadata }) => metadata.name === name) ?? assert.fail(name);
  const peerOf = (name: string) => world.sim.peers.find(({ id }) => id === name) ?? assert.fail(name);
  const podsOn = (name: string) => world.pods().filter(({ spec }) => spec?.nodeName === name);
  const patch = (name: string, body: object) => world.sim.until(world.client.patch(NODES, '', name, 'merge', body));
  const untilSays = (name: string, text: RegExp, limitMs = 30_000) =>
    world.runUntil(`${name} says ${text}`, limitMs, () => {
      const drain = drainOf(nodeOf(name));
      return text.test(`${drain?.reason}: ${drain?.lines.join('\n')}`);
    });
  const dropBudget = () => world.sim.until(world.client.delete(PODDISRUPTIONBUDGETS, 'default', 'all'));

  /** Resolves with a node whose drain waits for a budget. */
  async function blocked(replicas: number, choose = (nodes: string[]) => nodes[0]): Promise<string> {
    await world.deploy('web', replicas);
    const spec = { minAvailable: replicas + 1, selector: { matchLabels: { app: 'web' } } };
    const metadata = { namespace: 'default', name: 'all' };
    await world.sim.until(world.client.create(PODDISRUPTIONBUDGETS, { metadata, spec }));
    const node = choose(world.serving('web').map(({ spec }) => spec?.nodeName ?? '')) ?? assert.fail('no such node');
    await patch(node, drainPatch(false));
    await untilSays(node, /^Draining: the eviction of pod default\/web-\S+ \(The disruption budget all needs/);
    return node;
  }

  beforeEach(async () => {
    world = new RebootWorld({ seed: 1, peers: 3 });
    await world.open();
  });
  afterEach(() => {
    for (const peer of world.sim.peers) peer.crash();
  });

  it('keeps a ready pod of each workload while two nodes are drained, and is done when the pods are gone', async () => {
    await world.deploy('web', 2);
    await world.deploy('single', 1);
    const nodes = world.serving('web').map(({ spec }) => spec?.nodeName ?? '');
    const broken = new Set<string>();
    world.sim.every(50, () => {
      for (const app of ['web', 'single']) if (world.serving(app).length === 0) broken.add(`${app} has no ready pod`);
      for (const node of nodes)
        if (drainedCondition(nodeOf(node))?.status === 'True' && podsOn(node).length > 0) broken.add(`${node} lies`);
    });
    await world.sim.until(
      Promise.all(nodes.map((node) => world.client.patch(NODES, '', node, 'merge', drainPatch(false)))),
    );
    for (const node of nodes) await untilSays(node, /^PodsGone: $/);
    assert.deepEqual([new Set(nodes).size, [...broken]], [2, []]);
  });

  it('ends at an uncordon, also if a cordon follows at once, and removes its second pod', async () => {
    const node = await blocked(1);
    const before = podsOn(node);
    await patch(node, { spec: { unschedulable: false } });
    await patch(node, { spec: { unschedulable: true } });
    await dropBudget();
    await world.sim.clock.run(30_000);
    assert.deepEqual(world.pods(), before);
    assert.deepEqual(
      [nodeOf(node).metadata.annotations?.[DRAIN], drainedCondition(nodeOf(node))],
      [undefined, undefined],
    );
  });

  it('refuses an eviction that was planned before it was cancelled', async () => {
    const node = await blocked(3);
    const annotations = { [DRAIN]: nodeOf(node).metadata.annotations?.[DRAIN] };
    const name = podsOn(node)[0]?.metadata.name ?? '';
    await patch(node, CANCEL_DRAIN);
    await dropBudget();
    const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name, annotations } };
    const late = world.client.createSubresource(PODS, 'default', name, 'eviction', eviction);
    await assert.rejects(world.sim.until(late), /the drain has ended/);
    assert.deepEqual(world.cordoned(), [node]);
  });

  it('keeps the second pod of a single replica for as long as a budget blocks it', async () => {
    const node = await blocked(1);
    await world.sim.until(
      world.client.patch(PODDISRUPTIONBUDGETS, 'default', 'all', 'merge', { spec: { minAvailable: 3 } }),
    );
    const uids = () => world.serving('web').map(({ metadata }) => metadata.uid);
    await world.runUntil('a second pod is ready', 20_000, () => uids().length === 2);
    const both = uids();
    for (let round = 0; round < 5; round++) {
      world.cluster.skip(4 * 60_000);
      await world.sim.clock.run(5_000);
    }
    assert.deepEqual(uids(), both);
    await dropBudget();
    await untilSays(node, /^PodsGone/);
  });

  it('goes on when the peer that carries it out dies', async () => {
    const { sim } = world;
    const holder = () => sim.leader?.replica.view?.roles['controllers']?.holder;
    const node = await blocked(3, (nodes) => nodes.find((one) => one !== holder()));
    peerOf(holder() ?? '').crash();
    await world.runUntil('there is a sequencer', 30_000, () => sim.leader !== undefined);
    await dropBudget();
    await untilSays(node, /^PodsGone: a majority without \S+ needs peer \S+ to return$/, 60_000);
    assert.deepEqual(podsOn(node), []);
  });

  it('evicts nothing in a minority, and stays ended after a merge with the side that uncordoned', async () => {
    const { sim } = world;
    const node = await blocked(3);
    const [alone, others] = [peerOf(node), sim.peers.filter(({ id }) => id !== node)];
    const [own, far] = [world.cluster.clientOf(alone), world.cluster.clientOf(others[0] ?? assert.fail())];
    const seenAlone = () => alone.replica.list(NODES).find(({ metadata }) => metadata.name === node);
    sim.network.partition([[alone.id], others.map(({ id }) => id)]);
    await world.runUntil('it says why', 60_000, () => drainOf(seenAlone())?.lines.join() === 'a majority of the peers');
    await sim.until(own.delete(PODDISRUPTIONBUDGETS, 'default', 'all'));
    await sim.until(far.patch(NODES, '', node, 'merge', { spec: { unschedulable: null } }));
    await sim.clock.run(10_000);
    const isEvicted = ({ status }: { status?: { conditions?: { reason?: string }[] } }) =>
      status?.conditions?.some(({ reason }) => reason === 'EvictionByEvictionAPI');
    assert.ok(!alone.replica.list(PODS).some(isEvicted));
    sim.network.heal();
    await world.runUntil('nothing is left of it', 60_000, () => {
      const one = nodeOf(node);
      return sim.isWhole() && isReady(one) && !drainedCondition(one) && !one.metadata.annotations?.[DRAIN];
    });
    assert.deepEqual(world.cordoned(), []);
  });

  it('does not call a node drained that has died, and refuses to begin on one', async () => {
    const node = await blocked(3, (nodes) => nodes.find((one) => one !== world.sim.leader?.id));
    peerOf(node).crash();
    await untilSays(node, /^Draining: node \S+ to be ready/, 60_000);
    await world.runUntil('its pod is replaced', 120_000, () => world.serving('web').length === 3);
    assert.equal(drainedCondition(nodeOf(node))?.status, 'False');
    await assert.rejects(patch(node, drainPatch(true)), /is not ready.*skein peer remove/);
  });

  it('stays drained without a majority, but says so', async () => {
    const alone = world.sim.leader ?? assert.fail();
    await patch(alone.id, drainPatch(false));
    await untilSays(alone.id, /^PodsGone: $/);
    for (const peer of world.sim.peers) if (peer !== alone) peer.crash();
    await untilSays(alone.id, /^PodsGone: .*the peers have no majority now$/s, 60_000);
  });

  it('leaves a pod without a controller until it is forced', async () => {
    const nodeName = world.sim.peers[1]?.id ?? '';
    const containers = [{ name: 'c', image: 'app:1', command: ['sleep', '1000000'] }];
    const spec = { nodeName, containers, terminationGracePeriodSeconds: 1 };
    await world.sim.until(world.client.create(PODS, { metadata: { namespace: 'default', name: 'bare' }, spec }));
    await patch(nodeName, drainPatch(false));
    await untilSays(nodeName, /^PodsCannotMove: pod default\/bare has no controller/);
    await patch(nodeName, drainPatch(true));
    await untilSays(nodeName, /^PodsGone/);
    assert.deepEqual(world.pods(), []);
  });

  it('outlasts a reboot during which it was asked for', async () => {
    const node = world.sim.peers.find((peer) => peer !== world.sim.leader)?.id ?? '';
    await world.sim.until(world.request({ nodes: [node] }));
    await world.runUntil('the round cordons it', 20_000, () => world.cordoned().length > 0);
    await patch(node, drainPatch(false));
    await world.untilEnded(300_000);
    await untilSays(node, /^PodsGone/);
    assert.deepEqual([world.rebooted, world.cordoned()], [[node], [node]]);
  });
});
