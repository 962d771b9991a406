/** What a shutdown does with each pod, and how it divides its time. Pure. */
import { controllerOf, type Stored } from '../../api/object.js';
import { canMove } from '../../api/placement/move.js';
import type { Node, PersistentVolume, Pod } from '../../api/types/core-v1.js';
import { isTerminalPhase } from '../../node/kubelet/pod-model.js';

/** The priority of the class `system-cluster-critical`. */
const CRITICAL_PRIORITY = 2_000_000_000;

export const isCritical = ({ spec }: Pod): boolean => (spec?.priority ?? 0) >= CRITICAL_PRIORITY;

/** When each step must be over, in milliseconds from the beginning. Unused time goes to the next step. */
export interface Deadlines {
  readonly notice: number;
  readonly ordinaryPods: number;
  readonly criticalPods: number;
  readonly end: number;
}

const MAX_NOTICE_MS = 5_000;

export function deadlinesOf(budgetMs: number, hasCriticalPods: boolean): Deadlines {
  return {
    notice: Math.min(MAX_NOTICE_MS, budgetMs * 0.1),
    ordinaryPods: budgetMs * (hasCriticalPods ? 0.65 : 0.8),
    criticalPods: budgetMs * 0.8,
    end: budgetMs,
  };
}

/** What a container takes to exit after SIGKILL, and its pod to release its claims. */
const CLEANUP_SECONDS = 2;

/** The longest grace period that fits into the time left. It is never 0, which would skip `preStop` and SIGTERM. */
export const graceSecondsWithin = (leftMs: number): number => Math.max(1, Math.floor(leftMs / 1000) - CLEANUP_SECONDS);

/**
 * | fate | the pod |
 * |---|---|
 * | `move` | is deleted, and its controller replaces it on another node |
 * | `fail` | was interrupted in work that it does not resume, and must not pass for finished if it exits with 0 |
 * | `keep` | stays bound to this node, and starts again after the boot |
 */
export type Fate = 'move' | 'fail' | 'keep';

export interface Situation {
  readonly isRunning: boolean;
  /** The other nodes. */
  readonly others: readonly Node[];
  /** The volumes of the pod's claims; undefined if any of them is not known. */
  readonly volumes: readonly Stored<PersistentVolume>[] | undefined;
  /** Without a majority, no StatefulSet replaces a pod and no volume changes its node. */
  readonly hasMajority: boolean;
}

export function fateOf(pod: Pod, { isRunning, others, volumes, hasMajority }: Situation): Fate {
  if (isTerminalPhase(pod.status?.phase) || pod.metadata.deletionTimestamp !== undefined) return 'keep';
  const owner = controllerOf(pod);
  if (owner?.kind === 'Job' || pod.spec?.restartPolicy === 'Never') return isRunning ? 'fail' : 'keep';
  return hasMajority && volumes && canMove(pod, { nodes: others, volumes }).ok ? 'move' : 'keep';
}
