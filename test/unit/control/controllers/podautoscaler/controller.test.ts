import assert from 'node:assert/strict';
import { conflict } from '../../../../../src/api/errors.js';
import { DEPLOYMENTS, EVENTS, HORIZONTALPODAUTOSCALERS, NODES, PODS } from '../../../../../src/api/resource.js';
import { KindRegistry } from '../../../../../src/api/schema/registry.js';
import type { HorizontalPodAutoscalerSpec, MetricSpec } from '../../../../../src/api/types/autoscaling-v2.js';
import type { Node } from '../../../../../src/api/types/core-v1.js';
import { podAutoscalerController } from '../../../../../src/control/controllers/podautoscaler/controller.js';
import { deployment, harness, type Harness } from '../harness.js';
import { FakeMetrics, podOf, type PodState } from './fixtures.js';

const cpu = (averageUtilization: number): MetricSpec => ({
  type: 'Resource',
  resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization } },
});
const queue = (averageValue: string): MetricSpec => ({
  type: 'External',
  external: { metric: { name: 'jobs' }, target: { type: 'AverageValue', averageValue } },
});
/** As the API fills it in. */
const behavior = {
  scaleUp: {
    stabilizationWindowSeconds: 0,
    selectPolicy: 'Max',
    policies: [
      { type: 'Pods', value: 4, periodSeconds: 15 },
      { type: 'Percent', value: 100, periodSeconds: 15 },
    ],
  },
  scaleDown: {
    stabilizationWindowSeconds: 0,
    selectPolicy: 'Max',
    policies: [{ type: 'Percent', value: 100, periodSeconds: 15 }],
  },
};
const JOBS = '/apis/external.metrics.k8s.io/v1beta1/namespaces/ns/jobs';

describe('the pod autoscaler', () => {
  const registry = KindRegistry.load();
  let h: Harness;
  let metrics: FakeMetrics;

  beforeEach(async () => {
    h = harness();
    metrics = new FakeMetrics();
    const versions = (group: string, kind: string) =>
      registry.all().filter((info) => info.group === group && info.kind === kind);
    await h.run(podAutoscalerController(h, { metrics, versions }));
  });
  afterEach(() => h.stop());

  /** A Deployment whose pods run, and an autoscaler for it. */
  async function scaled(replicas: number, spec: Partial<HorizontalPodAutoscalerSpec>, state: PodState = {}) {
    const made = { ...deployment(replicas), status: { replicas } };
    h.client.seed(DEPLOYMENTS, made);
    for (let i = 0; i < replicas; i++) {
      const pod = podOf(`p${i}`, { request: 100, ...state }, h.clock.nowMs());
      h.client.seed(PODS, { ...pod, spec: { containers: [], ...pod.spec, nodeName: `n${i}` } });
      if (!h.client.all(NODES).some(({ metadata }) => metadata.name === `n${i}`)) await setReady(`n${i}`, 'True');
    }
    await h.clock.advance(0);
    await autoscaler('web', spec);
  }
  function setReady(name: string, status: string) {
    const node: Node = { metadata: { name }, status: { conditions: [{ type: 'Ready', status }] } };
    if (!h.client.all(NODES).some(({ metadata }) => metadata.name === name)) return h.client.seed(NODES, node);
    return h.client.updateStatus(NODES, node);
  }
  async function autoscaler(name: string, spec: Partial<HorizontalPodAutoscalerSpec>) {
    const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' };
    await h.client.create(HORIZONTALPODAUTOSCALERS, {
      metadata: { namespace: 'ns', name },
      spec: { scaleTargetRef, minReplicas: 1, maxReplicas: 10, metrics: [cpu(50)], ...spec },
    });
    await h.clock.advance(10);
  }
  const use = (each: number, count = 10) =>
    metrics.usage(
      Object.fromEntries(Array.from({ length: count }, (_, i) => [`p${i}`, each])),
      new Date(h.clock.nowMs()).toISOString(),
    );
  const replicas = async () => (await h.client.get(DEPLOYMENTS, 'ns', 'web')).spec?.replicas;
  const status = async (name = 'web') => (await h.client.get(HORIZONTALPODAUTOSCALERS, 'ns', name)).status;
  const conditions = async (name = 'web') =>
    Object.fromEntries(
      ((await status(name))?.conditions ?? []).map(({ type, status: value, reason }) => [type, `${value} ${reason}`]),
    );
  const events = () => h.client.all(EVENTS).map(({ reason, message }) => `${reason}: ${message}`);

  it('grows at once and tells why, and shrinks after five minutes', async () => {
    use(100, 2);
    await scaled(2, {});
    assert.equal(await replicas(), 4);
    assert.deepEqual(await conditions(), {
      AbleToScale: 'True SucceededRescale',
      ScalingActive: 'True ValidMetricFound',
      ScalingLimited: 'False DesiredWithinRange',
    });
    const { currentReplicas, desiredReplicas, currentMetrics, lastScaleTime } = (await status()) ?? {};
    assert.deepEqual([currentReplicas, desiredReplicas, lastScaleTime !== undefined], [2, 4, true]);
    assert.deepEqual(currentMetrics?.[0]?.resource?.current, { averageUtilization: 100, averageValue: '100m' });
    assert.deepEqual(events(), [
      'SuccessfulRescale: New size: 4; reason: cpu resource utilization (percentage of request) above target',
    ]);
    use(10, 2);
    await h.clock.advance(280_000);
    assert.equal(await replicas(), 4);
    assert.equal((await conditions())['AbleToScale'], 'True ScaleDownStabilized');
    await h.clock.advance(40_000);
    assert.equal(await replicas(), 1);
    assert.ok(events().includes('SuccessfulRescale: New size: 1; reason: All metrics below target'));
  });

  it('keeps within its bounds without asking for metrics, and leaves alone what was scaled to nothing', async () => {
    await scaled(2, { minReplicas: 3 });
    assert.equal(await replicas(), 3);
    assert.match(events()[0] ?? '', /New size: 3; reason: Current number of replicas below Spec.MinReplicas/);
    await h.client.patch(HORIZONTALPODAUTOSCALERS, 'ns', 'web', 'merge', { spec: { minReplicas: 1, maxReplicas: 2 } });
    await h.clock.advance(10);
    assert.equal(await replicas(), 2, 'a changed autoscaler is looked at once');
    await h.client.patch(DEPLOYMENTS, 'ns', 'web', 'merge', { spec: { replicas: 0 } });
    await h.clock.advance(15_000);
    assert.equal(await replicas(), 0);
    assert.equal((await conditions())['ScalingActive'], 'False ScalingDisabled');
    assert.deepEqual(metrics.asked, []);
  });

  it('takes the highest of several metrics, and never shrinks while one is unknown', async () => {
    use(10, 4);
    await scaled(4, { metrics: [queue('1'), cpu(50)], behavior });
    assert.equal(await replicas(), 4);
    assert.equal((await conditions())['ScalingActive'], 'False FailedGetExternalMetric');
    assert.ok(
      events().some((text) => text.startsWith('FailedComputeMetricsReplicas: invalid metrics (1 invalid out of 2)')),
    );
    assert.deepEqual(
      (await status())?.currentMetrics?.map(({ type }) => type),
      ['', 'Resource'],
    );
    metrics.answers.set(JOBS, [{ value: '2' }, { value: '1' }]);
    await h.clock.advance(15_000);
    assert.equal(await replicas(), 3);
    use(100, 3);
    metrics.answers.delete(JOBS);
    await h.clock.advance(15_000);
    assert.ok(((await replicas()) ?? 0) > 3, 'one metric is enough to grow');
  });

  it('does not shrink while some of the pods are on nodes out of reach', async () => {
    use(80, 4);
    await scaled(4, { behavior, metrics: [cpu(90)] });
    assert.equal(await replicas(), 4);
    for (const lost of ['n2', 'n3']) await setReady(lost, 'Unknown');
    use(1, 2);
    await h.clock.advance(60_000);
    assert.equal(await replicas(), 4);
    const [limited] = (await status())?.conditions?.filter(({ type }) => type === 'ScalingLimited') ?? [];
    assert.equal(limited?.reason, 'PodsOutOfReach');
    assert.match(limited.message ?? '', /what 2 of the pods do cannot be seen/);
    for (const back of ['n2', 'n3']) await setReady(back, 'True');
    use(1, 4);
    await h.clock.advance(15_000);
    assert.equal(await replicas(), 1);
  });

  it('scales to nothing and back by a metric from outside', async () => {
    metrics.answers.set(JOBS, [{ value: '0' }]);
    await scaled(1, { minReplicas: 0, metrics: [queue('5')], behavior });
    assert.equal(await replicas(), 0);
    metrics.answers.set(JOBS, [{ value: '12' }]);
    await h.client.updateStatus(DEPLOYMENTS, { ...deployment(0), status: { replicas: 0 } });
    await h.clock.advance(15_000);
    assert.equal(await replicas(), 3);
  });

  it('says what is wrong with its target, and with another one for the same pods', async () => {
    const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Website', name: 'web' };
    await autoscaler('unknown', { scaleTargetRef });
    assert.deepEqual(await conditions('unknown'), { AbleToScale: 'False FailedGetScale' });
    assert.ok(events().includes('FailedGetScale: no matches for kind "Website" in group "apps"'));
    use(50, 2);
    await scaled(2, {});
    await autoscaler('other', {});
    assert.equal((await conditions('other'))['ScalingActive'], 'False AmbiguousSelector');
    assert.ok(
      events().includes(
        'AmbiguousSelector: pods by selector app=web are controlled by multiple HPAs: [ns/other ns/web]',
      ),
    );
  });

  it('meets other writers of its target', async () => {
    use(100, 2);
    h.client.failNext({
      verb: 'update',
      resource: DEPLOYMENTS,
      times: 2,
      error: conflict(DEPLOYMENTS, 'web', 'changed'),
    });
    await scaled(2, {});
    assert.equal(await replicas(), 4);
    use(300, 2);
    h.client.failNext({ verb: 'update', resource: DEPLOYMENTS, error: new Error('out of order') });
    await h.clock.advance(15_000);
    assert.equal((await conditions())['AbleToScale'], 'False FailedUpdateScale');
  });
});
