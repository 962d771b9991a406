import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { loadConfig } from '../../../../src/agent/config-loader.js';
import { ApiError } from '../../../../src/api/errors.js';
import { controllerOf, type KubeObject, type Stored } from '../../../../src/api/object.js';
import { formatMove, isSwitchedOn, MOVE, switchConfigMap } from '../../../../src/api/skein/rebalancing.js';
import { CONFIGMAPS, NODES, PODS, REPLICASETS, type GroupResource } from '../../../../src/api/resource.js';
import { silentLogger } from '../../../../src/base/log.js';
import { systemRandom } from '../../../../src/base/random.js';
import { describeRebalancing } from '../../../../src/cli/commands/rebalance.js';
import { sealed } from '../../../../src/client/tenant-work.js';
import { podOf, replicaSetController } from '../../../../src/control/controllers/replicaset/controller.js';
import { enrol } from '../../../../src/cluster/joining/enrolment.js';
import { writeFoundingFacts } from '../../../../src/cluster/joining/founding-file.js';
import { firstSetting } from '../../../../src/features/rebalancing/first-setting.js';
import { Rebalancer, type RebalancerView } from '../../../../src/features/rebalancing/rebalancer.js';
import { rebalancingController } from '../../../../src/features/rebalancing/starter.js';
import { rebalancingStatus } from '../../../../src/features/rebalancing/status.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { harness, replicaSet, type Harness } from '../../control/controllers/harness.js';
import { annotated, NOW, readyNode, workload } from './objects.js';

describe('rebalancing among the controllers', () => {
  let h: Harness;
  beforeEach(() => {
    h = harness();
  });
  afterEach(() => h.stop());

  it('loads nothing and holds no timer unless it is on and there are two nodes', async () => {
    let loads = 0;
    await h.run(
      rebalancingController(
        h,
        () => [],
        () => (loads++, Promise.resolve({ Rebalancer })),
      ),
    );
    const after = async (change: Promise<unknown>) => {
      await change;
      await h.clock.advance(60_000);
      return { loads, timers: h.clock.pending };
    };
    await h.client.create(NODES, readyNode('a'));
    assert.deepEqual(await after(h.client.create(NODES, readyNode('b'))), { loads: 0, timers: 0 });
    await after(h.client.delete(NODES, '', 'b'));
    assert.deepEqual(await after(h.client.create(CONFIGMAPS, switchConfigMap(true))), { loads: 0, timers: 0 });
    assert.deepEqual(await after(h.client.create(NODES, readyNode('b'))), { loads: 1, timers: 1 });
    assert.deepEqual(await after(h.client.update(CONFIGMAPS, switchConfigMap(false))), { loads: 1, timers: 0 });
  });

  it('has its extra pod left out of the status, and removed by the ReplicaSet if no rebalancer ends the move', async () => {
    await h.run(replicaSetController(h));
    const owner = await h.client.create(REPLICASETS, replicaSet(2));
    await h.clock.advance(100);
    const replaces = h.client.all(PODS)[0]?.metadata.uid ?? '';
    const mark = formatMove({ phase: 'starting', replaces, until: h.clock.nowMs() + 60_000 });
    await h.client.create(PODS, annotated(podOf(REPLICASETS, owner), { [MOVE]: mark }));
    const active = () => h.client.all(PODS).filter(({ metadata }) => !metadata.deletionTimestamp).length;
    await h.clock.advance(59_000);
    assert.deepEqual([active(), h.client.all(REPLICASETS)[0]?.status?.replicas], [3, 2]);
    await h.clock.advance(1_000);
    assert.equal(active(), 2);
  });

  for (const [when, delayMs] of [
    ['before', 0],
    ['after', 60_000],
  ] as const) {
    it(`is not held up by a user who marks a pod as moving ${when} it starts, and renews the mark`, async () => {
      const [web, evil] = [workload('web', ['a', 'a']), workload('evil', ['a', 'b'])];
      const lister = <T extends KubeObject>(list: () => T[]) => ({
        list,
        all: () => sealed(list()),
        get: (_: string, name: string) => list().find(({ metadata }) => metadata.name === name),
        byIndex: (_: unknown, uid: string) => list().filter((one) => controllerOf(one)?.uid === uid),
      });
      const forged = () => {
        const mark = formatMove({ phase: 'starting', replaces: 'evil-0', until: h.clock.nowMs() + 600_000 });
        const metadata = { ...evil.pods[0]?.metadata, name: 'extra', uid: 'extra', annotations: { [MOVE]: mark } };
        return { ...evil.pods[0], metadata, status: { phase: 'Running' } };
      };
      const starting = new Set(delayMs === 0 ? ['default/extra'] : []);
      const view = {
        nodes: lister(() => [readyNode('a'), readyNode('b')]),
        pods: lister(() => [...web.pods, ...evil.pods, forged()]),
        replicaSets: lister(() => [web.replicaSet, evil.replicaSet]),
        deployments: lister(() => [web.deployment, evil.deployment]),
        namespaces: lister(() => []),
        policies: lister(() => []),
        starting,
        isOn: () => true,
        absentPeers: () => [],
      };
      const asked: string[] = [];
      const createSubresource = (_: unknown, __: string, name: string) =>
        Promise.reject((asked.push(name), new ApiError(429, 'TooManyRequests', 'the budget')));
      await h.clock.step(NOW - h.clock.nowMs());
      const deps = { ...h, client: { createSubresource } as unknown as Harness['client'] };
      const rebalancer = new Rebalancer(deps, view as unknown as RebalancerView);
      for (let passedMs = 0; passedMs < (delayMs === 0 ? 13 : 6) * 60_000; passedMs += 30_000) {
        if (passedMs === delayMs) starting.add('default/extra');
        await Promise.all([rebalancer.run(new AbortController().signal), h.clock.advance(30_000)]);
      }
      assert.match(asked.join(), /^web-\d$/);
    });
  }

  it("is not switched on over an administrator's choice", async () => {
    let isDone = false;
    await h.client.create(CONFIGMAPS, switchConfigMap(false));
    await h.run(firstSetting(h, () => Promise.resolve(void (isDone = true))));
    assert.deepEqual([isDone, isSwitchedOn(h.client.all(CONFIGMAPS)[0])], [true, false]);
  });
});

describe('a cluster counts as new', () => {
  let dataDir: string;
  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'skein-new-cluster-'));
  });
  afterEach(() => rm(dataDir, { recursive: true }));
  const deps = { clock: new ManualClock(Date.now()), random: systemRandom, log: silentLogger };
  const start = async () =>
    (await enrol(deps, loadConfig({ name: 'a', dataDir }, {}, undefined), { addresses: [], dnsNames: [] })).newCluster;

  it('at each start of its founder until its defaults are stored', async () => {
    assert(await start());
    const again = await start();
    assert(again);
    await again.configured();
    assert.equal(await start(), undefined);
  });

  it('never after a restore, even into the directory of a new cluster', async () => {
    await start();
    await rm(join(dataDir, 'pki'), { recursive: true });
    await writeFoundingFacts(dataDir, { clusterCidr: '10.244.0.0/16', serviceCidr: '10.96.0.0/12' });
    assert.equal(await start(), undefined);
    assert.equal(await start(), undefined);
  });
});

describe('the status of rebalancing', () => {
  it('lists the uneven Deployments, and says why they stay', () => {
    const all = [
      workload('even', 'abc'.split('')),
      workload('web', 'abbb'.split('')),
      workload('cache', 'aa'.split(''), { volumes: [{ name: 'tmp', emptyDir: {} }] }),
    ];
    const objects: Record<string, readonly KubeObject[]> = {
      nodes: 'abc'.split('').map((name) => readyNode(name)),
      deployments: all.map(({ deployment }) => deployment),
      replicasets: all.map((one) => one.replicaSet),
      pods: all.flatMap(({ pods }) => pods),
    };
    const store = {
      get: () => switchConfigMap(true),
      list: <T extends KubeObject>({ resource }: GroupResource<T>) => (objects[resource] ?? []) as readonly Stored<T>[],
    };
    assert.deepEqual(describeRebalancing(rebalancingStatus({ log: silentLogger }, store, ['d'], NOW)).split('\n'), [
      'rebalancing is on, and paused because the peer d is down or cut off',
      '',
      'NAMESPACE   DEPLOYMENT   REPLICAS   STATE',
      'default     web          b=3,a=1    may move',
      'default     cache        a=2        stays: its volume tmp may hold data',
      '',
    ]);
  });
});
