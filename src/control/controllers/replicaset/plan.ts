/** What a ReplicaSet needs: pods to create or delete, and its status. Pure. */
import { isReady } from '../../../api/readiness.js';
import { rfc3339 } from '../../../base/clock.js';
import { sameJson } from '../../../base/same-json.js';
import type { DeepReadonly, Stored } from '../../../api/object.js';
import type { ReplicaSet, ReplicaSetCondition, ReplicaSetStatus } from '../../../api/types/apps-v1.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { availableInMs } from '../pod-state.js';
import type { PodMove } from './move.js';
import { podsToDelete } from './ranking.js';

export interface ReplicaSetPlan {
  readonly create: number;
  readonly remove: readonly Stored<Pod>[];
}

export interface ManageInput {
  readonly replicaSet: DeepReadonly<ReplicaSet>;
  /** The ReplicaSet's active pods. */
  readonly pods: readonly Stored<Pod>[];
  /** Active pods of all ReplicaSets with the same controlling owner. */
  readonly related: () => readonly Pod[];
  /** No more pods than this are created or deleted at once. */
  readonly burst: number;
  readonly nowMs: number;
  readonly move?: PodMove | undefined;
}

export function planPods({ replicaSet, pods, related, burst, nowMs, move }: ManageInput): ReplicaSetPlan {
  const missing = (replicaSet.spec?.replicas ?? 1) - pods.length;
  if (missing >= 0) return { create: Math.min(missing, burst), remove: [] };
  if (move && move.keptMs > 0) return { create: 0, remove: [] };
  const surplus = Math.min(-missing, burst);
  return { create: 0, remove: podsToDelete(pods, related(), surplus, nowMs, move?.spare) };
}

export interface ManageFailure {
  readonly reason: 'FailedCreate' | 'FailedDelete';
  readonly message: string;
}

/** Returns the status for these active pods, and when to requeue because a pod becomes available by time alone. */
export function planStatus(
  replicaSet: DeepReadonly<ReplicaSet>,
  pods: readonly Pod[],
  failure: ManageFailure | undefined,
  nowMs: number,
): { status: ReplicaSetStatus; requeueAfterMs: number | undefined } {
  const template = Object.entries(replicaSet.spec?.template?.metadata?.labels ?? {});
  const minReadySeconds = replicaSet.spec?.minReadySeconds ?? 0;
  const waits = pods.flatMap((pod) => availableInMs(pod, minReadySeconds, nowMs) ?? []);
  const coming = waits.filter((wait) => wait > 0);
  const conditions = conditionsOf(replicaSet, failure, nowMs);
  const labelled = pods.filter((pod) => template.every(([key, value]) => pod.metadata.labels?.[key] === value)).length;
  const ready = pods.filter(isReady).length;
  const available = waits.length - coming.length;
  const observedGeneration = replicaSet.metadata.generation;
  return {
    status: {
      replicas: pods.length,
      ...(labelled > 0 ? { fullyLabeledReplicas: labelled } : {}),
      ...(ready > 0 ? { readyReplicas: ready } : {}),
      ...(available > 0 ? { availableReplicas: available } : {}),
      ...(observedGeneration === undefined ? {} : { observedGeneration }),
      ...(conditions.length > 0 ? { conditions } : {}),
    },
    requeueAfterMs: coming.length > 0 ? Math.min(...coming) : undefined,
  };
}

/**
 * Whether a status reports only that more pods, but not yet all, are ready, available or done terminating than before.
 */
export function isMereProgress({ spec, status }: DeepReadonly<ReplicaSet>, next: ReplicaSetStatus): boolean {
  const { readyReplicas = 0, availableReplicas = 0, terminatingReplicas = 0, ...rest } = next;
  const {
    readyReplicas: readyBefore = 0,
    availableReplicas: availableBefore = 0,
    terminatingReplicas: terminatingBefore = 0,
    ...before
  } = status ?? { replicas: 0 };
  if (readyReplicas < readyBefore || availableReplicas < availableBefore) return false;
  if (readyReplicas === readyBefore && availableReplicas === availableBefore) {
    return terminatingReplicas > 0 && terminatingReplicas < terminatingBefore && sameJson(rest, before);
  }
  return availableReplicas < (spec?.replicas ?? 1) && sameJson(rest, before);
}

function conditionsOf(
  { status }: DeepReadonly<ReplicaSet>,
  failure: ManageFailure | undefined,
  nowMs: number,
): ReplicaSetCondition[] {
  const present = (status?.conditions ?? []) as readonly ReplicaSetCondition[];
  const others = present.filter(({ type }) => type !== 'ReplicaFailure');
  if (!failure) return others;
  const before = present.find(({ type }) => type === 'ReplicaFailure');
  if (before?.status === 'True' && before.reason === failure.reason) return [...present];
  return [...others, { type: 'ReplicaFailure', status: 'True', ...failure, lastTransitionTime: rfc3339(nowMs) }];
}
