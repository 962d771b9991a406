/** What else a kubelet shows of itself and its node: figures for Prometheus, what runs, and its settings. */
import type { ServerResponse } from 'node:http';
import { stringifyJson } from '../../../base/json.js';
import type { Clock } from '../../../base/clock.js';
import type { Runtime } from '../../runtime/runtime.js';
import { cadvisorMetrics } from './cadvisor.js';
import { metricText, PROMETHEUS_TEXT } from './prometheus-text.js';
import { resourceMetrics } from './stats.js';
import type { PodView } from './pod-view.js';

export interface NodeViewDeps {
  readonly pods: PodView;
  readonly runtime: Runtime;
  readonly clock: Clock;
  readonly nodeName: string;
  /** The settings as a `KubeletConfiguration`. */
  readonly configuration?: () => object;
  /** What the kubelet counts while it works. */
  readonly metricsText?: () => Promise<string>;
  /** The health checks as figures. */
  readonly slisText?: () => Promise<string>;
}

type View = (deps: NodeViewDeps) => Promise<readonly [contentType: string, text: string]>;

const json = (value: unknown) => Promise.resolve(['application/json', stringifyJson(value)] as const);

function containersByState({ pods }: NodeViewDeps): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { metadata } of pods.list()) {
    for (const { state } of pods.find(metadata.namespace, metadata.name)?.observed.containers ?? []) {
      counts.set(state, (counts.get(state) ?? 0) + 1);
    }
  }
  return counts;
}

const runningPods = ({ pods }: NodeViewDeps) =>
  pods.list().flatMap((pod) => {
    const { namespace, name, uid } = pod.metadata;
    const found = pods.find(namespace, name);
    const running = found?.observed.containers.filter(({ state }) => state === 'running') ?? [];
    return running.length > 0 ? [{ namespace, name, uid, running }] : [];
  });

const VIEWS: Readonly<Record<string, View>> = {
  '/runningpods': (deps) =>
    json({
      kind: 'PodList',
      apiVersion: 'v1',
      metadata: {},
      items: runningPods(deps).map(({ namespace, name, uid, running }) => ({
        metadata: { name, namespace, uid, creationTimestamp: null },
        spec: { containers: running.map((one) => ({ name: one.name, image: one.image, resources: {} })) },
        status: {},
      })),
    }),
  '/configz': ({ configuration }) => json({ kubeletconfig: configuration?.() ?? {} }),
  '/metrics': async (deps) => {
    const containers = [...containersByState(deps)].map(([state, value]) => ({
      labels: { container_state: state },
      value,
    }));
    const text = [
      metricText('kubelet_node_name', 'gauge', "The node's name. The count is always 1.", [
        { labels: { node: deps.nodeName }, value: 1 },
      ]),
      metricText('kubelet_running_pods', 'gauge', 'Pods with a running container', [
        { labels: {}, value: runningPods(deps).length },
      ]),
      metricText('kubelet_running_containers', 'gauge', 'Containers by state', containers),
      (await deps.metricsText?.()) ?? '',
    ];
    return [PROMETHEUS_TEXT, text.join('')];
  },
  '/metrics/slis': async ({ slisText }) => [PROMETHEUS_TEXT, (await slisText?.()) ?? ''],
  '/metrics/cadvisor': async ({ pods, runtime }) => [PROMETHEUS_TEXT, await cadvisorMetrics(pods, runtime)],
  '/metrics/resource': async ({ pods, runtime, clock }) => [
    PROMETHEUS_TEXT,
    await resourceMetrics(pods, runtime, clock),
  ],
  '/metrics/probes': ({ pods }) =>
    Promise.resolve([
      PROMETHEUS_TEXT,
      metricText(
        'prober_probe_total',
        'counter',
        'Results of liveness, readiness and startup probes of containers that run',
        (pods.probeCounts?.() ?? []).map(({ count, ...labels }) => ({ labels, value: count })),
      ),
    ]),
};

/** False when there is no such view. */
export async function sendNodeView(pathname: string, response: ServerResponse, deps: NodeViewDeps): Promise<boolean> {
  const path = pathname.replace(/\/$/, '');
  const view = Object.hasOwn(VIEWS, path) ? VIEWS[path] : undefined;
  if (!view) return false;
  const [contentType, text] = await view(deps);
  response.writeHead(200, { 'Content-Type': contentType }).end(text);
  return true;
}
