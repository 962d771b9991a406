/**
 * The runtime with its operations counted and timed, by the names that upstream's kubelet has for them, and shown in
 * traces.
 */
import type { Clock } from '../../base/clock.js';
import type { Metrics } from '../../base/metrics.js';
import { currentSpan, traced } from '../../base/tracing.js';
import type { Runtime } from './runtime.js';

/** What the kubelet waits for. Logs, commands and forwarded ports last as long as their users like. */
const OPERATIONS = {
  version: 'version',
  list: 'list_containers',
  listPod: 'container_status',
  runSandbox: 'run_podsandbox',
  stopSandbox: 'stop_podsandbox',
  removeSandbox: 'remove_podsandbox',
  createContainer: 'create_container',
  startContainer: 'start_container',
  updateContainer: 'update_container',
  stopContainer: 'stop_container',
  askToStop: 'stop_container',
  removeContainer: 'remove_container',
  stats: 'container_stats',
  imageStatus: 'image_status',
  listImages: 'list_images',
  pullImage: 'pull_image',
  removeImage: 'remove_image',
} satisfies Partial<Record<keyof Runtime, string>>;

const SECONDS = [0.005, 0.0125, 0.03125, 0.078125, 0.1953125, 0.48828125, 1.220703125, 3.0517578125, 7.62939453125, 30];

type Operation = (...args: unknown[]) => Promise<unknown>;

export function measuredRuntime(runtime: Runtime, { clock, metrics }: { clock: Clock; metrics: Metrics }): Runtime {
  const labelNames = ['operation_type'];
  const total = metrics.counter('kubelet_runtime_operations_total', 'Runtime operations by type', labelNames);
  const errors = metrics.counter('kubelet_runtime_operations_errors_total', 'Failed runtime operations', labelNames);
  const seconds = metrics.histogram('kubelet_runtime_operations_duration_seconds', 'Duration of runtime operations', {
    labelNames,
    buckets: SECONDS,
  });
  const relist = metrics.histogram(
    'kubelet_pleg_relist_duration_seconds',
    'Time to learn from the runtime what runs, in seconds',
  );
  const measured = (name: string, operation: Operation): Operation => {
    const labels = { operation_type: name };
    const looks = name === OPERATIONS.list || name === OPERATIONS.listPod;
    return async (...args) => {
      const began = clock.monotonicMs();
      total.inc(labels);
      try {
        return await (currentSpan() ? traced(name, () => operation(...args), { kind: 'client' }) : operation(...args));
      } catch (error) {
        errors.inc(labels);
        throw error;
      } finally {
        const took = (clock.monotonicMs() - began) / 1000;
        seconds.observe(took, labels);
        if (looks) relist.observe(took);
      }
    };
  };
  const operations = new Map<PropertyKey, Operation>(
    Object.entries(OPERATIONS).map(([method, name]) => [
      method,
      measured(name, (runtime[method as keyof typeof OPERATIONS] as Operation).bind(runtime)),
    ]),
  );
  return new Proxy(runtime, {
    get(target, key) {
      const operation = operations.get(key);
      if (operation) return operation;
      const value: unknown = Reflect.get(target, key, target);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
}
