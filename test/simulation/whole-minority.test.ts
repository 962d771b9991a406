/** A minority of whole agents may create and replace, but destroys nothing on its guess about the nodes that it cannot reach. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../src/api/object.js';
import {
  CONFIGMAPS,
  CRONJOBS,
  DEPLOYMENTS,
  JOBS,
  PERSISTENTVOLUMECLAIMS,
  PODS,
  REPLICASETS,
  type ResourceRef,
} from '../../src/api/resource.js';
import type { Pod } from '../../src/api/types/core-v1.js';
import { WholeCluster } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { IMPATIENT } from './data/manifests.js';

const NAMESPACE = 'default';
const CLAIM = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };

/** Prefers the node, so that a replacement can run elsewhere. */
function podSpec({ id }: SimPeer, more: object = {}) {
  const preference = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [id] }] };
  const affinity = { nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] } };
  return { affinity, terminationGracePeriodSeconds: 1, containers: [{ name: 'c', image: 'app:1' }], ...more };
}

const deploymentSpec = (app: string, spec: object) => ({
  selector: { matchLabels: { app } },
  template: { metadata: { labels: { app } }, spec },
});

const jobSpec = (app: string, node: SimPeer, more: object = {}) => ({
  template: { metadata: { labels: { app } }, spec: podSpec(node, { ...IMPATIENT, restartPolicy: 'Never' }) },
  ...more,
});

describe('a minority of whole agents', function () {
  this.timeout(120_000);
  let cluster: WholeCluster;
  const peer = (i: number) => cluster.sim.peers[i] as SimPeer;
  const run = (ms: number) => cluster.sim.clock.run(ms);
  const until = (what: string, holds: () => boolean) => cluster.sim.clock.run(holds, { limitMs: 120_000, what });
  const list = <T extends KubeObject>({ replica }: SimPeer, { group, resource }: ResourceRef<T>) =>
    replica.list({ group, resource }, NAMESPACE) as readonly T[];
  const named = <T extends KubeObject>(at: SimPeer, resource: ResourceRef<T>, name: string) =>
    list<T>(at, resource).find(({ metadata }) => metadata.name === name);
  const running = (at: SimPeer, app: string) =>
    list(at, PODS).filter(
      ({ metadata, status }) =>
        metadata.labels?.['app'] === app && !metadata.deletionTimestamp && status?.phase === 'Running',
    );
  const conditions = (at: SimPeer, job: string) =>
    (named(at, JOBS, job)?.status?.conditions ?? []).map(({ type }) => type);
  const isKept = (at: SimPeer, resource: ResourceRef, { metadata }: KubeObject) =>
    list(at, resource).some((one) => one.metadata.uid === metadata.uid && !one.metadata.deletionTimestamp);

  function create(at: SimPeer, resource: ResourceRef, name: string, rest: object, owner?: KubeObject) {
    const { apiVersion = '', kind = '', metadata: { name: ownerName = '', uid = '' } = {} } = owner ?? {};
    const owners = owner ? { ownerReferences: [{ apiVersion, kind, name: ownerName, uid }] } : {};
    const object = { metadata: { namespace: NAMESPACE, name, ...owners }, ...rest };
    return cluster.sim.until(cluster.clientOf(at).create<KubeObject>(resource, object));
  }
  const remove = (at: SimPeer, resource: ResourceRef, name: string) =>
    cluster.sim.until(cluster.clientOf(at).delete(resource, NAMESPACE, name));

  async function exit(pod: Pod | undefined, code: number): Promise<void> {
    const { runtime } = cluster.machineOf(pod?.spec?.nodeName ?? '');
    const { containers } = await cluster.sim.until(runtime.list());
    for (const { id } of containers.filter((one) => one.pod.uid === pod?.metadata.uid)) runtime.crash(id, code);
  }

  async function found(peers: number): Promise<void> {
    cluster = new WholeCluster({ seed: 5, peers, settings: { minorityEvictionSeconds: 15 } });
    await cluster.sim.found();
    await until('a mesh', () => cluster.sim.isMeshed());
    await run(8_000);
  }

  function cutOff(alone: SimPeer): void {
    const others = cluster.sim.peers.filter((one) => one !== alone).map(({ id }) => id);
    cluster.sim.network.partition([[alone.id], others]);
  }

  async function heal(): Promise<void> {
    cluster.sim.network.heal();
    await until('one cluster', () => cluster.sim.isWhole(cluster.sim.peers));
    await run(45_000);
  }

  /** The peer that runs the controllers before the partition, or one that does not. */
  function peerThat(runsControllers: boolean): SimPeer {
    const holder = peer(0).replica.view?.roles['controllers']?.holder;
    return cluster.sim.peers.find(({ id }) => (id === holder) === runsControllers) as SimPeer;
  }

  afterEach(() => {
    for (const one of cluster.sim.peers) one.crash();
  });

  for (const runsControllers of [false, true]) {
    it(`costs running pods neither volume nor Job (it ${runsControllers ? 'ran' : 'starts'} the controllers)`, async () => {
      await found(3);
      const alone = peerThat(runsControllers);
      const home = cluster.sim.peers.find((one) => one !== alone) as SimPeer;
      const volumes = [{ name: 'scratch', ephemeral: { volumeClaimTemplate: { spec: CLAIM } } }];
      await create(home, DEPLOYMENTS, 'web', { spec: deploymentSpec('web', podSpec(home, { volumes })) });
      await create(home, JOBS, 'once', { spec: jobSpec('once', home, { backoffLimit: 0 }) });
      await create(home, JOBS, 'retried', { spec: jobSpec('retried', home, { backoffLimit: 1 }) });
      const pods = (at: SimPeer) => ['web', 'once', 'retried'].flatMap((app) => running(at, app));
      await until('all pods run', () => pods(alone).length === 3);
      const before = pods(home);
      assert.deepEqual(new Set(before.map(({ spec }) => spec?.nodeName)), new Set([home.id]));
      const [claim] = list(home, PERSISTENTVOLUMECLAIMS);
      assert.ok(claim);
      const owned = await create(home, CONFIGMAPS, 'owned', {}, before[0]);
      await run(1_000);

      cutOff(alone);
      await run(75_000);
      const replaced = (app: string) => running(alone, app).some(({ spec }) => spec?.nodeName === alone.id);
      assert.deepEqual(['web', 'once', 'retried'].map(replaced), [true, false, true]);
      await heal();

      for (const pod of before) assert.ok(isKept(alone, PODS, pod), pod.metadata.name);
      assert.equal(pods(alone).length, 3);
      assert.ok(isKept(alone, PERSISTENTVOLUMECLAIMS, claim));
      assert.ok(isKept(alone, CONFIGMAPS, owned));
      assert.ok(cluster.machineOf(home.id).volumes.volumes.has(claim.spec?.volumeName ?? ''));
      assert.equal(list(alone, PERSISTENTVOLUMECLAIMS).length, 1, "the replacement's claim is collected");
      for (const job of ['once', 'retried']) {
        assert.deepEqual(conditions(alone, job), []);
        assert.equal(named(alone, JOBS, job)?.status?.failed, undefined);
      }
    });
  }

  it("leaves a Job's pod on it for 300 s before the work starts elsewhere", async () => {
    await found(3);
    const [alone, other] = [peerThat(false), peerThat(true)];
    const template = { metadata: { labels: { app: 'job' } }, spec: podSpec(alone, { restartPolicy: 'Never' }) };
    await create(other, JOBS, 'job', { spec: { template } });
    const nodes = () => running(other, 'job').map(({ spec }) => spec?.nodeName);
    await until('the pod runs', () => nodes().includes(alone.id));
    cutOff(alone);
    await run(290_000);
    assert.deepEqual(nodes(), [alone.id]);
    await until('it runs elsewhere', () => nodes().some((node) => node !== alone.id));
  });

  for (const deadlineSeconds of [6, 40]) {
    it(`does not fail a Job that finished out of its sight before a deadline of ${deadlineSeconds} s`, async () => {
      await found(3);
      const alone = peerThat(true);
      const home = cluster.sim.peers.find((one) => one !== alone) as SimPeer;
      const spec = jobSpec('job', home, { backoffLimit: 0 });
      await create(home, JOBS, 'job', { spec });
      await until('the pod runs', () => running(alone, 'job').length === 1);
      const { startTime = '' } = named(home, JOBS, 'job')?.status ?? {};
      const ranSeconds = Math.ceil((cluster.sim.clock.nowMs() - Date.parse(startTime)) / 1_000);
      const patch = { spec: { activeDeadlineSeconds: ranSeconds + deadlineSeconds } };
      await cluster.sim.until(cluster.clientOf(alone).patch(JOBS, NAMESPACE, 'job', 'merge', patch));
      cutOff(alone);
      await exit(running(home, 'job')[0], 0);
      await run(60_000);
      assert.deepEqual(conditions(alone, 'job'), []);
      await heal();
      assert.ok(conditions(alone, 'job').includes('Complete'), conditions(alone, 'job').join());
    });
  }

  it('counts no failure for an eviction that stands, when neither side had a majority', async () => {
    await found(2);
    for (const i of [0, 1])
      await create(peer(0), JOBS, `j${i}`, { spec: jobSpec(`j${i}`, peer(i), { backoffLimit: 1 }) });
    await until('both pods run', () => running(peer(1), 'j0').length + running(peer(1), 'j1').length === 2);
    cutOff(peer(0));
    await run(60_000);
    await heal();
    for (const job of ['j0', 'j1']) {
      assert.equal(running(peer(0), job).length, 1);
      assert.equal(named(peer(0), JOBS, job)?.status?.failed, undefined);
    }
    assert.equal(list(peer(0), PODS).length, 2, 'the evicted pods are gone');
  });

  it('as the last peer standing, stops what a user deletes and ends its own Jobs, but prunes only later', async () => {
    await found(2);
    const [last, other] = [peer(0), peer(1)];
    await cluster.losePower(other);
    await run(30_000);
    const web = await create(last, DEPLOYMENTS, 'web', { spec: deploymentSpec('web', podSpec(last)) });
    const claim = await create(last, PERSISTENTVOLUMECLAIMS, 'data', { spec: CLAIM }, web);
    await create(last, DEPLOYMENTS, 'api', {
      spec: { ...deploymentSpec('api', podSpec(last)), revisionHistoryLimit: 0 },
    });
    await create(last, JOBS, 'job', { spec: jobSpec('job', last, { backoffLimit: 0, ttlSecondsAfterFinished: 0 }) });
    const jobTemplate = { spec: jobSpec('cron', last, { activeDeadlineSeconds: 5 }) };
    await create(last, CRONJOBS, 'cron', { spec: { schedule: '* * * * *', failedJobsHistoryLimit: 0, jobTemplate } });
    await until('all pods run', () => ['web', 'api', 'job'].every((app) => running(last, app).length === 1));

    await remove(last, DEPLOYMENTS, 'web');
    await exit(running(last, 'job')[0], 1);
    const rollout = { spec: { template: { metadata: { annotations: { version: '2' } } } } };
    await cluster.sim.until(cluster.clientOf(last).patch(DEPLOYMENTS, NAMESPACE, 'api', 'merge', rollout));
    await run(140_000);
    const failed = () =>
      list(last, JOBS).filter(({ metadata }) => conditions(last, metadata.name ?? '').includes('Failed'));
    assert.deepEqual(running(last, 'web'), []);
    assert.ok(failed().length >= 3, 'the Job and two runs of the CronJob have failed, and are kept');
    assert.equal(list(last, REPLICASETS).length, 2);
    assert.ok(isKept(last, PERSISTENTVOLUMECLAIMS, claim));

    await cluster.sim.until(other.start());
    const left = () => [failed().length, list(last, REPLICASETS).length, list(last, PERSISTENTVOLUMECLAIMS).length];
    await until('the majority has pruned', () => left().join() === '0,1,0');
  });

  it('keeps claims whose owner was created on both sides, until that owner is deleted', async () => {
    await found(3);
    cutOff(peer(2));
    await run(20_000);
    const claims: KubeObject[] = [];
    // Each side is once the first to create the owner. One claim is owned indirectly.
    for (const [owner, sides] of [
      ['a', [0, 2]],
      ['b', [2, 0]],
    ] as const) {
      for (const side of sides) {
        const top = await create(peer(side), CONFIGMAPS, owner, {});
        const direct = owner === 'a' ? top : await create(peer(side), CONFIGMAPS, `between-${side}`, {}, top);
        claims.push(await create(peer(side), PERSISTENTVOLUMECLAIMS, `${owner}-${side}`, { spec: CLAIM }, direct));
        await run(2_000);
      }
    }
    await heal();
    for (const claim of claims) assert.ok(isKept(peer(0), PERSISTENTVOLUMECLAIMS, claim), claim.metadata.name);

    await remove(peer(0), CONFIGMAPS, 'a');
    await create(peer(0), CONFIGMAPS, 'a', {});
    await remove(peer(0), CONFIGMAPS, 'b');
    await until('the claims are collected', () => list(peer(0), PERSISTENTVOLUMECLAIMS).length === 0);
  });
});
