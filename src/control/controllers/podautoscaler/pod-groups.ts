/** Which pods of an autoscaled workload count, and how. Pure; after upstream's replica calculator. */
import { ownValue } from '../../../base/own-value.js';
import type { DeepReadonly, Stored } from '../../../api/object.js';
import { parseQuantity } from '../../../api/quantity.js';
import { podRequests } from '../../../api/quota/pod-resources.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { MetricsError, type PodMetrics } from './metrics-reader.js';

export interface ReadinessOptions {
  /** The milliseconds after a pod's start during which its CPU time reflects startup rather than load. */
  readonly cpuInitializationMs: number;
  /** Milliseconds after its start in which a pod that becomes unready has not been ready yet. */
  readonly initialReadinessMs: number;
}

export interface PodGroups {
  /** How many are ready, and their metrics known. */
  readonly ready: number;
  /** Pods that are starting: they count as idle when scaling up, and are otherwise ignored. */
  readonly unready: ReadonlySet<string>;
  /** Pods without metrics. */
  readonly missing: ReadonlySet<string>;
  /** Pods that are terminating or have failed. */
  readonly ignored: ReadonlySet<string>;
}

type ReadonlyPod = DeepReadonly<Pod>;

/** `resource` is empty for custom metrics. */
export function groupPods(
  pods: readonly Stored<ReadonlyPod>[],
  metrics: PodMetrics,
  resource: string,
  nowMs: number,
  options: ReadinessOptions,
): PodGroups {
  const groups = { unready: new Set<string>(), missing: new Set<string>(), ignored: new Set<string>() };
  let ready = 0;
  for (const pod of pods) {
    const { name, deletionTimestamp } = pod.metadata;
    const metric = metrics.get(name);
    if (deletionTimestamp || pod.status?.phase === 'Failed') groups.ignored.add(name);
    else if (pod.status?.phase === 'Pending') groups.unready.add(name);
    else if (metric === undefined) groups.missing.add(name);
    else if (resource === 'cpu' && isStarting(pod, metric, nowMs, options)) groups.unready.add(name);
    else ready += 1;
  }
  return { ready, ...groups };
}

function isStarting(
  { status }: ReadonlyPod,
  metric: { readonly atMs: number; readonly windowMs: number },
  nowMs: number,
  { cpuInitializationMs, initialReadinessMs }: ReadinessOptions,
): boolean {
  const condition = status?.conditions?.find(({ type }) => type === 'Ready');
  if (!condition || status?.startTime === undefined) return true;
  const startedMs = Date.parse(status.startTime);
  const changedMs = Date.parse(condition.lastTransitionTime ?? '') || 0;
  if (startedMs + cpuInitializationMs > nowMs) {
    return condition.status === 'False' || metric.atMs < changedMs + metric.windowMs;
  }
  return condition.status === 'False' && startedMs + initialReadinessMs > changedMs;
}

/** What pods ask for, in thousandths, by name: the pod's own request, all that runs in it, or one container. */
export function requestsOf(
  pods: readonly Stored<ReadonlyPod>[],
  container: string,
  resource: string,
): ReadonlyMap<string, number> {
  return new Map(
    pods.map(({ metadata: { name }, spec }) => {
      if (container === '' && Object.keys(spec?.resources?.requests ?? {}).length > 0) {
        const request = podRequests(spec).get(resource);
        if (request === undefined) throw new MetricsError(`missing pod-level request for ${resource} in Pod ${name}`);
        return [name, request.milliValue];
      }
      const sidecars = (spec?.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
      const counted = [...(spec?.containers ?? []), ...sidecars].filter(
        (one) => container === '' || one.name === container,
      );
      const requests = counted.map((one) => {
        const request = ownValue(one.resources?.requests, resource);
        if (request !== undefined) return parseQuantity(request).milliValue;
        throw new MetricsError(`missing request for ${resource} in container ${one.name} of Pod ${name}`);
      });
      return [name, requests.reduce((sum, request) => sum + request, 0)];
    }),
  );
}
