/**
 * HorizontalPodAutoscalers: every 15 seconds the metrics of each propose a number of replicas, the highest of which the
 * target is given, within the autoscaler's bounds and no faster than it allows.
 *
 * Guarantee: a workload does not shrink because something cannot be seen. While a metric cannot be read, or some of the
 * pods are on nodes out of reach or just back, it can only grow. The past is kept in memory: after a takeover, the
 * present number counts as recommended.
 */
import { isDeepStrictEqual } from 'node:util';
import { isNotFound } from '../../../api/errors.js';
import { keyOf, splitKey } from '../../../api/object.js';
import { groupResourceOf, HORIZONTALPODAUTOSCALERS, NODES, PODS } from '../../../api/resource.js';
import type { LabelMatcher } from '../../../api/selectors/label.js';
import type { HorizontalPodAutoscaler } from '../../../api/types/autoscaling-v2.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { BY_NAMESPACE } from '../informer-set.js';
import { isPodTerminated } from '../pod-state.js';
import { Adjustment, type Surroundings } from './adjustment.js';
import { MetricsReader, type MetricsApi } from './metrics-reader.js';
import { Proposals, type CountingOptions } from './proposals.js';
import { ScalingHistory } from './scaling-history.js';
import { ScaleTargets, type KindVersions } from './scale-targets.js';

export interface PodAutoscalerOptions {
  readonly metrics: MetricsApi;
  readonly versions: KindVersions;
}

/** Upstream's defaults. */
const SYNC_MS = 15_000;
const WORKERS = 5;
/**
 * Usage is the difference of two samples: for this long after a node is back, its pods' usage may still be unknown, and
 * a guess is no reason to scale down.
 */
const SEEN_AGAIN_MS = 60_000;
const COUNTING: CountingOptions = { tolerance: 0.1, cpuInitializationMs: 300_000, initialReadinessMs: 30_000 };

export function podAutoscalerController(deps: SharedDeps, options: PodAutoscalerOptions): Controller {
  const autoscalers = deps.informers.of(HORIZONTALPODAUTOSCALERS);
  const pods = deps.informers.of(PODS);
  const nodes = deps.informers.of(NODES);
  const targets = new ScaleTargets(deps.client, options.versions);
  const proposals = new Proposals({
    reader: new MetricsReader(options.metrics),
    nowMs: () => deps.clock.nowMs(),
    resourceOf: (reference) => groupResourceOf(targets.infoOf(reference)),
    options: COUNTING,
  });
  /** For each autoscaler: its past recommendations and changes, and the pods that it scales. */
  const histories = new Map<string, ScalingHistory>();
  const selectors = new Map<string, LabelMatcher>();
  const controller = new Controller(deps, {
    name: 'podautoscaler',
    workers: WORKERS,
    waitFor: [autoscalers, pods, nodes],
    reconcile,
  });
  autoscalers.addHandler({
    onUpsert: (autoscaler, previous) => {
      // Status changes are ignored, because this controller writes the status.
      if (!previous || !isDeepStrictEqual(autoscaler.spec, previous.spec)) controller.queue.add(keyOf(autoscaler));
    },
    onDelete: forget,
  });

  function forget(autoscaler: HorizontalPodAutoscaler): void {
    histories.delete(keyOf(autoscaler));
    selectors.delete(keyOf(autoscaler));
  }

  async function reconcile(key: string): Promise<ReconcileResult | void> {
    const { namespace, name } = splitKey(key);
    const autoscaler = autoscalers.get(namespace, name);
    if (!autoscaler) return;
    try {
      await new Adjustment({ ...deps, targets, proposals }, surroundingsOf(key, namespace), autoscaler).make();
    } catch (error) {
      if (!isNotFound(error) || autoscalers.get(namespace, name)) throw error;
    }
    if (autoscalers.get(namespace, name)) return { requeueAfterMs: SYNC_MS };
    // Deleted meanwhile.
    forget(autoscaler);
  }

  const surroundingsOf = (key: string, namespace: string): Surroundings => ({
    historyOf: (replicas) => {
      const history = histories.get(key) ?? new ScalingHistory(replicas, deps.clock.monotonicMs());
      histories.set(key, history);
      return history;
    },
    select: (selector) => {
      selectors.set(key, selector);
      const selected = pods.byIndex(BY_NAMESPACE, namespace).filter((pod) => selector.matches(pod.metadata.labels));
      const claimants = autoscalers
        .byIndex(BY_NAMESPACE, namespace)
        .map(keyOf)
        .filter((one) => selected.some(({ metadata }) => selectors.get(one)?.matches(metadata.labels)));
      return { pods: selected, claimants };
    },
    isOutOfReach: ({ spec, status }) => {
      if (!spec?.nodeName || isPodTerminated({ status })) return false;
      const conditions = nodes.get('', spec.nodeName)?.status?.conditions;
      const ready = conditions?.find(({ type }) => type === 'Ready');
      if (ready?.status !== 'True') return true;
      return deps.clock.nowMs() - (Date.parse(ready.lastTransitionTime ?? '') || 0) < SEEN_AGAIN_MS;
    },
  });
  return controller;
}
