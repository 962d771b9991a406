/** The order in which a ReplicaSet deletes its pods, as in upstream (`ActivePodsWithRanks`). Pure. */
import { isReady } from '../../../api/readiness.js';
import { compareText } from '../../../base/text-order.js';
import type { DeepReadonly } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { maxRestarts, readySinceMs } from '../pod-state.js';
import { isStandIn } from '../presumed-lost.js';
import { replacesOneOf } from './replacement.js';

export const POD_DELETION_COST = 'controller.kubernetes.io/pod-deletion-cost';

type ReadonlyPod = DeepReadonly<Pod>;

const PHASES: Readonly<Record<string, number>> = { Pending: 0, Unknown: 1, Running: 2 };

/**
 * The `count` pods to delete. `related` are the active pods of all ReplicaSets with the same controlling owner: nodes
 * on which many of them are lose theirs first. `spare` is the pod that a rebalancing move gives up.
 */
export function podsToDelete<T extends ReadonlyPod>(
  pods: readonly T[],
  related: readonly ReadonlyPod[],
  count: number,
  nowMs: number,
  spare?: ReadonlyPod,
): T[] {
  if (count >= pods.length) return [...pods];
  const perNode = new Map<string, number>();
  for (const pod of related) {
    const node = pod.spec?.nodeName;
    if (node) perNode.set(node, (perNode.get(node) ?? 0) + 1);
  }
  const rank = (pod: ReadonlyPod) => perNode.get(pod.spec?.nodeName ?? '') ?? 0;
  const isReplacement = replacesOneOf(related);
  return [...pods].sort((a, b) => compare(a, b, { rank, isReplacement, nowMs, spare })).slice(0, count);
}

interface Context {
  readonly rank: (pod: ReadonlyPod) => number;
  readonly isReplacement: (pod: ReadonlyPod) => boolean;
  readonly nowMs: number;
  readonly spare: ReadonlyPod | undefined;
}

/** Negative when `a` is to be deleted before `b`. */
function compare(a: ReadonlyPod, b: ReadonlyPod, { rank, isReplacement, nowMs, spare }: Context): number {
  const ready = isReady(a);
  return (
    // Unassigned before assigned, pending before running, not ready before ready, cheap before dear.
    Number(Boolean(a.spec?.nodeName)) - Number(Boolean(b.spec?.nodeName)) ||
    phaseOf(a) - phaseOf(b) ||
    Number(ready) - Number(isReady(b)) ||
    // This rule is not in upstream. It comes after readiness, so that a move never costs a ready pod.
    Number(b === spare) - Number(a === spare) ||
    deletionCost(a) - deletionCost(b) ||
    // These rules are not in upstream: when its node returns, the original keeps its work and its ephemeral volumes.
    Number(isReplacement(b)) - Number(isReplacement(a)) ||
    Number(isStandIn(b)) - Number(isStandIn(a)) ||
    rank(b) - rank(a) ||
    (ready ? ageBucket(readySinceMs(a), nowMs) - ageBucket(readySinceMs(b), nowMs) : 0) ||
    maxRestarts(b) - maxRestarts(a) ||
    ageBucket(createdMs(a), nowMs) - ageBucket(createdMs(b), nowMs) ||
    compareText(text(a.metadata.uid), text(b.metadata.uid))
  );
}

const text = (value: string | undefined) => value ?? '';
const phaseOf = ({ status }: ReadonlyPod) => PHASES[status?.phase ?? 'Pending'] ?? 1;
const createdMs = ({ metadata }: ReadonlyPod) =>
  metadata.creationTimestamp ? Date.parse(metadata.creationTimestamp) : undefined;

/** A cost that does not parse as a 32 bit integer counts as 0. */
function deletionCost({ metadata }: ReadonlyPod): number {
  const cost = metadata.annotations?.[POD_DELETION_COST] ?? '0';
  return /^(-?[1-9]\d{0,9}|0)$/.test(cost) && Math.abs(Number(cost)) < 2 ** 31 ? Number(cost) : 0;
}

/** Ages are compared by the power of two of their seconds, so that pods of a similar age fall at random (by uid). */
function ageBucket(sinceMs: number | undefined, nowMs: number): number {
  if (sinceMs === undefined) return -1;
  const seconds = Math.floor((nowMs - sinceMs) / 1000);
  return seconds <= 0 ? 0 : 1 + Math.floor(Math.log2(seconds));
}
