/** Agents that are silent for a while on machines that live, and machines that are gone: what becomes of their pods. */
import assert from 'node:assert/strict';
import { DEPLOYMENTS, NODES, PODS, type ResourceRef } from '../../src/api/resource.js';
import type { KubeObject } from '../../src/api/object.js';
import type { Node, Pod } from '../../src/api/types/core-v1.js';
import { WholeCluster } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { deployment, NAMESPACE } from './whole-cluster-users.js';

const REPLICAS = 6;
const BARE = 'bare';

describe('workloads on whole agents', function () {
  this.timeout(300_000);
  let cluster: WholeCluster;
  let last: SimPeer;

  const list = <T extends KubeObject>(resource: ResourceRef<T>) =>
    (cluster.sim.leader ?? (cluster.sim.up[0] as SimPeer)).replica.list(resource);
  const pods = () => list(PODS).filter(({ metadata }) => metadata.namespace === NAMESPACE);
  const isReady = ({ status }: Pod | Node) =>
    status?.conditions?.some(({ type, status: truth }) => type === 'Ready' && truth === 'True') === true;
  const ready = () => pods().filter((pod) => isReady(pod) && !pod.metadata.deletionTimestamp);
  const uids = () =>
    pods()
      .map(({ metadata }) => metadata.uid ?? '')
      .toSorted();
  const nodeReady = (id: string) => list(NODES).some((node) => node.metadata.name === id && isReady(node));
  const settled = (limitMs = 60_000) =>
    cluster.sim.clock.run(() => ready().length === REPLICAS + 1 && cluster.sim.up.every(({ id }) => nodeReady(id)), {
      limitMs,
      what: 'all pods are ready',
    });

  beforeEach(async () => {
    cluster = new WholeCluster({ seed: 5, peers: 3 });
    const { sim } = cluster;
    await sim.found();
    await sim.clock.run(() => sim.isMeshed() && sim.peers.every(({ id }) => nodeReady(id)));
    await sim.clock.run(2_000);
    const client = cluster.clientOf(sim.peers[0] as SimPeer);
    await sim.until(client.create<KubeObject>(DEPLOYMENTS, deployment('web', REPLICAS)));
    last = sim.peers.find((peer) => peer !== sim.leader) as SimPeer;
    const bare = {
      metadata: { name: BARE, namespace: NAMESPACE },
      spec: { nodeName: last.id, containers: [{ name: 'c', image: 'app:1' }] },
    };
    await sim.until(client.create<KubeObject>(PODS, bare as unknown as KubeObject));
    await settled();
  });
  afterEach(() => cluster.sim.peers.forEach((peer) => peer.crash()));

  it('an agent killed for a minute: its node is not ready, its pods serve on, and are the same afterwards', async () => {
    const before = uids();
    const { sim } = cluster;
    last.crash();
    await sim.clock.run(60_000);
    assert.equal(nodeReady(last.id), false);
    assert.equal(ready().length, REPLICAS + 1);
    await sim.until(last.start());
    await settled();
    await sim.clock.run(10_000);
    assert.deepEqual(uids(), before);
  });

  it('an agent stopped for a minute, then another one that orders the writes: the same', async () => {
    const before = uids();
    const { sim } = cluster;
    for (const peer of [last, sim.leader as SimPeer]) {
      peer.freeze(60_000);
      await sim.clock.run(70_000);
      await settled();
    }
    assert.deepEqual(uids(), before);
  });

  it('all agents stopped for a minute, and clocks that jump by as much: the same', async () => {
    const before = uids();
    const { sim } = cluster;
    for (const peer of sim.peers) peer.freeze(60_000);
    await sim.clock.run(61_000);
    for (const peer of sim.peers) peer.jump(60_000);
    await sim.clock.run(20_000);
    await settled();
    assert.deepEqual(uids(), before);
  });

  it('a machine without power: replaced within ten seconds, but for the pod that nothing replaces', async () => {
    const { sim } = cluster;
    const lost = pods().filter(({ spec }) => spec?.nodeName === last.id);
    assert.ok(lost.length > 1);
    await cluster.losePower(last);
    await sim.clock.run(() => ready().length === REPLICAS, { limitMs: 10_000, what: 'the replicas are replaced' });
    await sim.clock.run(200_000);
    assert.ok(pods().some(({ metadata }) => metadata.name === BARE));
    await sim.until(last.start());
    await settled();
    const bare = pods().find(({ metadata }) => metadata.name === BARE);
    assert.equal(bare?.spec?.nodeName, last.id);
    assert.equal(bare.metadata.uid, lost.find(({ metadata }) => metadata.name === BARE)?.metadata.uid);
  });

  it('an agent that does not come back: its pods are replaced after two minutes', async () => {
    const { sim } = cluster;
    last.crash();
    await sim.clock.run(115_000);
    assert.ok(pods().filter(({ spec }) => spec?.nodeName === last.id).length > 1);
    await sim.clock.run(20_000);
    const left = pods().filter(({ spec, metadata }) => spec?.nodeName === last.id && !metadata.deletionTimestamp);
    assert.deepEqual(
      left.map(({ metadata }) => metadata.name),
      [BARE],
    );
  });
});
