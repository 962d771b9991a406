import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import type { KubeObject } from '../../../src/api/object.js';
import { CONFIGMAPS, EVENTS, PODS } from '../../../src/api/resource.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { Controller } from '../../../src/client/controller.js';
import { Informer } from '../../../src/client/informer.js';
import { unsupervised, type WorkItem } from '../../../src/client/supervisor.js';
import { IncidentReporter } from '../../../src/cluster/quarantine/incident-reporter.js';
import { Quarantine } from '../../../src/cluster/quarantine/quarantine.js';
import {
  decodeItem,
  encodeItem,
  fromConfigMap,
  toConfigMap,
  type QuarantineRecord,
} from '../../../src/cluster/quarantine/record.js';
import { fingerprintOf, QuarantineRules } from '../../../src/cluster/quarantine/rules.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryClient } from '../../simulator/memory-client.js';

const MINUTE = 60_000;
const OWNER = {
  ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'r', uid: 'r', controller: true }],
};

const pod = (name: string, metadata: object = {}, rest: object = {}): Pod => ({
  metadata: { namespace: 'shop', name, uid: name, ...metadata },
  spec: { containers: [{ name: 'main', image: 'web:1' }] },
  ...rest,
});
const item = (object: KubeObject, component = 'kubelet'): WorkItem => ({
  component,
  key: 'key',
  subject: { resource: PODS, object },
});

let serial = 0;
const recordOf = (work: WorkItem, change: Partial<QuarantineRecord> = {}): QuarantineRecord => ({
  ...decodeItem(encodeItem(work)),
  ...(work.subject && { fingerprint: fingerprintOf(work.subject) }),
  name: `skein-quarantine-${++serial}`,
  state: 'quarantined',
  cause: 'memory',
  detail: 'allocated 256 MiB',
  node: 'n1',
  sinceMs: 0,
  ...change,
});
const skips = (records: QuarantineRecord[], work: WorkItem, nowMs = 0) =>
  new QuarantineRules(records, nowMs).skips(work, nowMs);

describe('quarantine rules', () => {
  it('skip the object in the component that failed until a user changes it', () => {
    const records = [recordOf(item(pod('a')))];
    assert.ok(skips(records, item(pod('a')), 1e12));
    assert.ok(
      skips(
        records,
        item(pod('a', { resourceVersion: '9', deletionTimestamp: 'now' }, { status: { phase: 'Failed' } })),
      ),
    );
    assert.ok(!skips(records, item(pod('a', { annotations: { retry: '1' } }))));
    assert.ok(!skips(records, item(pod('a', { uid: 'recreated' }))));
    assert.ok(!skips(records, item(pod('a'), 'scheduler')));
  });

  it('skip pending pods of the same template, but not running ones, other revisions or imitations elsewhere', () => {
    const records = [recordOf(item(pod('a', OWNER)), { state: 'deleted' })];
    assert.ok(skips(records, item(pod('b', OWNER))));
    assert.ok(!skips(records, item(pod('b', OWNER, { status: { phase: 'Running' } }))));
    assert.ok(!skips(records, item(pod('b', { ...OWNER, labels: { 'controller-revision-hash': '2' } }))));
    assert.ok(!skips(records, item(pod('b', { ...OWNER, namespace: 'other' }))));
  });

  it('suspend a namespace at its third incident, twice as long for each further one', () => {
    const records = ['1', '2', '3', '4'].map((n) => recordOf(item(pod('a', { labels: { n } })), { state: 'changed' }));
    const fresh = item(pod('new'));
    assert.ok(!skips(records.slice(0, 2), fresh));
    assert.deepEqual(
      [9, 10].map((minutes) => skips(records.slice(0, 3), fresh, minutes * MINUTE)),
      [true, false],
    );
    assert.deepEqual(
      [19, 20].map((minutes) => skips(records, fresh, minutes * MINUTE)),
      [true, false],
    );
    assert.ok(!skips(records, item(pod('new', { namespace: 'other' }))));
    assert.ok(!skips(records, item(pod('new'), 'scheduler')));
  });

  it('end the first suspension of a namespace when its causes are deleted, and no later one', () => {
    const incidents = (...states: QuarantineRecord['state'][]) =>
      states.map((state, n) => recordOf(item(pod(`p${n}`)), { state, sinceMs: n }));
    const isSuspended = (records: QuarantineRecord[]) => skips(records, item(pod('new')), MINUTE);
    assert.ok(isSuspended(incidents('quarantined', 'deleted', 'deleted')));
    assert.ok(!isSuspended(incidents('changed', 'deleted', 'deleted')));
    assert.ok(isSuspended(incidents('deleted', 'deleted', 'deleted', 'deleted')));
  });

  it('withdraw no rules on a suspicion alone', () => {
    const work = { ...item(pod('a'), 'proxy'), ignoresSuspicion: true };
    assert.ok(!skips([recordOf(work, { state: 'suspected' })], work));
    assert.ok(skips([recordOf(work)], work));
  });

  it('count one fault that struck several nodes once', () => {
    const records = ['n1', 'n2', 'n3'].map((node) => recordOf(item(pod(node, OWNER)), { node }));
    assert.ok(!skips(records, item(pod('new'))));
  });

  it('pause work without an object, and honor a suspicion for a minute', () => {
    const all = { component: 'proxy', key: 'all', subject: undefined };
    assert.deepEqual(
      [9, 10].map((minutes) => skips([recordOf(all)], all, minutes * MINUTE)),
      [true, false],
    );
    const suspected = [recordOf(item(pod('a')), { state: 'suspected' })];
    assert.deepEqual(
      [0, MINUTE].map((nowMs) => skips(suspected, item(pod('a')), nowMs)),
      [true, false],
    );
  });

  it('read a record back from its ConfigMap, and ignore a malformed one', () => {
    const record = recordOf(item(pod('a', OWNER)));
    const map = toConfigMap(record);
    assert.deepEqual(fromConfigMap(map), record);
    assert.equal(fromConfigMap({ ...map, data: { ...map.data, since: 'never' } }), undefined);
  });
});

describe('the quarantine of a peer', () => {
  let clock: ManualClock;
  let client: MemoryClient;
  let quarantine: Quarantine;
  let bad: Pod;
  let record: QuarantineRecord;
  const reasons = () => client.all(EVENTS).map(({ reason }) => reason);

  beforeEach(async () => {
    clock = new ManualClock();
    client = new MemoryClient({ clock, random: seededRandom(1) });
    bad = await client.create(PODS, pod('bad'));
    const { fingerprint: _unknown, ...unread } = recordOf(item(bad), { sinceMs: clock.nowMs() });
    record = unread;
    const deps = { clock, client, log: silentLogger, metrics: noMetrics, files: { remove: () => undefined } };
    quarantine = new Quarantine(deps, 'n1', [record]);
    assert.ok(quarantine.skips(item(bad)));
    await quarantine.start();
    await clock.advance(1_000);
  });
  afterEach(() => quarantine.stop());

  it('keeps the Event until an administrator deletes the record', async () => {
    await client.delete(EVENTS, 'shop', record.name);
    await clock.advance(6_000);
    assert.deepEqual(reasons(), ['Quarantined']);
    assert.match(quarantine.warnings().join(), /^Pod shop\/bad is quarantined: kubelet allocated 256 MiB on n1/);
    await client.delete(CONFIGMAPS, 'kube-system', record.name);
    await clock.advance(1_000);
    assert.deepEqual([quarantine.skips(item(bad)), quarantine.warnings(), reasons()], [false, [], []]);
  });

  it("removes its own node's suspicion, whose withdrawal by the watchdog may be lost", async () => {
    const work = { component: 'scheduler', key: 'all', subject: undefined };
    const suspicions = { own: {}, other: { node: 'n2' }, growing: { cause: 'memory' } } as const;
    for (const [name, change] of Object.entries(suspicions)) {
      const suspicion = recordOf(work, { name, state: 'suspected', cause: 'cpu', sinceMs: clock.nowMs(), ...change });
      await client.create(CONFIGMAPS, toConfigMap(suspicion));
    }
    await clock.advance(100);
    const { items } = await client.list(CONFIGMAPS, { namespace: 'kube-system' });
    assert.deepEqual(items.map(({ metadata }) => metadata.name).toSorted(), ['growing', 'other', record.name]);
  });

  for (const [state, wanted] of [
    ['suspected', ['network']],
    ['quarantined', []],
  ] as const) {
    it(`${wanted.length > 0 ? 'keeps up' : 'pauses'} a node's routes and rules if that work is ${state} on another`, async () => {
      const ran: string[] = [];
      const supervisor = { ...unsupervised, isQuarantined: (work: WorkItem) => quarantine.skips(work) };
      const deps = { clock, log: silentLogger, metrics: noMetrics, supervisor };
      for (const options of [{ name: 'network', fault: 'PodNetworkFailing' }, { name: 'workers' }] as const) {
        const work = { component: options.name, key: 'all', subject: undefined };
        await client.create(CONFIGMAPS, toConfigMap(recordOf(work, { state, node: 'n2', sinceMs: clock.nowMs() })));
        await clock.advance(100);
        const reconcile = async () => void ran.push(options.name);
        const controller = new Controller(deps, { ...options, waitFor: [], reconcile });
        controller.queue.add('all');
        await controller.start();
        await clock.advance(100);
        await controller.stop();
      }
      assert.deepEqual(ran, wanted);
    });
  }

  it('ignores records outside kube-system', async () => {
    const victim = await client.create(PODS, pod('victim'));
    const forged = toConfigMap(recordOf(item(victim)));
    await client.create(CONFIGMAPS, { ...forged, metadata: { ...forged.metadata, namespace: 'shop' } });
    await clock.advance(1_000);
    assert.ok(!quarantine.skips(item(victim)));
  });

  it("withholds the object from an informer's handlers, and delivers it as new when it is released", async () => {
    const isQuarantined = (work: WorkItem) => quarantine.skips({ ...work, component: 'kubelet' });
    const pods = new Informer<Pod>(
      { client, clock, log: silentLogger, supervisor: { ...unsupervised, isQuarantined } },
      PODS,
    );
    const heard: unknown[] = [];
    pods.addHandler({ onUpsert: ({ metadata }, previous) => heard.push([metadata.name, previous]) });
    await pods.start();
    await clock.advance(6_000);
    assert.deepEqual([heard, pods.list().length], [[], 1]);
    await client.delete(CONFIGMAPS, 'kube-system', record.name);
    await clock.advance(6_000);
    await pods.stop();
    assert.deepEqual(heard, [['bad', undefined]]);
  });
});

describe('the incident reporter', () => {
  it('leaves nothing on disk or at other peers when a suspected run ends by itself', async () => {
    const clock = new ManualClock();
    const [onDisk, atPeers] = [new Set<string>(), new Set<string>()];
    const reporter = new IncidentReporter(
      {
        clock,
        random: seededRandom(1),
        log: silentLogger,
        files: { save: ({ name }) => void onDisk.add(name), remove: (name) => void onDisk.delete(name) },
        peers: {
          create: ({ name }) => clock.sleep(100).then(() => void atPeers.add(name)),
          delete: (name) => clock.sleep(1).then(() => assert.ok(atPeers.delete(name))),
        },
      },
      'n1',
    );
    const blame = { run: { id: 1, slot: 0, retainedBytes: 0 }, cause: 'memory', amount: 2 ** 27 } as const;
    reporter.suspect(encodeItem(item(pod('a'))), blame, true);
    assert.equal(onDisk.size, 1);
    reporter.withdraw();
    await clock.advance(1_000);
    assert.deepEqual([onDisk.size, atPeers.size], [0, 0]);
  });
});
