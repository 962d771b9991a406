/** An autoscaled workload on whole agents, when some of its pods cannot be seen. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../src/api/object.js';
import {
  DEPLOYMENTS,
  HORIZONTALPODAUTOSCALERS,
  NODES,
  PODS,
  SERVICEACCOUNTS,
  type ResourceRef,
} from '../../src/api/resource.js';
import type { Deployment } from '../../src/api/types/apps-v1.js';
import type { HorizontalPodAutoscaler } from '../../src/api/types/autoscaling-v2.js';
import type { Node, Pod } from '../../src/api/types/core-v1.js';
import { WholeCluster } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { deployment, NAMESPACE } from './whole-cluster-users.js';

const REPLICAS = 6;

const autoscaler: HorizontalPodAutoscaler = {
  metadata: { name: 'web', namespace: NAMESPACE },
  spec: {
    scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' },
    minReplicas: 1,
    maxReplicas: 10,
    metrics: [{ type: 'Resource', resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization: 90 } } }],
    behavior: { scaleDown: { stabilizationWindowSeconds: 0 } },
  },
};

describe('an autoscaled workload on whole agents', function () {
  this.timeout(120_000);
  let cluster: WholeCluster;
  afterEach(() => cluster.sim.peers.forEach((peer) => peer.crash()));

  it('keeps its size while the agent with the busy pods is silent, and shrinks when all are idle', async () => {
    let silent = '';
    // Together they use what was asked for; who sees the idle ones alone would keep a few.
    cluster = new WholeCluster({ seed: 5, peers: 3, cpuOfPods: (machine) => (machine === silent ? 240 : 20) });
    const { sim } = cluster;
    await sim.found();
    const leader = () => sim.leader ?? (sim.up[0] as SimPeer);
    const list = <T extends KubeObject>(resource: ResourceRef<T>) => leader().replica.list(resource);
    const isReady = ({ status }: Pod | Node) =>
      status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') === true;
    const allReady = () => list(NODES).filter(isReady).length === 3;
    const isFurnished = () => list(SERVICEACCOUNTS).some(({ metadata }) => metadata.namespace === NAMESPACE);
    await sim.clock.run(() => sim.isMeshed() && allReady() && isFurnished());
    const last = sim.peers.find((peer) => peer !== sim.leader) as SimPeer;
    silent = last.id;
    const client = cluster.clientOf(leader());
    const web = deployment('web', REPLICAS) as Deployment;
    for (const container of web.spec?.template.spec?.containers ?? [])
      container.resources = { requests: { cpu: '100m' } };
    await sim.until(client.create(DEPLOYMENTS, web));
    const pods = () => list(PODS).filter(({ metadata }) => metadata.namespace === NAMESPACE);
    await sim.clock.run(() => pods().filter(isReady).length === REPLICAS, { limitMs: 60_000, what: 'all pods run' });
    // Their use tells of their work from then on.
    await sim.clock.run(330_000);
    await sim.until(client.create(HORIZONTALPODAUTOSCALERS, autoscaler));
    await sim.clock.run(20_000);
    const replicas = () => list(DEPLOYMENTS).find(({ metadata }) => metadata.name === 'web')?.spec?.replicas;
    const limit = () =>
      list(HORIZONTALPODAUTOSCALERS)[0]?.status?.conditions?.find(({ type }) => type === 'ScalingLimited')?.reason;
    assert.equal(replicas(), REPLICAS);
    last.crash();
    await sim.clock.run(90_000);
    assert.equal(replicas(), REPLICAS);
    assert.equal(limit(), 'PodsOutOfReach');
    await sim.until(last.start());
    await sim.clock.run(allReady);
    await sim.clock.run(90_000);
    assert.equal(replicas(), REPLICAS, 'its pods are as busy as before');
    silent = '';
    await sim.clock.run(() => replicas() === 2, { limitMs: 60_000, what: 'it shrinks' });
  });
});
