/** The alerts of whole simulated agents, with a receiver that every side of a partition can reach. */
import assert from 'node:assert/strict';
import { problemLister } from '../../src/cluster/problems.js';
import { requestOf } from '../../src/features/alerts/delivery/formats.js';
import type { Transport } from '../../src/features/alerts/delivery/transport.js';
import { createAlerts } from '../../src/features/alerts/feature.js';
import { Sender } from '../../src/features/alerts/sender.js';
import { alertWarnings, senderIn } from '../../src/features/alerts/stored.js';
import { receiverSecret } from '../../src/api/alerts/receiver.js';
import { formatMaintenance, MAINTENANCE } from '../../src/api/skein/maintenance.js';
import type { KubeObject } from '../../src/api/object.js';
import { DEPLOYMENTS, NODES, PODS, SECRETS, type ResourceRef } from '../../src/api/resource.js';
import type { Deployment } from '../../src/api/types/apps-v1.js';
import { WholeCluster } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { summaryOf, type Notification } from '../support/alert-servers.js';

const MINUTE_MS = 60_000;

describe('alerts of whole agents', function () {
  this.timeout(120_000);
  let cluster: WholeCluster;
  let received: Notification[];
  let isReceiverDown: boolean;
  let loads: number;
  const run = (ms: number) => cluster.sim.clock.run(ms);
  const until = (what: string, limitMs: number, holds: () => boolean) =>
    cluster.sim.clock.run(holds, { limitMs, what });
  const anyPeer = () => cluster.sim.up[0] as SimPeer;
  const peerThat = (sends: boolean) =>
    cluster.sim.up.find(({ id }) => (id === senderIn(anyPeer().replica)) === sends) as SimPeer;
  const create = (resource: ResourceRef, object: object) =>
    cluster.sim.until(cluster.clientOf(anyPeer()).create(resource, object as KubeObject));
  const patch = (resource: ResourceRef, namespace: string, name: string, change: object) =>
    cluster.sim.until(cluster.clientOf(anyPeer()).patch(resource, namespace, name, 'merge', change));
  const messages = (count: number, limitMs: number) => until('the message', limitMs, () => received.length >= count);
  const template = (image: string, more: object = {}) => ({
    metadata: { labels: { app: 'web' } },
    spec: { terminationGracePeriodSeconds: 1, containers: [{ name: 'c', image }], ...more },
  });
  const web = () => anyPeer().replica.list(DEPLOYMENTS, 'default')[0] as Deployment | undefined;

  const transport: Transport = (receiver, message) => {
    if (isReceiverDown) return Promise.reject(Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }));
    received.push(requestOf(message, receiver).body as Notification);
    return Promise.resolve();
  };

  /** Starts a cluster with one pod on each node, whose replacement finds no room. */
  async function found(peers: number): Promise<void> {
    [received, isReceiverDown, loads] = [[], false, 0];
    const load = () => (loads++, Promise.resolve({ Sender }));
    cluster = new WholeCluster({
      seed: Number(process.env['SEED'] ?? 7),
      peers,
      feature: (parts) =>
        createAlerts(
          {
            ...parts,
            problems: problemLister(parts, parts.replica),
            nodeName: parts.id,
            fresh: () => Promise.resolve(),
            clusterId: 'simulated',
            transport,
          },
          load,
        ),
    });
    await cluster.sim.found();
    await until('a mesh', MINUTE_MS, () => cluster.sim.isMeshed());
    await run(8_000);
    const apart = [{ labelSelector: { matchLabels: { app: 'web' } }, topologyKey: 'kubernetes.io/hostname' }];
    const affinity = { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: apart } };
    await create(DEPLOYMENTS, {
      metadata: { namespace: 'default', name: 'web' },
      spec: {
        replicas: peers,
        strategy: { rollingUpdate: { maxSurge: 1, maxUnavailable: 1 } },
        selector: { matchLabels: { app: 'web' } },
        template: template('app:1', { affinity }),
      },
    });
    await until('the pods run', MINUTE_MS, () => web()?.status?.readyReplicas === peers);
    assert.equal(loads, 0, 'no code is loaded without a receiver');
    await create(SECRETS, receiverSecret('hook', { type: 'webhook', url: 'http://127.0.0.1/hook' }));
    await run(1_000);
  }

  const mark = ({ id }: SimPeer, forMs: number) => {
    const value = formatMaintenance({ reason: 'reboot', until: cluster.sim.clock.nowMs() + forMs });
    return patch(NODES, '', id, { metadata: { annotations: { [MAINTENANCE]: value } } });
  };

  afterEach(() => {
    for (const one of cluster.sim.peers) one.crash();
  });

  for (const sends of [false, true]) {
    it(`sends two messages for a dead machine that ${sends ? 'was' : 'was not'} the sender`, async () => {
      await found(3);
      const dead = peerThat(sends);
      await cluster.losePower(dead);
      await messages(1, 90_000);
      assert.deepEqual(received[0]?.alerts[0]?.annotations['effects']?.split('\n'), [
        'It ran 1 pod of Deployment default/web',
        'Deployment default/web cannot be scheduled',
      ]);
      await run(20_000);
      await cluster.sim.until(dead.start());
      await run(100_000);
      assert.deepEqual(received.map(summaryOf), [[`firing NodeDown ${dead.id}`], [`resolved NodeDown ${dead.id}`]]);
    });
  }

  it('reports from both sides of a partition, and ends all of it after the merge', async () => {
    await found(3);
    const alone = peerThat(true);
    const others = cluster.sim.peers.filter((one) => one !== alone).map(({ id }) => id);
    cluster.sim.network.partition([[alone.id], others]);
    await messages(2, 90_000);
    await run(15_000);
    const bySide = received.map(summaryOf).toSorted((a, b) => a.length - b.length);
    const down = (status: string, ids: readonly string[]) => ids.map((id) => `${status} NodeDown ${id}`).toSorted();
    assert.deepEqual(bySide, [down('firing', [alone.id]), ['firing MajorityLost', ...down('firing', others)]]);
    cluster.sim.network.heal();
    await run(100_000);
    assert.deepEqual(received.slice(2).map(summaryOf), [
      ['resolved MajorityLost', ...down('resolved', [alone.id, ...others])],
    ]);
    const conflicts = JSON.stringify(anyPeer().replica.conflicts);
    assert.ok(!conflicts.includes('skein-alerts'), conflicts);
  });

  it('keeps what was sent, and what is owed, when the sender dies', async () => {
    await found(3);
    const first = peerThat(false);
    isReceiverDown = true;
    await cluster.losePower(first);
    await until('a warning', 90_000, () => alertWarnings(anyPeer().replica).length > 0);
    assert.deepEqual(alertWarnings(anyPeer().replica), [
      'alert receiver hook fails: the connection was refused (ECONNREFUSED)',
    ]);
    const second = peerThat(true);
    await cluster.losePower(second);
    isReceiverDown = false;
    await messages(1, 15_000);
    await messages(2, 90_000);
    // The last machine starts again, and has nothing new to say.
    const last = anyPeer();
    await run(1_000);
    last.crash();
    await cluster.sim.until(last.start());
    await run(80_000);
    assert.deepEqual(received.map(summaryOf), [
      [`firing NodeDown ${first.id}`],
      ['firing MajorityLost', ...[first, second].map(({ id }) => `firing NodeDown ${id}`).toSorted()],
    ]);
    assert.deepEqual(alertWarnings(last.replica), []);
  });

  it('is silent in a slow rolling update and during maintenance, until the mark expires', async () => {
    await found(2);
    const spec = { containers: [{ name: 'c', image: 'app:2' }], readinessGates: [{ conditionType: 'warm' }] };
    await patch(DEPLOYMENTS, 'default', 'web', { spec: { template: { spec } } });
    // The new pods stay unready for longer than the dashboard's patience and an alert's wait together.
    await run(110_000);
    const warm = { status: { conditions: [{ type: 'warm', status: 'True' }] } };
    const isDone = () => web()?.status?.readyReplicas === 2 && web()?.status?.updatedReplicas === 2;
    for (let round = 0; round < 5 && !isDone(); round++) {
      const client = cluster.clientOf(anyPeer());
      for (const { metadata } of anyPeer().replica.list(PODS, 'default'))
        await cluster.sim.until(
          client.patch(PODS, 'default', metadata.name ?? '', 'strategic', warm, { subresource: 'status' }),
        );
      await run(10_000);
    }
    assert.ok(isDone());
    const away = peerThat(true);
    await mark(away, MINUTE_MS);
    await cluster.losePower(away);
    await run(110_000);
    assert.deepEqual(received, []);
    await messages(1, 30_000);
    assert.deepEqual(received.map(summaryOf), [['firing MajorityLost', `firing NodeDown ${away.id}`]]);
  });
});
