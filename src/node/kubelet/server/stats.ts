/** Use of CPU and memory by container, and as `/metrics/resource` (Prometheus text). */
import type { Clock } from '../../../base/clock.js';
import type { Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Runtime } from '../../runtime/runtime.js';
import { readMachineUse } from './machine-use.js';
import { metricText, type Sample } from './prometheus-text.js';
import type { PodView } from './pod-view.js';

export interface Use {
  readonly pod: Stored<Pod>;
  readonly container: string;
  readonly startedAtMs: number;
  readonly cpuNanoseconds: number;
  readonly memoryBytes: number;
}

export async function uses(pods: PodView, runtime: Runtime): Promise<Use[]> {
  const running = pods.list().flatMap((pod) => {
    const { namespace, name } = pod.metadata;
    const containers = pods.find(namespace, name)?.observed.containers ?? [];
    return containers.filter(({ state }) => state === 'running').map((container) => ({ pod, container }));
  });
  const read = await Promise.all(
    running.map(async ({ pod, container }): Promise<Use[]> => {
      const stats = await runtime.stats(container.id).catch(() => undefined);
      return stats ? [{ pod, container: container.name, startedAtMs: container.startedAtMs, ...stats }] : [];
    }),
  );
  return read.flat();
}

export async function resourceMetrics(pods: PodView, runtime: Runtime, clock: Clock): Promise<string> {
  const [all, machine] = await Promise.all([uses(pods, runtime), readMachineUse()]);
  const at = clock.nowMs();
  const ofPod = ({ metadata }: Stored<Pod>) => ({ namespace: metadata.namespace, pod: metadata.name });
  const containers = (of: (use: Use) => number): Sample[] =>
    all.map((use) => ({ labels: { container: use.container, ...ofPod(use.pod) }, value: of(use) }));
  const whole = (of: (use: Use) => number): Sample[] =>
    [...new Set(all.map(({ pod }) => pod))].map((pod) => ({
      labels: ofPod(pod),
      value: all.filter((use) => use.pod === pod).reduce((sum, use) => sum + of(use), 0),
    }));
  const cpu = (use: Use) => use.cpuNanoseconds / 1e9;
  const memory = (use: Use) => use.memoryBytes;
  const node = (value: number | undefined): Sample[] => (value === undefined ? [] : [{ labels: {}, value }]);
  const cpuHelp = 'Cumulative CPU time, in core-seconds';
  const memoryHelp = 'Memory that cannot be dropped, in bytes';
  return [
    metricText('container_cpu_usage_seconds_total', 'counter', cpuHelp, containers(cpu), at),
    metricText('container_memory_working_set_bytes', 'gauge', memoryHelp, containers(memory), at),
    metricText(
      'container_start_time_seconds',
      'gauge',
      'Start time since the epoch',
      containers(({ startedAtMs }) => startedAtMs / 1000),
    ),
    metricText('pod_cpu_usage_seconds_total', 'counter', cpuHelp, whole(cpu), at),
    metricText('pod_memory_working_set_bytes', 'gauge', memoryHelp, whole(memory), at),
    metricText('node_cpu_usage_seconds_total', 'counter', cpuHelp, node(machine && machine.cpuNanoseconds / 1e9), at),
    metricText('node_memory_working_set_bytes', 'gauge', memoryHelp, node(machine?.memoryBytes), at),
    metricText('resource_scrape_error', 'gauge', '1 if there was an error, 0 otherwise', node(0)),
  ].join('');
}
