/** Orderly shutdowns of whole simulated agents: what becomes of pods, roles and Nodes. */
import assert from 'node:assert/strict';
import { formatMaintenance, isShuttingDown, MAINTENANCE, maintenanceOf } from '../../src/api/skein/maintenance.js';
import type { KubeObject } from '../../src/api/object.js';
import { isReady } from '../../src/api/readiness.js';
import { DEPLOYMENTS, NODES, PODS, type ResourceRef } from '../../src/api/resource.js';
import type { Node, Pod } from '../../src/api/types/core-v1.js';
import { shutdownWarnings } from '../../src/features/shutdown/condition.js';
import { createShutdown } from '../../src/features/shutdown/feature.js';
import { createNodeShutdown } from '../../src/features/shutdown/node-feature.js';
import * as marks from '../../src/features/shutdown/node-marks.js';
import * as sequence from '../../src/features/shutdown/sequence.js';
import { WholeCluster } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { deployment, NAMESPACE } from './whole-cluster-users.js';

const REPLICAS = 3;
const BUDGET_S = 20;

describe('an orderly shutdown', function () {
  this.timeout(120_000);
  let cluster: WholeCluster;
  let records: Map<string, readonly string[]>;
  /** The holder of each volume's Lease. Simulated machines have no replicated volumes. */
  let holders: Map<string, string>;
  let homes: readonly string[];
  let undelivered: readonly string[];

  const list = <T extends KubeObject>({ group, resource }: ResourceRef<T>) =>
    (cluster.sim.leader ?? (cluster.sim.up[0] as SimPeer)).replica.list({ group, resource }) as unknown as readonly T[];
  const pods = () => list(PODS).filter(({ metadata }) => metadata.namespace === NAMESPACE);
  const podNamed = (name: string) => pods().find(({ metadata }) => metadata.name === name);
  const ready = () => pods().filter((pod) => isReady(pod) && !pod.metadata.deletionTimestamp);
  const uids = () => new Set(pods().map(({ metadata }) => metadata.uid));
  const nodeOf = ({ id }: SimPeer) => list(NODES).find(({ metadata }) => metadata.name === id) as Node;
  const running = async ({ id }: SimPeer) =>
    (await cluster.sim.until(cluster.machineOf(id).running())).map(({ name }) => name);
  const wait = (what: string, holds: () => boolean) => cluster.sim.clock.run(holds, { limitMs: 60_000, what });
  const patch = (peer: SimPeer, change: object) =>
    cluster.sim.until(cluster.clientOf(peer).patch(NODES, '', peer.id, 'merge', change));

  async function open(peers: number): Promise<void> {
    cluster = new WholeCluster({ seed: 5, peers });
    [records, holders, homes, undelivered] = [new Map(), new Map(), [], []];
    const { sim } = cluster;
    await sim.found();
    await wait('the nodes are ready', () => sim.isMeshed() && sim.peers.every((peer) => isReady(nodeOf(peer))));
    await sim.clock.run(2_000);
    await sim.until(
      cluster.clientOf(sim.peers[0] as SimPeer).create<KubeObject>(DEPLOYMENTS, deployment('web', REPLICAS)),
    );
    await wait('the replicas are ready', () => ready().length === REPLICAS);
  }

  async function addPod(peer: SimPeer, name: string, spec: object = {}): Promise<void> {
    const containers = [{ name: 'c', image: 'app:1' }];
    const pod = { metadata: { name, namespace: NAMESPACE }, spec: { nodeName: peer.id, containers, ...spec } };
    await cluster.sim.until(cluster.clientOf(peer).create<KubeObject>(PODS, pod as unknown as KubeObject));
    await wait(`${name} is ready`, () => isReady(podNamed(name)));
  }

  function shutdownOf(peer: SimPeer, { asWorker = false, killFrozen = () => Promise.resolve() } = {}) {
    const { id, life } = peer;
    assert.ok(life);
    const { client, membership, replica, node } = cluster.agentOf(peer);
    const describe = (change: object) =>
      membership.setAttributes({
        ...membership.members().find((one) => one.id === peer.peerId)?.attributes,
        ...change,
      });
    const { roles } = createShutdown(life, { replica, mesh: { describe, transport: { self: { id: peer.peerId } } } });
    const leases = {
      holders: () => holders,
      isHeld: (volume: string) => holders.get(volume) === id,
      homesOf: () => homes,
      undelivered: () => undelivered,
      killFrozen,
    };
    const record = {
      read: () => Promise.resolve(records.get(id)),
      write: (problems: readonly string[]) => Promise.resolve(void records.set(id, problems)),
      remove: () => Promise.resolve(void records.delete(id)),
    };
    return createNodeShutdown(
      { client, clock: life.clock, log: cluster.sim.logger(id) },
      { ...node, roles: asWorker ? undefined : roles, volumes: { leases, servesNfs: () => false } },
      { nodeName: id, shutdownSeconds: BUDGET_S, dataDir: '/' },
      {
        record,
        setUp: () => Promise.resolve(),
        loadSequence: () => Promise.resolve(sequence),
        loadMarks: () => Promise.resolve(marks),
      },
    );
  }

  /** Returns how long it took, in milliseconds. */
  async function prepare(...peers: SimPeer[]): Promise<number> {
    const { sim } = cluster;
    const beganMs = sim.clock.monotonicMs();
    await sim.until(Promise.all(peers.map((peer) => shutdownOf(peer).run())));
    return sim.clock.monotonicMs() - beganMs;
  }

  async function powerOff(...peers: SimPeer[]): Promise<void> {
    await cluster.sim.until(Promise.all(peers.map((peer) => peer.stop())));
    for (const peer of peers) await cluster.sim.until(cluster.losePower(peer));
  }

  async function boot(...peers: SimPeer[]): Promise<void> {
    await cluster.sim.until(Promise.all(peers.map((peer) => peer.start())));
    for (const peer of peers) await shutdownOf(peer).start();
    await wait('the nodes are back', () => peers.every((peer) => !records.has(peer.id) && isReady(nodeOf(peer))));
  }

  afterEach(() => cluster.sim.peers.forEach((peer) => peer.crash()));

  it('moves replicas and roles, keeps the other pods, and takes work again after the boot', async () => {
    await open(3);
    const peer = cluster.sim.leader as SimPeer;
    assert.ok(pods().some(({ spec }) => spec?.nodeName === peer.id));
    await addPod(peer, 'bare');
    await addPod(peer, 'once', { restartPolicy: 'Never' });
    const { uid } = (podNamed('bare') as Pod).metadata;

    assert.ok((await prepare(peer)) < 5_000);
    assert.deepEqual(records.get(peer.id), []);
    assert.deepEqual(await running(peer), []);
    assert.ok(isShuttingDown(nodeOf(peer)));
    assert.equal(maintenanceOf(nodeOf(peer))?.reason, 'shutdown');
    const holdersOfRoles = Object.values(peer.replica.view?.roles ?? {}).map(({ holder }) => holder);
    assert.equal(holdersOfRoles.filter((holder) => holder !== peer.peerId).length, 3);
    const { phase, reason, conditions } = podNamed('once')?.status ?? {};
    assert.deepEqual([phase, reason], ['Failed', 'Terminated']);
    assert.ok(conditions?.some(({ type }) => type === 'DisruptionTarget'));
    await wait('the replicas run elsewhere', () => ready().length === REPLICAS);
    assert.ok(ready().every(({ spec }) => spec?.nodeName !== peer.id));

    await powerOff(peer);
    await cluster.sim.clock.run(20_000);
    await boot(peer);
    await wait('the pod runs again', () => isReady(podNamed('bare')) && !nodeOf(peer).spec?.taints?.length);
    assert.equal(podNamed('bare')?.metadata.uid, uid);
    assert.equal(maintenanceOf(nodeOf(peer)), undefined);
    assert.deepEqual(shutdownWarnings(list(NODES), cluster.sim.clock.nowMs()), []);
  });

  it("is cancelled by a start of the agent, and leaves an administrator's cordon and a reboot's mark", async () => {
    await open(1);
    const peer = cluster.sim.peers[0] as SimPeer;
    const before = uids();
    const mark = formatMaintenance({ reason: 'reboot', until: cluster.sim.clock.nowMs() + 900_000 });
    await patch(peer, { metadata: { annotations: { [MAINTENANCE]: mark } }, spec: { unschedulable: true } });
    assert.ok((await prepare(peer)) < 3_000);
    assert.deepEqual(await running(peer), []);
    await cluster.sim.until(peer.stop());
    await boot(peer);
    await wait('the replicas run again', () => ready().length === REPLICAS);
    assert.deepEqual(uids(), before);
    assert.equal(nodeOf(peer).spec?.unschedulable, true);
    assert.equal(nodeOf(peer).metadata.annotations?.[MAINTENANCE], mark);
  });

  it('deletes no pod if the other machines have marked their shutdown, and are slow to report it', async () => {
    await open(3);
    const { sim } = cluster;
    const [first, ...others] = sim.peers as [SimPeer, ...SimPeer[]];
    assert.ok(pods().some(({ spec }) => spec?.nodeName === first.id));
    const before = uids();
    const mark = formatMaintenance({ reason: 'shutdown', until: sim.clock.nowMs() + 900_000 });
    for (const peer of others) await patch(peer, { metadata: { annotations: { [MAINTENANCE]: mark } } });
    const prepared = shutdownOf(first).run();
    await sim.clock.run(1_500);
    await prepare(...others);
    await sim.until(prepared);
    assert.deepEqual(uids(), before);
  });

  it('deletes no pod when all machines go at once, and waits for the one that still holds a volume', async () => {
    await open(3);
    const { sim } = cluster;
    const before = uids();
    holders.set('data', sim.peers[0]?.id ?? '');
    const ended: number[] = [];
    const all = sim.peers.map((peer, at) =>
      shutdownOf(peer)
        .run()
        .then(() => ended.push(at)),
    );
    await sim.clock.run(10_000);
    assert.deepEqual(ended, []);
    holders.set('data', '');
    await sim.clock.run(() => ended.length === 3, { limitMs: 1_000, what: 'all have ended' });
    await Promise.all(all);
    await powerOff(...sim.peers);
    await boot(...sim.peers);
    await wait('the replicas run again', () => ready().length === REPLICAS);
    assert.deepEqual(uids(), before);
  });

  it('keeps a worker with a copy up for the final copy, and reports volumes whose last writes no copy has', async () => {
    await open(3);
    const { sim } = cluster;
    const [writer, copy, third] = sim.peers as [SimPeer, SimPeer, SimPeer];
    holders.set('data', writer.id);
    [homes, undelivered] = [[writer.id, copy.id], ['logs']];
    const ended: string[] = [];
    for (const peer of sim.peers) {
      void shutdownOf(peer, { asWorker: peer !== writer })
        .run()
        .then(() => ended.push(peer.id));
    }
    await sim.clock.run(10_000);
    assert.deepEqual(ended, [third.id]);
    await wait('all have ended', () => ended.length === 3);
    assert.deepEqual(records.get(writer.id), [
      'these volumes were not handed over: data',
      'no other machine has the last writes of these volumes: logs',
    ]);
  });

  it('kills frozen containers for as long as a pod is stopping, even if that fails or hangs', async () => {
    await open(1);
    const peer = cluster.sim.peers[0] as SimPeer;
    const lifecycle = { preStop: { sleep: { seconds: 8 } } };
    await addPod(peer, 'slow', { containers: [{ name: 'c', image: 'app:1', lifecycle }] });
    let calls = 0;
    const killFrozen = () => (++calls < 5 ? Promise.reject(new Error('EIO')) : new Promise<void>(() => undefined));
    await cluster.sim.until(shutdownOf(peer, { killFrozen }).run());
    assert.deepEqual([calls, await running(peer)], [5, []]);
  });

  it('does not wait for its volumes without a majority', async () => {
    await open(3);
    const [peer, ...others] = cluster.sim.peers as [SimPeer, ...SimPeer[]];
    for (const other of others) await cluster.sim.until(cluster.losePower(other));
    // The last peer replaces the pods of the others after a minute.
    await cluster.sim.clock.run(75_000);
    const before = uids();
    holders.set('data', peer.id);
    assert.ok((await prepare(peer)) < 3_000);
    assert.deepEqual(await running(peer), []);
    await powerOff(peer);
    await boot(peer);
    await wait('the replicas run again', () => ready().length === REPLICAS);
    assert.deepEqual(uids(), before);
  });

  it('stops critical pods last, keeps to its budget, and reports after the boot what it left undone', async () => {
    await open(3);
    const { sim } = cluster;
    const peer = sim.peers[1] as SimPeer;
    const containers = [{ name: 'c', image: 'app:1', lifecycle: { preStop: { sleep: { seconds: 500 } } } }];
    await addPod(peer, 'slow', { containers, terminationGracePeriodSeconds: 600 });
    await addPod(peer, 'critical', { priorityClassName: 'system-node-critical' });
    holders.set('data', peer.id);
    let isOver = false;
    void shutdownOf(peer)
      .run()
      .then(() => (isOver = true));
    await sim.clock.run(8_000);
    assert.deepEqual((await running(peer)).toSorted(), ['critical', 'slow']);
    assert.deepEqual([isReady(podNamed('slow')), isReady(podNamed('critical'))], [false, true]);
    await sim.clock.run(() => isOver, { limitMs: BUDGET_S * 1000 - 8_000 + 100, what: 'the budget' });
    assert.deepEqual(await running(peer), []);
    await powerOff(peer);
    await boot(peer);
    assert.deepEqual(shutdownWarnings(list(NODES), sim.clock.nowMs()), [
      `node ${peer.id}: the last shutdown was incomplete: these volumes were not handed over: data`,
    ]);
  });
});
