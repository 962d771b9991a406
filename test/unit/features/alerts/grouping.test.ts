import assert from 'node:assert/strict';
import { CONFIGMAPS, EVENTS, NODES, PERSISTENTVOLUMES, PODS, SERVICES } from '../../../../src/api/resource.js';
import { formatMaintenance, MAINTENANCE } from '../../../../src/api/skein/maintenance.js';
import { COPIES, SKEIN_DRIVER } from '../../../../src/api/storage/claims.js';
import { CRASHING, HOUR_MS, MINUTE_MS, RUNNING, Stage, UNREADY, UNSCHEDULED } from './stage.js';

describe('the grouping of alerts', function () {
  this.timeout(60_000);
  let stage: Stage;
  const failover = (namespace = 'shop', name = 'data') =>
    stage.event(namespace, { kind: 'PersistentVolumeClaim', namespace, name }, 'VolumeFailedOver', 'from b');

  /** Node b leaves, with a database, the copy of its volume, and a client elsewhere that needs it. */
  function leave(markedMs = 0): void {
    stage.node('b', { ready: 'Unknown', markedMs, cordoned: markedMs > 0 });
    stage.delete(PODS, 'shop', 'db-0');
    stage.pod('shop', 'db-0', undefined, UNSCHEDULED);
    stage.pod('shop', 'web-0', 'a', CRASHING);
  }
  function recover(): void {
    stage.pod('shop', 'db-0', 'b', RUNNING);
    stage.pod('shop', 'web-0', 'a', RUNNING);
  }

  beforeEach(() => {
    stage = new Stage();
    recover();
    stage.add(PERSISTENTVOLUMES, '', 'v', {
      metadata: { name: 'v', annotations: { [COPIES]: 'a,b' } },
      spec: { csi: { driver: SKEIN_DRIVER }, claimRef: { namespace: 'shop', name: 'data' } },
      status: { phase: 'Bound' },
    });
    stage.start();
  });

  it('makes one message of a dead machine and all it caused, and one of its return', async () => {
    leave();
    failover();
    assert.deepEqual(await stage.pass(20 * MINUTE_MS), [['firing NodeDown b']]);
    assert.deepEqual(stage.last['effects']?.split('\n').toSorted(), [
      'It held 1 volume: shop/data',
      'It ran 1 pod of StatefulSet shop/db',
      'PersistentVolumeClaim shop/data failed over: from b',
      'PersistentVolumeClaim shop/data has no current copy',
      'StatefulSet shop/db cannot be scheduled',
      'StatefulSet shop/web is in a crash loop',
    ]);
    stage.node('b');
    stage.event('default', { kind: 'Node', name: 'b' }, 'VolumeSetAside', 'StaleWriter');
    assert.deepEqual(await stage.pass(3 * MINUTE_MS), [['resolved NodeDown b']]);
    assert.match(stage.last['effects'] ?? '', /Node b has set data aside: StaleWriter/);
    recover();
    assert.deepEqual(await stage.pass(30 * MINUTE_MS), []);
  });

  it('hides no problem of another namespace, none that begins later, and none that outlasts the absence', async () => {
    leave();
    stage.pod('blog', 'own-0', 'a', CRASHING);
    assert.deepEqual(await stage.pass(10 * MINUTE_MS), [['firing NodeDown b'], ['firing WorkloadProblem own']]);
    stage.pod('shop', 'late-0', 'a', CRASHING);
    assert.deepEqual(await stage.pass(70_000), [['firing WorkloadProblem late']]);
    stage.node('b');
    stage.pod('shop', 'db-0', 'b', RUNNING);
    assert.deepEqual(await stage.pass(7 * MINUTE_MS), [
      ['resolved NodeDown b'],
      ['firing WorkloadProblem late', 'firing WorkloadProblem web'],
    ]);
  });

  it('reports a crash of a pod whose volume has a copy on a machine that died long before', async () => {
    const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
    stage.pod('shop', 'db-0', 'a', RUNNING, { volumes });
    stage.node('b', { ready: 'Unknown' });
    assert.deepEqual(await stage.pass(20 * MINUTE_MS), [['firing NodeDown b']]);
    stage.pod('shop', 'db-0', 'a', CRASHING, { volumes });
    assert.deepEqual(await stage.pass(2 * MINUTE_MS), [['firing WorkloadProblem db']]);
  });

  it('reports a new problem of a namespace that already has too many', async () => {
    for (let i = 0; i < 25; i++) failover('shop', `v${i}`);
    assert.equal((await stage.pass(10 * MINUTE_MS)).length, 1);
    stage.event('shop', { kind: 'PersistentVolumeClaim', namespace: 'shop', name: 'data' }, 'VolumeDataMissing');
    assert.deepEqual(await stage.pass(10 * MINUTE_MS), [['firing MoreProblems shop']]);
    assert.match(JSON.stringify(stage.last), /shop\/data is missing its data/);
  });

  it('warns of the trash at once, also while the message about its machine waits', async () => {
    stage.node('b', { ready: 'Unknown' });
    stage.event('default', { kind: 'Node', name: 'b' }, 'VolumeTrashAtRisk');
    assert.deepEqual(await stage.pass(30_000), [['firing TrashAtRisk b']]);
  });

  it('keeps the pause between notices whose Events are deleted', async () => {
    for (let i = 0; i < 10; i++) {
      stage.event('default', { kind: 'Node', name: `n${i}` }, 'VolumeSetAside');
      await stage.pass(30_000);
      for (const { metadata } of stage.store.list(EVENTS)) stage.delete(EVENTS, 'default', metadata.name ?? '');
      await stage.pass(90_000);
    }
    assert.ok(stage.received.length >= 3 && stage.received.length <= 4, `${stage.received.length} messages`);
  });

  it("is not stopped by an Event about nothing, nor misled by one about another namespace's pod", async () => {
    stage.add(EVENTS, 'default', 'empty', { type: 'Warning', reason: 'Empty' });
    stage.pod('blog', 'own-0', 'a', CRASHING);
    const { uid } = stage.store.list(PODS, 'blog')[0]?.metadata ?? {};
    stage.event('evil', { kind: 'Pod', namespace: 'evil', name: 'own-0', uid }, 'Quarantined');
    assert.deepEqual(await stage.pass(2 * MINUTE_MS), [['firing WorkloadProblem own']]);
    assert.match(stage.received[0]?.body.alerts[0]?.annotations['summary'] ?? '', /blog\/own is in a crash loop/);
  });

  it('sends notices after the clock was set back behind the time of the first receiver', async () => {
    await stage.pass(30_000);
    await stage.clock.step(-365 * 24 * HOUR_MS);
    failover();
    assert.deepEqual(await stage.pass(MINUTE_MS), [['firing VolumeFailedOver data']]);
  });

  it('sends a failover by itself if its machine is back too soon for a message', async () => {
    stage.node('b', { ready: 'Unknown' });
    failover();
    await stage.pass(30_000);
    stage.node('b');
    assert.deepEqual(await stage.pass(10 * MINUTE_MS), [['firing VolumeFailedOver data']]);
  });

  it('joins machines that fail shortly after each other, and the lost majority', async () => {
    stage.missing = ['b'];
    await stage.pass(20_000);
    stage.missing = ['b', 'c'];
    assert.deepEqual(await stage.pass(5 * MINUTE_MS), [
      ['firing MajorityLost', 'firing NodeDown b', 'firing NodeDown c'],
    ]);
  });

  it('is silent about maintenance and all that follows, also with more workloads than are followed', async () => {
    leave(20 * MINUTE_MS);
    for (let i = 0; i < 50; i++) stage.pod('shop', `app${i}-0`, 'a', CRASHING);
    assert.deepEqual(await stage.pass(10 * MINUTE_MS), []);
    assert.deepEqual(await stage.start('c').pass(8 * MINUTE_MS), []);
    stage.node('b');
    assert.deepEqual(await stage.pass(4 * MINUTE_MS), []);
    recover();
    for (let i = 0; i < 50; i++) stage.pod('shop', `app${i}-0`, 'a', RUNNING);
    assert.deepEqual(await stage.pass(30 * MINUTE_MS), []);
  });

  it('reports a machine whose mark expires, and another that dies during maintenance', async () => {
    leave(10 * MINUTE_MS);
    stage.node('c', { ready: 'Unknown' });
    assert.deepEqual(await stage.pass(10 * MINUTE_MS), [['firing NodeDown c']]);
    assert.deepEqual(await stage.pass(70_000), [['firing NodeDown b', 'firing NodeDown c']]);
  });

  describe('with a worker that marks itself as away', () => {
    function mark(isMarked: boolean): void {
      const text = formatMaintenance({ reason: 'shutdown', until: stage.clock.nowMs() + 30 * MINUTE_MS });
      const annotations = isMarked ? { [MAINTENANCE]: text } : {};
      stage.add(NODES, '', 'w', {
        metadata: { name: 'w', labels: { 'skein.dev/kubelet': 'worker' }, annotations },
        status: { conditions: [{ type: 'Ready', status: isMarked ? 'False' : 'True' }] },
      });
    }

    it('reports what fails on other machines', async () => {
      stage.pod('shop', 'cache-0', 'w', CRASHING);
      mark(true);
      assert.deepEqual(await stage.pass(5 * MINUTE_MS), []);
      stage.pod('shop', 'web-0', 'a', CRASHING);
      assert.deepEqual(await stage.pass(2 * MINUTE_MS), [['firing WorkloadProblem web']]);
    });

    it('reports the worker after an hour, although it keeps setting new marks', async () => {
      for (let i = 0; i < 7; i++) {
        assert.deepEqual(stage.received, []);
        mark(false);
        await stage.pass(20_000);
        mark(true);
        await stage.pass(9 * MINUTE_MS);
      }
      assert.match(stage.last['summary'] ?? '', /Node w is not ready/);
    });
  });

  it("lets no node's Events crowd out or reword those about others", async () => {
    stage.pod('blog', 'own-0', 'a', UNREADY);
    const { uid } = stage.store.list(PODS, 'blog')[0]?.metadata ?? {};
    stage.event('blog', { kind: 'Pod', namespace: 'blog', name: 'gone', uid }, 'Unhealthy', 'forged');
    for (let i = 0; i < 150; i++) stage.event('default', { kind: 'Node', name: 'b' }, 'VolumePoolErrors');
    stage.event('default', { kind: 'Node', name: 'c' }, 'VolumePoolErrors');
    const got = (await stage.pass(10 * MINUTE_MS)).flat();
    assert.ok(got.includes('firing VolumePoolErrors c') && got.includes('firing WorkloadProblem own'), String(got));
    assert.doesNotMatch(JSON.stringify(stage.received), /forged/);
  });

  it('is silent about many workloads that start slowly at once', async () => {
    for (let i = 0; i < 50; i++) stage.pod('blog', `app${i}-0`, 'a', UNREADY);
    assert.deepEqual(await stage.pass(4 * MINUTE_MS), []);
  });

  it('repeats after four hours', async () => {
    stage.node('c', { ready: 'Unknown' });
    await stage.pass(70_000);
    await stage.clock.step(4 * HOUR_MS - 2 * MINUTE_MS);
    assert.deepEqual(await stage.pass(MINUTE_MS), []);
    assert.deepEqual(await stage.pass(2 * MINUTE_MS), [['firing NodeDown c']]);
  });

  for (const [downMs, upMs] of [
    [20_000, 40_000],
    [2 * MINUTE_MS, 2 * MINUTE_MS],
    [2 * MINUTE_MS, 10 * MINUTE_MS],
  ] as const) {
    it(`sends a problem that comes for ${downMs / 1000} s and goes for ${upMs / 1000} s, without a flood`, async () => {
      for (let ms = 0; ms < 2 * HOUR_MS; ms += downMs + upMs) {
        stage.node('c', { ready: 'Unknown' });
        await stage.pass(downMs);
        stage.node('c');
        await stage.pass(upMs);
      }
      assert.ok(stage.received.length >= 1 && stage.received.length <= 5, `${stage.received.length} messages`);
      assert.deepEqual(await stage.pass(HOUR_MS), [['resolved NodeDown c']]);
    });
  }

  it('sends a warning again when it becomes critical, but only once', async () => {
    const slow = { phase: 'Pending' };
    stage.pod('blog', 'app-0', 'a', slow);
    assert.equal((await stage.pass(30 * MINUTE_MS)).length, 1);
    for (const status of [CRASHING, slow, CRASHING]) {
      stage.pod('blog', 'app-0', 'a', status);
      await stage.pass(10 * MINUTE_MS);
    }
    assert.deepEqual(
      stage.received.map(({ body }) => body.alerts[0]?.labels['severity']),
      ['warning', 'critical'],
    );
  });

  it('lets no namespace drown or delay the others', async () => {
    for (let round = 0; round < 15; round++) {
      for (let i = 0; i < 40; i++) {
        stage.delete(PODS, 'evil', `r${round - 2}n${i}-0`);
        stage.pod('evil', `r${round}n${i}-0`, 'a', CRASHING);
        if (i < 10) failover('evil', `r${round}n${i}`);
      }
      await stage.pass(MINUTE_MS);
    }
    assert.ok(stage.received.length <= 6, `${stage.received.length} messages`);
    stage.node('c', { ready: 'Unknown' });
    stage.pod('blog', 'own-0', 'a', CRASHING);
    const got = (await stage.pass(90_000)).map(String);
    assert.ok(got.includes('firing NodeDown c') && got.includes('firing WorkloadProblem own'), String(got));
    assert.ok(stage.received.every(({ body }) => body.alerts.length <= 61));
  });

  it("lists another namespace's failover beside many of one", async () => {
    stage.pod('evil', 'app-0', 'b', RUNNING);
    for (let i = 0; i < 20; i++) failover('evil', `v${i}`);
    failover();
    leave();
    assert.deepEqual(await stage.pass(70_000), [['firing NodeDown b']]);
    assert.match(stage.last['effects'] ?? '', /shop\/data failed over/);
  });

  it('takes linear time and a bounded record for 30,000 broken pods and 10,000 Services', async () => {
    const cpuOfCheck = () => {
      const before = process.cpuUsage();
      stage.sender?.check();
      return process.cpuUsage(before).user;
    };
    const grow = (from: number, to: number) => {
      for (let i = from; i < to; i++) {
        const namespace = i % 2 ? 'large' : `n${i % 1_000}`;
        stage.pod(namespace, `app${i}-0`, `n${i % 300}`, CRASHING);
        if (i % 3 === 0) stage.add(SERVICES, namespace, `s${i}`, { spec: { selector: { app: `none${i}` } } });
      }
    };
    grow(0, 3_000);
    await stage.clock.step(MINUTE_MS);
    const small = Math.min(cpuOfCheck(), cpuOfCheck());
    grow(3_000, 30_000);
    await stage.clock.step(MINUTE_MS);
    const large = cpuOfCheck();
    assert.ok(large < 30 * small, `${small} µs, then ${large} µs`);
    await stage.pass(1);
    const [record] = stage.store.list(CONFIGMAPS);
    assert.ok(JSON.stringify(record).length < 100_000);
  });
});
