/**
 * How many replicas a metric asks for: as many as bring it to its target. Small differences change nothing, and neither
 * does what is not known: pods without metrics count as idle where more are needed, and as fully used where fewer would
 * do. Pure; after upstream's replica calculator.
 */
import type { DeepReadonly } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { MetricsError, type PodMetrics } from './metrics-reader.js';
import type { PodGroups } from './pod-groups.js';

const MAX_REPLICAS = 2 ** 31 - 1;

/** Values by pod. */
type Values = ReadonlyMap<string, number>;

/** What the pods' use is measured by. */
export interface Measure {
  /** 1 where the use is just as wanted. */
  ratio(values: Values): number;
  /** What a pod counts as that may be fully used. */
  full(pod: string): number;
}

const sumOf = (values: Iterable<number>) => [...values].reduce((sum, value) => sum + value, 0);

/** Returns usage as a percentage of requests. Throws if none of the pods with metrics is known. */
export function utilization(values: Values, requests: Values): number {
  const known = [...values].filter(([pod]) => requests.has(pod));
  const requested = sumOf(known.map(([pod]) => requests.get(pod) ?? 0));
  if (requested === 0) throw new MetricsError('no metrics returned matched known pods');
  return Math.trunc((sumOf(known.map(([, value]) => value)) * 100) / requested);
}

export const average = (values: Values) => Math.trunc(sumOf(values.values()) / values.size);

/** A target in percent of what pods ask for. */
export const byUtilization = (target: number, requests: Values): Measure => ({
  ratio: (values) => utilization(values, requests) / target,
  full: (pod) => Math.trunc(((requests.get(pod) ?? 0) * Math.max(100, target)) / 100),
});

/** A target for the average pod. */
export const byValue = (target: number): Measure => ({
  ratio: (values) => average(values) / target,
  full: () => target,
});

/** Returns the values of the pods that reflect the load. Throws if there are none. */
export function countedValues(metrics: PodMetrics, { ignored, unready }: PodGroups): Values {
  const counted = [...metrics].filter(([pod]) => !ignored.has(pod) && !unready.has(pod));
  if (counted.length === 0) {
    throw new MetricsError('did not receive metrics for targeted pods (pods might be unready)');
  }
  return new Map(counted.map(([pod, { value }]) => [pod, value]));
}

const enough = (ratio: number, pods: number) => Math.min(MAX_REPLICAS, Math.ceil(ratio * pods));

/** The fractions by which usage may be above and below its target without scaling. */
export interface Tolerance {
  readonly up: number;
  readonly down: number;
}

const isNear = (ratio: number, { up, down }: Tolerance) => Math.abs(1 - ratio) <= (ratio > 1 ? up : down);

export function replicasByPods(
  current: number,
  values: Values,
  { ready, unready, missing }: PodGroups,
  measure: Measure,
  tolerance: Tolerance,
): number {
  const ratio = measure.ratio(values);
  const awaited = ratio > 1 ? unready : new Set<string>();
  if (awaited.size === 0 && missing.size === 0) return isNear(ratio, tolerance) ? current : enough(ratio, ready);
  const assumed = new Map(values);
  for (const pod of ratio === 1 ? [] : missing) assumed.set(pod, ratio < 1 ? measure.full(pod) : 0);
  for (const pod of awaited) assumed.set(pod, 0);
  const corrected = measure.ratio(assumed);
  const turned = (ratio < 1 && corrected > 1) || (ratio > 1 && corrected < 1);
  if (isNear(corrected, tolerance) || turned) return current;
  const replicas = enough(corrected, assumed.size);
  return (corrected < 1 && replicas > current) || (corrected > 1 && replicas < current) ? current : replicas;
}

/**
 * Returns the replicas for a value that all pods together should keep at its target. At zero replicas, this is the
 * ratio of value to target.
 */
export function replicasByTotal(
  current: number,
  value: number,
  target: number,
  pods: readonly DeepReadonly<Pod>[],
  tolerance: Tolerance,
): number {
  const ratio = value / target;
  if (current === 0) return enough(ratio, 1);
  if (isNear(ratio, tolerance)) return current;
  if (pods.length === 0) {
    throw new MetricsError(
      'unable to calculate ready pods: no pods returned by selector while calculating replica count',
    );
  }
  return enough(ratio, pods.filter((pod) => pod.status?.phase === 'Running' && isReady(pod)).length);
}

/** Returns the replicas for a value that is divided among the pods. */
export function replicasByShare(
  present: number,
  value: number,
  share: number,
  tolerance: Tolerance,
): { readonly replicas: number; readonly average: number } {
  const ratio = value / (share * present);
  // Nothing to do for no pod is just right.
  const isRight = present === 0 ? value === 0 : isNear(ratio, tolerance);
  return {
    replicas: isRight ? present : enough(value / share, 1),
    average: present === 0 ? value : Math.ceil(value / present),
  };
}
