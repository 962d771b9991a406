import assert from 'node:assert/strict';
import { silentLogger } from '../../../../../src/base/log.js';
import type { Stored } from '../../../../../src/api/object.js';
import type { Pod } from '../../../../../src/api/types/core-v1.js';
import { PrometheusMetrics } from '../../../../../src/platform/observability/metrics.js';
import { brokenDiskLimit } from '../../../../../src/node/kubelet/eviction/disk-limits.js';
import { EvictionManager } from '../../../../../src/node/kubelet/eviction/eviction-manager.js';
import { evictionMessage, ranked } from '../../../../../src/node/kubelet/eviction/rank.js';
import { ShortageReport } from '../../../../../src/node/kubelet/eviction/shortage-report.js';
import { parseThresholds, passed, type Readings } from '../../../../../src/node/kubelet/eviction/thresholds.js';
import type { PodUse } from '../../../../../src/node/kubelet/eviction/usage.js';
import type { Verdict } from '../../../../../src/node/kubelet/plan.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { stored } from '../../../../support/stored.js';

const MI = 2 ** 20;
const GI = 2 ** 30;

const use = (memoryBytes: number, writtenBytes = 0, volumes: Record<string, number> = {}): PodUse => ({
  containers: new Map([['web', { memoryBytes, writtenBytes, logBytes: 0 }]]),
  volumes: new Map(Object.entries(volumes)),
});

const pod = (name: string, spec: Partial<Pod['spec']> & object = {}, requests: Record<string, string> = {}) =>
  stored<Pod>({
    metadata: { name, namespace: 'default', uid: name },
    spec: { containers: [{ name: 'web', image: 'web:1', resources: { requests } }], ...spec },
  });

describe('eviction thresholds', () => {
  it('are shares, amounts, or both', () => {
    const [memory, disk] = parseThresholds('memory.available<100Mi, nodefs.available<10%&2Gi');
    assert.ok(memory && disk);
    const low: Readings = { 'memory.available': { available: 99 * MI, capacity: GI } };
    assert.equal(passed(memory, low), true);
    assert.equal(passed(memory, { 'memory.available': { available: 100 * MI, capacity: GI } }), false);
    const of = (available: number, capacity: number) => passed(disk, { 'nodefs.available': { available, capacity } });
    assert.equal(of(GI, 20 * GI), true);
    assert.equal(of(3 * GI, 4000 * GI), false, 'a tenth of a large disk is plenty');
    assert.equal(of(GI, 8 * GI), false, 'on a small disk the share counts');
    assert.equal(passed(memory, {}), false, 'what cannot be read is enough');
  });

  for (const [text, message] of [
    ['memory.free<1Gi', /does not begin with one of memory.available/],
    ['memory.available>1Gi', /does not begin with one of/],
    ['memory.available<lots', /must be a share such as 10% or an amount such as 100Mi/],
    ['memory.available<0', /must be a share/],
    ['nodefs.available<100%', /between 0% and 100%/],
    ['memory.available<1Gi,memory.available<2Gi', /twice/],
  ] as const) {
    it(`"${text}" is refused`, () => assert.throws(() => parseThresholds(text), message));
  }
});

describe('the order of eviction', () => {
  const [memory] = parseThresholds('memory.available<100Mi');
  assert.ok(memory);

  it('is: over its request first, then lower priority, then the larger excess', () => {
    const candidates = [
      { pod: pod('modest', { priority: -10 }, { memory: '1Gi' }), use: use(500 * MI) },
      { pod: pod('important', { priority: 100 }), use: use(900 * MI) },
      { pod: pod('little'), use: use(10 * MI) },
      { pod: pod('much', {}, { memory: '100Mi' }), use: use(400 * MI) },
    ];
    assert.deepEqual(
      ranked(candidates, memory).map((one) => one.pod.metadata.name),
      ['much', 'little', 'important', 'modest'],
    );
  });

  it('says why in the kubelet’s words', () => {
    const candidate = { pod: pod('much', {}, { memory: '100Mi' }), use: use(400 * MI) };
    assert.equal(
      evictionMessage(candidate, memory, { available: 50 * MI, capacity: GI }),
      'The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi. ' +
        'Container web was using 400Mi, request is 100Mi, has larger consumption of memory. ',
    );
  });
});

describe('limits of what a pod writes', () => {
  const scratch = { volumes: [{ name: 'scratch', emptyDir: { sizeLimit: '10Mi' } }] };
  const limited = {
    containers: [{ name: 'web', image: 'web:1', resources: { limits: { 'ephemeral-storage': '20Mi' } } }],
    volumes: [{ name: 'scratch', emptyDir: {} }],
  };
  for (const [what, spec, used, message] of [
    [
      'an emptyDir past its sizeLimit',
      scratch,
      use(0, 0, { scratch: 11 * MI }),
      'Usage of EmptyDir volume "scratch" exceeds the limit "10Mi". ',
    ],
    ['an emptyDir within it', scratch, use(0, 99 * MI, { scratch: 10 * MI }), undefined],
    [
      'all of the pod together',
      limited,
      use(0, 15 * MI, { scratch: 6 * MI }),
      'Pod ephemeral local storage usage exceeds the total limit of containers 20Mi. ',
    ],
    ['a pod within its limits', limited, use(0, 15 * MI, { scratch: 5 * MI }), undefined],
  ] as const) {
    it(`${what}`, () =>
      assert.equal(brokenDiskLimit(pod('p', spec as unknown as Pod['spec'] & object), used)?.message, message));
  }

  it('one container of several', () => {
    const container = (name: string, limit: string) => ({
      name,
      image: 'web:1',
      resources: { limits: { 'ephemeral-storage': limit } },
    });
    const two = pod('p', { containers: [container('web', '1Mi'), container('other', '1Gi')] });
    assert.deepEqual(brokenDiskLimit(two, use(0, 2 * MI)), {
      signal: 'ephemeralcontainerfs.limit',
      message: 'Container web exceeded its local ephemeral storage limit "1Mi". ',
    });
  });
});

describe('eviction manager', () => {
  let clock: ManualClock;
  let readings: Readings;
  let fromDisk: () => Promise<Readings>;
  let pods: Stored<Pod>[];
  let uses: Record<string, PodUse>;
  let evicted: [string | undefined, Verdict][];
  let events: string[];
  let reclaim: () => void;
  let counting: (name: string) => Promise<void>;
  let claimed: Record<string, number>;
  let causes: Record<string, string | undefined>;
  let manager: EvictionManager;
  let metrics: PrometheusMetrics;

  beforeEach(() => {
    clock = new ManualClock();
    readings = {};
    fromDisk = () => Promise.resolve(readings);
    pods = [];
    uses = {};
    evicted = [];
    events = [];
    reclaim = () => undefined;
    counting = () => Promise.resolve();
    [claimed, causes] = [{}, {}];
    metrics = new PrometheusMetrics();
    manager = new EvictionManager(
      {
        clock,
        metrics,
        log: silentLogger,
        readings: () => fromDisk(),
        diskReadings: () => fromDisk(),
        memoryReadings: () => readings,
        pods: () => pods.map((one) => ({ pod: one, containers: [] })),
        meter: {
          measure: (one) => counting(one.pod.metadata.name).then(() => uses[one.pod.metadata.name]),
          claimed: (one) => Promise.resolve(claimed[one.pod.metadata.name] ?? 0),
        },
        report: new ShortageReport({ clock, faults: { set: (fault, cause) => (causes[fault] = cause) } }),
        evict: (one, verdict) => evicted.push([one.metadata.name, verdict]),
        reclaim: () => Promise.resolve(reclaim()),
        nodeEvent: (reason, message) => events.push(`${reason}: ${message}`),
        onChange: () => events.push(`conditions: ${manager.conditions().join(' ')}`),
      },
      {
        thresholds: parseThresholds(
          'memory.available<100Mi,nodefs.available<10%,nodefs.inodesFree<5%,pid.available<2%',
        ),
      },
    );
  });

  const low = (signal: keyof Readings) => ({ [signal]: { available: 1, capacity: GI } });

  it('ends one pod at a time, never a critical one, and waits until it is gone', async () => {
    pods = [pod('critical', { priority: 2_000_001_000 }), pod('a'), pod('b')];
    uses = { a: use(MI), b: use(2 * MI), critical: use(GI) };
    readings = low('memory.available');
    await manager.check();
    await manager.check();
    assert.deepEqual(
      evicted.map(([name]) => name),
      ['b'],
    );
    assert.deepEqual(evicted[0]?.[1].reason, 'Evicted');
    assert.equal(evicted[0]?.[1].disruption, true);
    pods = pods.filter(({ metadata }) => metadata.name !== 'b');
    await manager.check();
    assert.deepEqual(
      evicted.map(([name]) => name),
      ['b', 'a'],
    );
    assert.match(await metrics.render(), /^kubelet_evictions\{eviction_signal="memory.available"\} 2$/m);
  });

  it('ends a pod that fills the disk within a second, before the volumes are frozen', async () => {
    pods = [pod('a')];
    uses = { a: use(0, GI) };
    await manager.start();
    readings = low('nodefs.available');
    await clock.advance(1_000);
    await manager.stop();
    assert.deepEqual(
      evicted.map(([name]) => name),
      ['a'],
    );
  });

  it('ends a pod that takes all memory within a second, while the disk and the runtime do not answer', async () => {
    pods = [pod('database'), pod('hog')];
    uses = { database: use(50 * MI), hog: use(GI) };
    fromDisk = () => new Promise(() => undefined);
    await manager.start();
    await clock.advance(11_000);
    readings = low('memory.available');
    await clock.advance(1_000);
    assert.deepEqual(
      evicted.map(([name]) => name),
      ['hog'],
    );
  });

  it('removes unused images before it ends a pod for the disk', async () => {
    pods = [pod('a')];
    uses = { a: use(0, GI) };
    readings = low('nodefs.available');
    reclaim = () => (readings = {});
    await manager.check();
    assert.deepEqual(evicted, []);
    assert.deepEqual(events, [
      'conditions: DiskPressure',
      'EvictionThresholdMet: Attempting to reclaim ephemeral-storage',
    ]);
  });

  const names = () => evicted.map(([name]) => name);
  const counted = (count: number): PodUse => ({ ...use(0), count });

  for (const [signal, shortage, hog, database, text] of [
    ['nodefs.available', 'ShortOfDiskSpace', use(0, 500 * MI), use(GI, MI), '500 MiB of disk space'],
    ['nodefs.inodesFree', 'ShortOfInodes', counted(GI / 2), counted(40), `${GI / 2} inodes`],
    ['pid.available', 'ShortOfProcesses', counted(GI / 2), counted(8), `${GI / 2} processes and threads`],
  ] as const) {
    it(`for ${signal}, ends and names the pod that uses it, and not the one of lower priority`, async () => {
      pods = [pod('database'), pod('hog', { priority: 100 })];
      uses = { hog, database };
      readings = low(signal);
      await manager.check();
      pods = [pod('database')];
      await clock.advance(60_000);
      await manager.check();
      assert.deepEqual(names(), ['hog']);
      assert.equal(causes[shortage], `Pod default/hog used the most: ${text}.`);
      readings = {};
      await clock.advance(300_000);
      await manager.check();
      assert.equal(causes[shortage], undefined);
    });
  }

  it('ends no pod that it could not measure, or whose data would stay', async () => {
    pods = [pod('unknown'), pod('database')];
    uses = { database: use(0, MI) };
    readings = low('nodefs.available');
    await manager.check();
    assert.match(causes['ShortOfDiskSpace'] ?? '', /^No single pod/);
    claimed = { database: 800 * MI };
    await manager.check();
    assert.match(causes['ShortOfDiskSpace'] ?? '', /^Pod default.database .* 800 MiB of disk space in its claims/);
    assert.deepEqual(names(), []);
  });

  it('acts on memory while it still counts the files of a pod', async () => {
    const files = pod('files', { volumes: [{ name: 'scratch', emptyDir: { sizeLimit: '1Gi' } }] });
    let finish: () => void = () => undefined;
    const begun = new Promise<void>((began) => {
      counting = () => (began(), new Promise((resolve) => (finish = resolve)));
    });
    pods = [files];
    const first = manager.check();
    await begun;
    counting = () => Promise.resolve();
    pods = [files, pod('hog')];
    uses = { hog: use(GI) };
    readings = low('memory.available');
    await manager.check();
    assert.deepEqual(names(), ['hog']);
    finish();
    await first;
  });

  it('takes pods again 15 s after a shortage, and later each time that it returns', async () => {
    for (const seconds of [15, 30, 60, 120, 240, 300, 300]) {
      readings = low('memory.available');
      await manager.check();
      await clock.advance(seconds * 1000 - 1);
      assert.deepEqual(manager.conditions(), ['MemoryPressure']);
      await clock.advance(1);
      assert.deepEqual(manager.conditions(), []);
    }
    await clock.advance(300_000);
    await manager.check();
    await clock.advance(15_000);
    assert.deepEqual(manager.conditions(), []);
  });

  it('keeps a condition for a while and refuses pods meanwhile', async () => {
    readings = low('nodefs.available');
    await manager.check();
    readings = {};
    assert.equal(manager.refusal(pod('new'))?.message, 'Pod was rejected: The node had condition: [DiskPressure]. ');
    assert.equal(manager.refusal(pod('critical', { priority: 2_000_000_000 })), undefined);
    await clock.advance(300_001);
    await manager.check();
    assert.equal(manager.refusal(pod('new')), undefined);
    assert.equal(events.at(-1), 'conditions: ');
  });

  it('under memory pressure refuses only pods that asked for nothing', async () => {
    readings = low('memory.available');
    await manager.check();
    const of = (qosClass: 'BestEffort' | 'Burstable') => ({ ...pod('new'), status: { qosClass } });
    assert.ok(manager.refusal(of('BestEffort')));
    assert.equal(manager.refusal(of('Burstable')), undefined);
  });

  it('ends who writes more than its own limit, though the node has room', async () => {
    pods = [pod('greedy', { volumes: [{ name: 'scratch', emptyDir: { sizeLimit: '1Mi' } }] }), pod('other')];
    uses = { greedy: use(0, 0, { scratch: 2 * MI }), other: use(0, GI) };
    await manager.check();
    assert.deepEqual(
      evicted.map(([name, { message }]) => [name, message]),
      [['greedy', 'Usage of EmptyDir volume "scratch" exceeds the limit "1Mi". ']],
    );
  });
});
