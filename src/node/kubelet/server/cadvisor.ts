/**
 * `/metrics/cadvisor`: containers by the names that cAdvisor gives their figures, as dashboards and rules ask for them.
 */
import { cpus, totalmem } from 'node:os';
import type { Stored } from '../../../api/object.js';
import { parseQuantity } from '../../../api/quantity.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Container, Runtime } from '../../runtime/runtime.js';
import { newestSandbox, podContainers } from '../pod-model.js';
import { readCgroup, readInterfaces, type CgroupUse, type DiskUse } from '../../runtime/cgroup-use.js';
import { readMachineUse } from './machine-use.js';
import { metricText, type Sample } from './prometheus-text.js';
import type { PodView } from './pod-view.js';

interface Measured {
  readonly labels: Readonly<Record<string, string>>;
  readonly container: Container;
  readonly pod: Pod;
  readonly use: CgroupUse;
}

const NOTHING = {
  id: '',
  periods: 0,
  throttledPeriods: 0,
  throttledSeconds: 0,
  rssBytes: 0,
  pageFaults: 0,
  majorPageFaults: 0,
  cacheBytes: 0,
  swapBytes: 0,
  disks: [],
  processes: 0,
};

async function measure(pod: Stored<Pod>, container: Container, runtime: Runtime): Promise<Measured[]> {
  let use = await readCgroup(container.pid);
  if (!use) {
    // An engine on another machine, or groups that cannot be seen from here.
    const stats = await runtime.stats(container.id).catch(() => undefined);
    if (!stats) return [];
    const { memoryBytes, cpuNanoseconds } = stats;
    use = { ...NOTHING, cpuSeconds: cpuNanoseconds / 1e9, memoryBytes, workingSetBytes: memoryBytes };
  }
  const { namespace, name } = pod.metadata;
  const labels = {
    container: container.name,
    id: use.id,
    image: container.image,
    name: container.id,
    namespace,
    pod: name,
  };
  return [{ labels, container, pod, use }];
}

type Column = readonly [
  name: string,
  type: 'counter' | 'gauge',
  help: string,
  of: (one: Measured) => number | undefined,
];

const limitOf = ({ pod, container }: Measured, resource: 'cpu' | 'memory') =>
  podContainers(pod).find(({ spec }) => spec.name === container.name)?.spec.resources?.limits?.[resource] ??
  pod.spec?.resources?.limits?.[resource];

const CPU_PERIOD_US = 100_000;
const periodOf = (one: Measured) => (limitOf(one, 'cpu') === undefined ? undefined : CPU_PERIOD_US);

const PRESSURES = (['cpu', 'memory', 'io'] as const).flatMap((resource) =>
  (
    [
      ['stalled', 'full', 'all'],
      ['waiting', 'some', 'some'],
    ] as const
  ).map(([name, kind, who]): Column => [
    `container_pressure_${resource}_${name}_seconds_total`,
    'counter',
    `Time that ${who} of its processes waited for ${resource}`,
    ({ use }) => {
      const microseconds = use.pressures?.[resource]?.[kind].total;
      return microseconds === undefined ? undefined : microseconds / 1e6;
    },
  ]),
);

const COLUMNS: readonly Column[] = [
  ...PRESSURES,
  ['container_cpu_cfs_periods_total', 'counter', 'Elapsed enforcement periods', ({ use }) => use.periods],
  ['container_cpu_cfs_throttled_periods_total', 'counter', 'Throttled periods', ({ use }) => use.throttledPeriods],
  ['container_cpu_cfs_throttled_seconds_total', 'counter', 'Time throttled', ({ use }) => use.throttledSeconds],
  ['container_memory_cache', 'gauge', 'Bytes of page cache', ({ use }) => use.cacheBytes],
  ['container_memory_rss', 'gauge', 'Bytes of anonymous memory', ({ use }) => use.rssBytes],
  ['container_memory_swap', 'gauge', 'Bytes of memory that are swapped out', ({ use }) => use.swapBytes],
  ['container_memory_usage_bytes', 'gauge', 'Memory in use, whatever for', ({ use }) => use.memoryBytes],
  ['container_memory_working_set_bytes', 'gauge', 'Memory that cannot be dropped', ({ use }) => use.workingSetBytes],
  ['container_processes', 'gauge', 'Processes in the container', ({ use }) => use.processes],
  ['container_start_time_seconds', 'gauge', 'Start time since the epoch', (one) => one.container.startedAtMs / 1000],
];

const DISKS: readonly (readonly [name: string, help: string, of: (disk: DiskUse) => number])[] = [
  ['container_fs_reads_bytes_total', 'Bytes read, by disk', ({ readBytes }) => readBytes],
  ['container_fs_reads_total', 'Reads, by disk', ({ reads }) => reads],
  ['container_fs_writes_bytes_total', 'Bytes written, by disk', ({ writtenBytes }) => writtenBytes],
  ['container_fs_writes_total', 'Writes, by disk', ({ writes }) => writes],
];

const NETWORK: readonly (readonly [name: string, direction: 'received' | 'sent', at: number])[] = [
  ['container_network_receive_bytes_total', 'received', 0],
  ['container_network_receive_packets_total', 'received', 1],
  ['container_network_receive_errors_total', 'received', 2],
  ['container_network_receive_packets_dropped_total', 'received', 3],
  ['container_network_transmit_bytes_total', 'sent', 0],
  ['container_network_transmit_packets_total', 'sent', 1],
  ['container_network_transmit_errors_total', 'sent', 2],
  ['container_network_transmit_packets_dropped_total', 'sent', 3],
];

/** Everything that runs, measured now. */
export async function cadvisorMetrics(pods: PodView, runtime: Runtime): Promise<string> {
  const seen = pods.list().flatMap((pod) => {
    const found = pods.find(pod.metadata.namespace, pod.metadata.name);
    return found ? [{ pod, observed: found.observed }] : [];
  });
  const running = seen.flatMap(({ pod, observed }) =>
    observed.containers.filter(({ state }) => state === 'running').map((container) => ({ pod, container })),
  );
  const measured = (await Promise.all(running.map(({ pod, container }) => measure(pod, container, runtime)))).flat();
  const samples = (of: Column[3]): Sample[] =>
    measured.flatMap((one) => {
      const value = of(one);
      return value === undefined ? [] : [{ labels: one.labels, value }];
    });
  const interfaces = await Promise.all(
    seen.map(async ({ pod, observed }) => {
      const sandbox = newestSandbox(observed);
      if (!sandbox || sandbox.state !== 'ready' || sandbox.hostNetwork || sandbox.pid === 0) return [];
      const { namespace, name } = pod.metadata;
      const labels = { id: `/${sandbox.id}`, image: 'pause', name: sandbox.id, namespace, pod: name };
      return (await readInterfaces(sandbox.pid)).map((one) => ({ labels: { ...labels, interface: one.name }, one }));
    }),
  );
  const machine = await readMachineUse();
  const root = (value: number | undefined): Sample[] => (value === undefined ? [] : [{ labels: { id: '/' }, value }]);
  return [
    metricText('container_cpu_usage_seconds_total', 'counter', 'Cumulative CPU time', [
      ...root(machine && machine.cpuNanoseconds / 1e9),
      ...measured.map(({ labels, use }) => ({ labels: { ...labels, cpu: 'total' }, value: use.cpuSeconds })),
    ]),
    ...COLUMNS.map(([name, type, help, of]) => metricText(name, type, help, samples(of))),
    metricText(
      'container_spec_memory_limit_bytes',
      'gauge',
      'Memory limit, 0 without one',
      samples((one) => parseQuantity(limitOf(one, 'memory') ?? 0).value),
    ),
    metricText(
      'container_spec_cpu_period',
      'gauge',
      'Length of an enforcement period, in microseconds',
      samples(periodOf),
    ),
    metricText(
      'container_spec_cpu_quota',
      'gauge',
      'CPU time for each period, in microseconds',
      samples((one) =>
        periodOf(one) ? (parseQuantity(limitOf(one, 'cpu') ?? 0).milliValue * CPU_PERIOD_US) / 1000 : undefined,
      ),
    ),
    ...DISKS.map(([name, help, of]) => {
      const each = measured.flatMap(({ labels, use }) =>
        use.disks.map((disk) => ({ labels: { ...labels, device: disk.device }, value: of(disk) })),
      );
      return metricText(name, 'counter', help, each);
    }),
    ...NETWORK.map(([name, direction, at]) => {
      const flat = interfaces.flat().map(({ labels, one }) => ({ labels, value: one[direction][at] ?? 0 }));
      return metricText(name, 'counter', `Packets or bytes ${direction}, by interface`, flat);
    }),
    metricText('machine_cpu_cores', 'gauge', 'Logical CPUs', [{ labels: {}, value: cpus().length }]),
    metricText('machine_memory_bytes', 'gauge', 'Memory installed', [{ labels: {}, value: totalmem() }]),
  ].join('');
}
