import assert from 'node:assert/strict';
import type { MetricSpec } from '../../../../../src/api/types/autoscaling-v2.js';
import { goDurationMs, MetricsReader } from '../../../../../src/control/controllers/podautoscaler/metrics-reader.js';
import { groupPods, requestsOf } from '../../../../../src/control/controllers/podautoscaler/pod-groups.js';
import { type Workload, Proposals } from '../../../../../src/control/controllers/podautoscaler/proposals.js';
import { FakeMetrics, iso, NOW, podOf, type PodState } from './fixtures.js';

const OPTIONS = { tolerance: 0.1, cpuInitializationMs: 120_000, initialReadinessMs: 10_000 };

function propose(
  metrics: FakeMetrics,
  spec: MetricSpec,
  pods: readonly PodState[],
  wanted = pods.length,
  behavior: Workload['behavior'] = {},
) {
  const proposals = new Proposals({
    reader: new MetricsReader(metrics),
    nowMs: () => NOW,
    resourceOf: () => 'deployments.apps',
    options: OPTIONS,
  });
  const selected = pods.map((state, i) => podOf(`p${i}`, { request: 1_000, ...state }));
  return proposals.of(spec, {
    namespace: 'ns',
    selector: 'app=web',
    pods: selected,
    wanted,
    present: wanted,
    behavior,
  });
}

const cpu = (averageUtilization: number): MetricSpec => ({
  type: 'Resource',
  resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization } },
});
const named = (levels: readonly number[]) => Object.fromEntries(levels.map((level, i) => [`p${i}`, level]));

const OK: PodState = {};
const UNREADY: PodState = { ready: false };
const HOT: PodState = { age: 10 };
const HOT_UNREADY: PodState = { age: 10, ready: false };
const FAILED: PodState = { phase: 'Failed', ready: false };
const PENDING: PodState = { phase: 'Pending', ready: false };
const DELETED: PodState = { deleted: true, ready: false };
const times = (count: number, state = OK) => Array.from({ length: count }, () => state);

interface Case {
  readonly what: string;
  readonly pods: readonly PodState[];
  /** Replicas that are wanted at present, where there are others beside the pods. */
  readonly wanted?: number;
  /** Thousandths, by pod. */
  readonly levels: readonly number[];
  readonly target: number;
  readonly replicas: number;
  /** What is shown as the present value: percent, or thousandths. */
  readonly current: number;
}

// Situations and results as in upstream's tests of its calculator.
const UTILIZATION: readonly Case[] = [
  { what: 'too much', pods: times(3), levels: [300, 500, 700], target: 30, replicas: 5, current: 50 },
  {
    what: 'too much, one unready',
    pods: [UNREADY, OK, OK],
    levels: [300, 500, 700],
    target: 30,
    replicas: 4,
    current: 60,
  },
  {
    what: 'too much, one starting',
    pods: [HOT, OK, OK],
    levels: [300, 500, 700],
    target: 30,
    replicas: 4,
    current: 60,
  },
  {
    what: 'most are unready',
    pods: [OK, UNREADY, UNREADY],
    levels: [400, 500, 700],
    target: 30,
    replicas: 3,
    current: 40,
  },
  {
    what: 'most are starting',
    pods: [OK, HOT_UNREADY, HOT_UNREADY],
    levels: [400, 500, 700],
    target: 30,
    replicas: 3,
    current: 40,
  },
  {
    what: 'too much, others failed',
    pods: [OK, OK, FAILED, FAILED],
    wanted: 2,
    levels: [500, 700],
    target: 30,
    replicas: 4,
    current: 60,
  },
  {
    what: 'too much, others are going',
    pods: [OK, OK, DELETED, DELETED],
    wanted: 2,
    levels: [500, 700],
    target: 30,
    replicas: 4,
    current: 60,
  },
  { what: 'too little', pods: times(5), levels: [100, 300, 500, 250, 250], target: 50, replicas: 3, current: 28 },
  {
    what: 'too little, some unready',
    pods: [OK, OK, OK, UNREADY, UNREADY],
    levels: [100, 300, 500, 250, 250],
    target: 50,
    replicas: 2,
    current: 30,
  },
  {
    what: 'too little, some starting',
    pods: [OK, OK, OK, HOT, HOT],
    levels: [100, 300, 500, 250, 250],
    target: 50,
    replicas: 2,
    current: 30,
  },
  {
    what: 'too little, most have no node',
    pods: [OK, ...times(4, PENDING)],
    levels: [100],
    target: 50,
    replicas: 1,
    current: 10,
  },
  {
    what: 'too little, others failed',
    pods: [...times(5), FAILED, FAILED],
    wanted: 5,
    levels: [100, 300, 500, 250, 250],
    target: 50,
    replicas: 3,
    current: 28,
  },
  {
    what: 'nearly right',
    pods: [{ request: 900 }, OK, { request: 1_100 }],
    levels: [1_010, 1_030, 1_020],
    target: 100,
    replicas: 3,
    current: 102,
  },
  {
    what: 'more metrics than pods',
    pods: times(4),
    levels: [4_000, 9_500, 3_000, 7_000, 3_200, 2_000],
    target: 100,
    replicas: 24,
    current: 587,
  },
  { what: 'half of the metrics', pods: times(4), levels: [400, 95], target: 100, replicas: 3, current: 24 },
  {
    what: 'half of the metrics, which are right',
    pods: times(2),
    levels: [1_000],
    target: 100,
    replicas: 2,
    current: 100,
  },
  {
    what: 'half of the metrics, which are high',
    pods: times(2),
    levels: [1_900],
    target: 100,
    replicas: 2,
    current: 190,
  },
  { what: 'half of the metrics, which are low', pods: times(2), levels: [600], target: 100, replicas: 2, current: 60 },
  {
    what: 'half of the metrics for a target beyond the requests',
    pods: times(2),
    levels: [1_500],
    target: 200,
    replicas: 2,
    current: 150,
  },
  {
    what: 'one unready, one unknown',
    pods: [UNREADY, OK, OK],
    levels: [100, 450],
    target: 50,
    replicas: 3,
    current: 45,
  },
  {
    what: 'one unready, one unknown, one very high',
    pods: [UNREADY, OK, OK],
    levels: [100, 2_000],
    target: 50,
    replicas: 4,
    current: 200,
  },
  {
    what: 'one unready, one unknown, others idle',
    pods: [UNREADY, OK, OK, OK],
    levels: [100, 100, 100],
    target: 50,
    replicas: 3,
    current: 10,
  },
];

const VALUES: readonly Case[] = [
  { what: 'too much', pods: times(3), levels: [20_000, 10_000, 30_000], target: 15_000, replicas: 4, current: 20_000 },
  {
    what: 'too much, readiness does not matter',
    pods: [OK, OK, HOT_UNREADY],
    levels: [50_000, 10_000, 30_000],
    target: 15_000,
    replicas: 6,
    current: 30_000,
  },
  {
    what: 'too little',
    pods: times(5),
    levels: [12_000, 12_000, 12_000, 12_000, 12_000],
    target: 20_000,
    replicas: 3,
    current: 12_000,
  },
  {
    what: 'nearly right',
    pods: times(3),
    levels: [20_000, 21_000, 21_000],
    target: 20_000,
    replicas: 3,
    current: 20_666,
  },
];

// One value for all pods: its target, or that of each pod's share.
const TOTALS: readonly (Omit<Case, 'levels'> & { readonly level: number; readonly share?: boolean })[] = [
  { what: 'too much', pods: times(3), level: 20_000, target: 15_000, replicas: 4, current: 20_000 },
  {
    what: 'too much, only the ready count',
    pods: [UNREADY, OK, UNREADY],
    level: 50_000,
    target: 10_000,
    replicas: 5,
    current: 50_000,
  },
  { what: 'too little', pods: times(5), level: 8_600, target: 14_334, replicas: 3, current: 8_600 },
  { what: 'nearly right', pods: times(3), level: 8_600, target: 8_888, replicas: 3, current: 8_600 },
  { what: 'work for none', pods: [], level: 21_000, target: 10_000, replicas: 3, current: 21_000 },
  { what: 'no work', pods: times(2), level: 0, target: 10_000, replicas: 0, current: 0 },
  { what: 'too large shares', pods: times(3), level: 20_000, target: 5_000, replicas: 4, current: 6_667, share: true },
  { what: 'too small shares', pods: times(5), level: 6_000, target: 2_000, replicas: 3, current: 1_200, share: true },
  {
    what: 'nearly right shares',
    pods: times(4),
    level: 20_166,
    target: 5_000,
    replicas: 4,
    current: 5_042,
    share: true,
  },
  { what: 'shares for none', pods: [], level: 20_000, target: 5_000, replicas: 4, current: 20_000, share: true },
  { what: 'no shares for none', pods: [], level: 0, target: 5_000, replicas: 0, current: 0, share: true },
];

describe('what metrics propose', () => {
  it("by the autoscaler's own tolerance for each direction", async () => {
    const replicasAt = async (level: number, behavior: Workload['behavior']) => {
      const metrics = new FakeMetrics();
      metrics.usage(named(Array.from({ length: 10 }, () => level)));
      return (await propose(metrics, cpu(50), times(10), 10, behavior)).replicas;
    };
    const behavior = { scaleUp: { tolerance: '10m' }, scaleDown: { tolerance: '0.5' } };
    assert.deepEqual([await replicasAt(530, {}), await replicasAt(530, behavior)], [10, 11]);
    assert.deepEqual([await replicasAt(300, {}), await replicasAt(300, behavior)], [6, 10]);
  });

  for (const { what, pods, wanted, levels, target, replicas, current } of UTILIZATION) {
    it(`by the use of what was requested: ${what}`, async () => {
      const metrics = new FakeMetrics();
      metrics.usage(named(levels));
      const proposal = await propose(metrics, cpu(target), pods, wanted);
      assert.deepEqual([proposal.replicas, proposal.status.resource?.current.averageUtilization], [replicas, current]);
    });
  }

  for (const { what, pods, levels, target, replicas, current } of VALUES) {
    it(`by a value of each pod: ${what}`, async () => {
      const metrics = new FakeMetrics();
      const items = levels.map((level, i) => ({ describedObject: { name: `p${i}` }, value: `${level}m` }));
      metrics.answers.set(
        '/apis/custom.metrics.k8s.io/v1beta2/namespaces/ns/pods/*/qps?labelSelector=app%3Dweb',
        items,
      );
      const averageTarget = { type: 'AverageValue', averageValue: `${target}m` };
      const spec = { type: 'Pods', pods: { metric: { name: 'qps' }, target: averageTarget } };
      const proposal = await propose(metrics, spec, pods);
      const shown = Number.parseFloat(String(proposal.status.pods?.current.averageValue));
      assert.deepEqual([proposal.replicas, shown === current || shown === current / 1_000], [replicas, true]);
    });
  }

  for (const { what, pods, level, target: value, replicas, current, share } of TOTALS) {
    it(`by one value: ${what}`, async () => {
      const metrics = new FakeMetrics();
      const metric = { name: 'qps', selector: { matchLabels: { queue: 'a' } } };
      const path =
        '/apis/custom.metrics.k8s.io/v1beta2/namespaces/ns/deployments.apps/web/qps?metricLabelSelector=queue%3Da';
      metrics.answers.set(path, [{ value: `${level}m` }]);
      const parts = [Math.floor(level / 3), level - Math.floor(level / 3)].map((part) => ({ value: `${part}m` }));
      metrics.answers.set('/apis/external.metrics.k8s.io/v1beta1/namespaces/ns/qps?labelSelector=queue%3Da', parts);
      const target = share
        ? { type: 'AverageValue', averageValue: `${value}m` }
        : { type: 'Value', value: `${value}m` };
      const describedObject = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' };
      const ofObject = await propose(metrics, { type: 'Object', object: { describedObject, metric, target } }, pods);
      const external = await propose(metrics, { type: 'External', external: { metric, target } }, pods);
      assert.deepEqual([ofObject.replicas, external.replicas], [replicas, replicas]);
      const shown = external.status.external?.current;
      assert.deepEqual(shown, ofObject.status.object?.current);
      const text = String(share ? shown?.averageValue : shown?.value);
      assert.equal(Number.parseFloat(text) * (text.endsWith('m') || text === '0' ? 1 : 1_000), current);
    });
  }

  it('by one container, and by memory as it is asked for', async () => {
    const metrics = new FakeMetrics();
    metrics.usage({ p0: 600, p1: 600 });
    const target = { type: 'AverageValue', averageValue: '300Mi' };
    const one = { type: 'ContainerResource', containerResource: { name: 'memory', container: 'app', target } };
    const { replicas, metric, status } = await propose(metrics, one, times(2));
    assert.deepEqual([replicas, metric], [4, 'memory resource']);
    assert.equal(status.containerResource?.current.averageValue, '600Mi');
    const other = { ...one, containerResource: { ...one.containerResource, container: 'web' } };
    await assert.rejects(propose(metrics, other, times(2)), {
      reason: 'FailedGetContainerResourceMetric',
      message:
        'failed to get memory usage: unable to get metrics for resource memory: ' +
        'failed to get container metrics: container web not present in metrics for pod ns/p0',
    });
  });

  it('nothing, and why, when they cannot be had', async () => {
    const metrics = new FakeMetrics();
    const failure = (spec: MetricSpec, pods: readonly PodState[] = times(2)) =>
      propose(metrics, spec, pods).then(
        () => undefined,
        ({ message, summary }: { message: string; summary: string }) => [message, summary],
      );
    const resource = 'failed to get cpu utilization: unable to get metrics for resource cpu';
    const missing = 'the server could not find the requested resource';
    const [text = '', summary] = (await failure(cpu(50))) ?? [];
    assert.equal(text, `${resource}: unable to fetch metrics from resource metrics API: ${missing}`);
    assert.equal(summary, `failed to get cpu resource metric value: ${text}`);
    metrics.usage({});
    assert.equal((await failure(cpu(50)))?.[0], `${resource}: no metrics returned from resource metrics API`);
    metrics.usage({ p0: 100 });
    assert.equal(
      (await failure(cpu(50), [UNREADY]))?.[0],
      'failed to get cpu utilization: did not receive metrics for targeted pods (pods might be unready)',
    );
    metrics.usage({ older: 100 });
    assert.equal(
      (await failure(cpu(50), times(1)))?.[0],
      'failed to get cpu utilization: no metrics returned matched known pods',
    );
    metrics.usage({ p0: 100 });
    const unasked = { request: undefined } as unknown as PodState;
    assert.equal(
      (await failure(cpu(50), [unasked]))?.[0],
      'failed to get cpu utilization: missing request for cpu in container app of Pod p0',
    );
    metrics.served = [];
    const target = { type: 'AverageValue', averageValue: '1' };
    assert.deepEqual(await failure({ type: 'Pods', pods: { metric: { name: 'qps' }, target } }), [
      'unable to get metric qps: unable to fetch metrics from custom metrics API: no custom metrics API (custom.metrics.k8s.io) registered',
      'failed to get pods metric value: unable to get metric qps: unable to fetch metrics from custom metrics API: no custom metrics API (custom.metrics.k8s.io) registered',
    ]);
    const metric = { name: 'jobs', selector: { matchLabels: { queue: 'a' } } };
    assert.equal(
      (await failure({ type: 'External', external: { metric, target } }))?.[0],
      'unable to get external metric ns/jobs/&LabelSelector{MatchLabels:map[string]string{queue: a,},' +
        `MatchExpressions:[]LabelSelectorRequirement{},}: unable to fetch metrics from external metrics API: ${missing}`,
    );
  });
});

describe('pods of an autoscaled workload', () => {
  const group = (state: PodState, metric?: { age: number; window: number }, resource = 'cpu') => {
    const measured = metric && { value: 1, atMs: Date.parse(iso(metric.age)), windowMs: metric.window * 1_000 };
    const metrics = new Map(measured ? [['p', measured]] : []);
    const { ready, ...sets } = groupPods([podOf('p', state)], metrics, resource, NOW, OPTIONS);
    return ready === 1 ? 'ready' : Object.entries(sets).find(([, names]) => names.size > 0)?.[0];
  };

  it('count by what is known of them', () => {
    const fresh = { age: 0, window: 30 };
    assert.equal(group({ age: 60, changed: 30 }, fresh), 'ready');
    assert.equal(group({ age: 60, changed: 30 }, { age: 0, window: 60 }), 'unready', 'measured before it was ready');
    assert.equal(group({ age: 180 }, { age: 120, window: 60 }), 'ready', 'old metrics of an old pod');
    assert.equal(group({ ready: false, age: 600, changed: 594 }, fresh), 'unready', 'never ready');
    assert.equal(group({ ready: false, age: 600, changed: 540 }, fresh), 'ready', 'was ready once');
    assert.equal(group({ ready: false, age: 1 }, fresh, 'memory'), 'ready', 'memory does not depend on it');
    assert.equal(group({}), 'missing');
    assert.equal(group({ phase: 'Pending' }, fresh), 'unready');
    assert.equal(group({ phase: 'Failed' }, fresh), 'ignored');
    assert.equal(group({ deleted: true }, fresh), 'ignored');
  });

  it('tell the time of their metrics as Go does', () => {
    assert.deepEqual(
      ['15.000s', '1m30s', '1h0m0.5s', '250ms', ''].map(goDurationMs),
      [15_000, 90_000, 3_600_500, 250, 0],
    );
  });
});

describe('the requests of an autoscaled pod', () => {
  const pod = podOf('p', { request: 100 });
  const asking = (requests: Record<string, string>, containers = pod.spec?.containers ?? []) => [
    { ...pod, spec: { containers, resources: { requests } } },
  ];

  it('are those of the pod itself if it has any, unless a container is named', () => {
    assert.equal(requestsOf(asking({ cpu: '500m' }, [{ name: 'app' }]), '', 'cpu').get('p'), 500);
    assert.equal(requestsOf(asking({ cpu: '500m' }), '', 'cpu').get('p'), 500);
    assert.equal(requestsOf(asking({ cpu: '500m' }), 'app', 'cpu').get('p'), 100);
    assert.equal(requestsOf(asking({ memory: '1Gi' }), '', 'cpu').get('p'), 100);
    assert.throws(
      () => requestsOf(asking({ memory: '1Gi' }, [{ name: 'app' }]), '', 'cpu'),
      /missing pod-level request/,
    );
  });
});
