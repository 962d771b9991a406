/** Volumes on whole agents that are killed at any step of making, using and deleting them: each claim has its data, and none is left over. */
import assert from 'node:assert/strict';
import {
  LEASES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  STATEFULSETS,
  type ResourceRef,
} from '../../src/api/resource.js';
import type { KubeObject } from '../../src/api/object.js';
import { seededRandom } from '../../src/base/random.js';
import { isReady } from '../../src/api/readiness.js';
import { ANNOTATION, annotationOf, nodesOfVolume } from '../../src/api/storage/claims.js';
import { WholeCluster } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';

const REPLICAS = 4;
const NAMESPACE = 'default';
const SEEDS = [1, 2, 3, 4];

const set = {
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { namespace: NAMESPACE, name: 'db' },
  spec: {
    serviceName: 'db',
    replicas: REPLICAS,
    podManagementPolicy: 'Parallel',
    selector: { matchLabels: { app: 'db' } },
    template: {
      metadata: { labels: { app: 'db' } },
      spec: { containers: [{ name: 'c', image: 'app:1', volumeMounts: [{ name: 'data', mountPath: '/data' }] }] },
    },
    volumeClaimTemplates: [
      {
        metadata: { name: 'data' },
        spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
      },
    ],
  },
} as unknown as KubeObject;

describe('volumes on whole agents', function () {
  this.timeout(300_000);

  it('are made elsewhere within half a minute when the selected machine dies first, and stay there', async () => {
    const cluster = new WholeCluster({ seed: 1, peers: 3 });
    const { sim } = cluster;
    const list = <T extends KubeObject>(resource: ResourceRef<T>) =>
      (sim.leader ?? (sim.up[0] as SimPeer)).replica.list(resource);
    const homes = () => list(PERSISTENTVOLUMES).flatMap((volume) => nodesOfVolume(volume));
    const areReady = () => list(PODS).filter(isReady).length === REPLICAS;
    try {
      await sim.found();
      await sim.clock.run(() => sim.isMeshed(), { what: 'a mesh' });
      await sim.clock.run(5_000);
      // A scheduler that takes over would select again anyway.
      const scheduler = list(LEASES).find(({ metadata }) => metadata.name === 'skein-scheduler');
      const victim = sim.peers.find(({ id }) => id !== scheduler?.spec?.holderIdentity) as SimPeer;
      const isSelected = () =>
        list(PERSISTENTVOLUMECLAIMS).some((claim) => annotationOf(claim, ANNOTATION.selectedNode) === victim.id);
      await sim.until(cluster.clientOf(victim).create<KubeObject>(STATEFULSETS, set));
      await sim.clock.run(isSelected, { what: 'the machine is selected' });
      await cluster.losePower(victim);
      await sim.clock.run(areReady, { limitMs: 30_000, what: 'all members are ready' });
      const before = homes();
      await sim.until(victim.start());
      await sim.clock.run(15_000);
      assert.deepEqual(
        [homes(), before.length, before.includes(victim.id), areReady()],
        [before, REPLICAS, false, true],
      );
    } finally {
      for (const peer of sim.peers) peer.crash();
    }
  });

  for (const seed of SEEDS) {
    it(`are there once for each claim, and gone with it, whoever is killed when (seed ${seed})`, async () => {
      const random = seededRandom(seed);
      const cluster = new WholeCluster({ seed, peers: 3 });
      const { sim } = cluster;
      const list = <T extends KubeObject>(resource: ResourceRef<T>) =>
        (sim.leader ?? (sim.up[0] as SimPeer)).replica.list(resource);
      const claims = () => list(PERSISTENTVOLUMECLAIMS);
      const volumes = () => list(PERSISTENTVOLUMES);
      /** One agent after the other, at any moment, and back a little later. */
      const trouble = async () => {
        for (let i = 0; i < 4; i++) {
          await sim.clock.run(random.int(700));
          const [victim] = sim.up.slice(random.int(sim.up.length));
          if (!victim) continue;
          victim.crash();
          await sim.clock.run(random.int(1_500));
          await sim.until(victim.start());
        }
      };
      const client = () => cluster.clientOf(sim.up[0] as SimPeer);
      try {
        await sim.found();
        await sim.clock.run(() => sim.isMeshed(), { what: 'a mesh' });
        await sim.clock.run(5_000);
        await sim.until(client().create<KubeObject>(STATEFULSETS, set));
        await trouble();
        const running = () =>
          list(PODS).filter(({ status }) =>
            status?.conditions?.some(({ type, status: is }) => type === 'Ready' && is === 'True'),
          );
        await sim.clock.run(() => running().length === REPLICAS, { limitMs: 180_000, what: 'all members are ready' });
        assert.equal(claims().length, REPLICAS);
        for (const { metadata, spec, status } of claims()) {
          assert.equal(status?.phase, 'Bound');
          const volume = volumes().find((one) => one.metadata.name === spec?.volumeName);
          assert.ok(volume, metadata.name);
          assert.equal(volume.spec?.claimRef?.uid, metadata.uid);
          const [home = ''] = nodesOfVolume(volume);
          assert.ok(cluster.machineOf(home).volumes.volumes.has(volume.metadata.name ?? ''), 'its data is there');
          const user = running().find((pod) => metadata.name === `data-${pod.metadata.name}`);
          assert.equal(user?.spec?.nodeName, home);
        }
        await sim.until(client().delete(STATEFULSETS, NAMESPACE, 'db'));
        for (const { metadata } of claims()) {
          await sim.until(client().delete(PERSISTENTVOLUMECLAIMS, NAMESPACE, metadata.name ?? ''));
        }
        await trouble();
        const gone = () => claims().length + volumes().length === 0;
        await sim.clock.run(gone, { limitMs: 180_000, what: 'all claims and volumes are gone' });
        await sim.clock.run(11 * 60_000);
        const left = [...cluster.machines.values()].flatMap((machine) => [...machine.volumes.volumes.keys()]);
        assert.deepEqual(left, []);
      } finally {
        for (const peer of sim.peers) peer.crash();
      }
    });
  }
});
