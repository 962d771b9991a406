/** Autoscalers of the Kubernetes documentation, made by the real kubectl, with a real server of custom and external metrics. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { systemRandom } from '../../../src/base/random.js';
import type { KubeObject } from '../../../src/api/object.js';
import { APISERVICES, DEPLOYMENTS, ENDPOINTSLICES, NODES, PODS, SERVICES } from '../../../src/api/resource.js';
import { eventRecorders } from '../../../src/control/controllers/deps.js';
import { InformerSet } from '../../../src/control/controllers/informer-set.js';
import { podAutoscalerController } from '../../../src/control/controllers/podautoscaler/controller.js';
import { ManualMajority } from '../../simulator/manual-majority.js';
import { isPresent, KUBECTLS, startCluster, type TestCluster } from './cluster.js';
import { ExtensionServer } from './extension-server.js';

const DEADLINE_MS = 20_000;
const CUSTOM = '/apis/custom.metrics.k8s.io/v1beta2/namespaces/default';
const EXTERNAL = '/apis/external.metrics.k8s.io/v1beta1/namespaces/default';

/** As the documentation has it, under "Autoscaling on multiple metrics and custom metrics". */
const SEVERAL = (name: string) => `
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: ${name}}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: ${name}}
  minReplicas: 1
  maxReplicas: 10
  metrics:
  - type: Resource
    resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}
  - type: Pods
    pods:
      metric: {name: packets-per-second}
      target: {type: AverageValue, averageValue: 1k}
  - type: Object
    object:
      metric: {name: requests-per-second}
      describedObject: {apiVersion: networking.k8s.io/v1, kind: Ingress, name: main-route}
      target: {type: Value, value: 10k}
`;
const QUEUE = (name: string) => `
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: ${name}}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: ${name}}
  minReplicas: 0
  maxReplicas: 10
  metrics:
  - type: External
    external:
      metric: {name: queue_messages_ready, selector: {matchLabels: {queue: worker_tasks}}}
      target: {type: AverageValue, averageValue: "30"}
`;

describe('autoscalers', function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  let adapter: ExtensionServer;
  const services: { stop(): Promise<void> }[] = [];
  const kubectl = KUBECTLS.at(-1)?.path ?? '';

  before(async function () {
    if (!isPresent(kubectl)) return this.skip();
    cluster = await startCluster({ tls: true, kubelets: { json: () => Promise.reject(new Error('none')) } });
    const { client, registry, metricsApis: metrics } = cluster;
    assert.ok(metrics);
    const place = { namespace: 'kube-system', name: 'adapter' };
    adapter = await ExtensionServer.open(place, await cluster.frontProxy.authorityPem());
    const { service, slice, apiService } = adapter.registration(place.namespace, place.name);
    await client.create(SERVICES, service);
    await client.create<KubeObject>(ENDPOINTSLICES, slice as KubeObject);
    for (const [group, version] of [
      ['custom.metrics.k8s.io', 'v1beta2'],
      ['external.metrics.k8s.io', 'v1beta1'],
    ] as const) {
      const made = await client.create(APISERVICES, {
        metadata: { name: `${version}.${group}` },
        spec: { ...apiService.spec, group, version },
      });
      const conditions = [{ type: 'Available', status: 'True' }];
      await client.updateStatus(APISERVICES, { ...made, status: { conditions } });
    }
    const conditions = [{ type: 'Ready', status: 'True' }];
    await client.create(NODES, { metadata: { name: 'one' }, status: { conditions } });
    const environment = { client, clock: systemClock, random: systemRandom, log: silentLogger, metrics: noMetrics };
    const informers = new InformerSet(environment);
    const versions = (group: string, kind: string) =>
      registry.all().filter((info) => info.group === group && info.kind === kind);
    const deps = { ...environment, informers, events: eventRecorders(environment), majority: new ManualMajority() };
    for (const part of [podAutoscalerController(deps, { metrics, versions }), informers]) {
      await part.start();
      services.unshift(part);
    }
  });
  after(async () => {
    for (const service of services) await service.stop();
    adapter?.close();
    await cluster?.stop();
  });

  /** A Deployment with one pod that runs. */
  async function workload(name: string): Promise<void> {
    const labels = { app: name };
    const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'i' }] } };
    const spec = { replicas: 1, selector: { matchLabels: labels }, template };
    const made = await cluster.client.create(DEPLOYMENTS, {
      metadata: { name, namespace: 'default' },
      spec,
    });
    await cluster.client.updateStatus(DEPLOYMENTS, { ...made, status: { replicas: 1 } });
    const pod = await cluster.client.create(PODS, {
      metadata: { name, namespace: 'default', labels },
      spec: { nodeName: 'one', containers: [{ name: 'c', image: 'i' }] },
    });
    const conditions = [{ type: 'Ready', status: 'True' }];
    await cluster.client.updateStatus(PODS, { ...pod, status: { phase: 'Running', conditions } });
  }
  const run = async (args: readonly string[], input?: string) => {
    const { code, stdout, stderr } = await cluster.kubectl(kubectl, args, input);
    assert.equal(code, 0, stderr);
    return stdout;
  };
  async function becomes(name: string, replicas: number): Promise<void> {
    const end = systemClock.monotonicMs() + DEADLINE_MS;
    for (;;) {
      const { spec } = await cluster.client.get(DEPLOYMENTS, 'default', name);
      if (spec?.replicas === replicas) return;
      if (systemClock.monotonicMs() > end) assert.equal(spec?.replicas, replicas);
      await systemClock.sleep(20);
    }
  }

  it('go by what each pod and what an Ingress tells', async () => {
    await workload('web');
    const timestamp = new Date(systemClock.nowMs()).toISOString();
    const described = { describedObject: { kind: 'Pod', name: 'web' }, timestamp, value: '2k' };
    adapter.answers.set(`${CUSTOM}/pods/*/packets-per-second`, { items: [described] });
    adapter.answers.set(`${CUSTOM}/ingresses.networking.k8s.io/main-route/requests-per-second`, {
      items: [{ describedObject: { kind: 'Ingress', name: 'main-route' }, timestamp, value: '35k' }],
    });
    await run(['apply', '-f', '-'], SEVERAL('web'));
    await becomes('web', 4);
    const text = await run(['describe', 'hpa', 'web']);
    assert.match(text, /"packets-per-second" on pods: +2k \/ 1k/);
    assert.match(text, /"requests-per-second" on Ingress\/main-route \(target value\): +35k \/ 10k/);
    assert.match(
      text,
      /AbleToScale +True +SucceededRescale +the HPA controller was able to update the target scale to 4/,
    );
    assert.match(text, /SuccessfulRescale .* New size: 4; reason: Ingress metric requests-per-second above target/);
    const asked = adapter.seen.map(({ path }) => path).find((path) => path.includes('packets'));
    assert.equal(asked, `${CUSTOM}/pods/*/packets-per-second?labelSelector=app%3Dweb`);
  });

  it('end a workload for which nothing is queued, and begin it again', async () => {
    await workload('worker');
    const queued = (value: string) =>
      adapter.answers.set(`${EXTERNAL}/queue_messages_ready`, {
        items: [{ metricName: 'queue_messages_ready', value }],
      });
    queued('100');
    await run(['apply', '-f', '-'], QUEUE('worker'));
    await becomes('worker', 4);
    const behavior = { scaleDown: { stabilizationWindowSeconds: 0 } };
    queued('0');
    await run(['patch', 'hpa', 'worker', '--type=merge', '-p', JSON.stringify({ spec: { behavior } })]);
    await becomes('worker', 0);
    queued('70');
    // A change is looked at once.
    await run(['patch', 'hpa', 'worker', '--type=merge', '-p', '{"spec":{"maxReplicas":9}}']);
    await becomes('worker', 3);
  });

  for (const { path, version } of KUBECTLS.filter((one) => isPresent(one.path))) {
    it(`are made by kubectl ${version} autoscale`, async () => {
      const name = `by-${version.replace('.', '-')}`;
      await workload(name);
      const made = await cluster.kubectl(path, [
        'autoscale',
        'deployment',
        name,
        '--min=3',
        '--max=5',
        '--cpu-percent=50',
      ]);
      assert.equal(made.stdout, `horizontalpodautoscaler.autoscaling/${name} autoscaled\n`, made.stderr);
      await becomes(name, 3);
      const shown = await cluster.kubectl(path, ['get', 'hpa', name]);
      assert.match(shown.stdout, /<unknown>\/50% +3 +5 +/);
    });
  }
});
