/**
 * Decides which pods leave a node next. Pure.
 *
 * A pod stays, and restarts after the boot, if nothing would replace it on another node: a pod without a controller,
 * that of a DaemonSet, and one that its volume binds to the node. A workload loses one ready pod at a time, also if it
 * has no disruption budget.
 */
import { controllerOf, keyOf } from '../api/object.js';
import { isReady } from '../api/readiness.js';
import type { Pod } from '../api/types/core-v1.js';
import { groupBy } from '../base/group-by.js';
import type { ClusterState } from './cluster-state.js';
import { claimsOf, isReplaceable, type Sparing } from './sparing.js';

/** How long a drain waits for a workload to be complete before it makes do with one ready pod on another node. */
export const REPLICAS_PATIENCE_MS = 2 * 60_000;
/** How long the pods of Jobs get to finish. An eviction counts against a Job's `backoffLimit`. */
export const JOB_PATIENCE_MS = 5 * 60_000;

/** How long a drain waits for new pods to be ready. They may need the majority that the reboot takes away. */
export const ARRIVAL_PATIENCE_MS = 3 * 60_000;

export interface Drain {
  readonly evict: readonly Pod[];
  /** Empty when the node is drained. */
  readonly waitingFor: readonly string[];
}

export interface DrainOptions {
  readonly node: string;
  readonly elapsedMs: number;
  readonly allowDowntime: boolean;
  /** The reason why the last eviction of a pod was refused, by the pod's uid. */
  readonly refusals: ReadonlyMap<string, string>;
}

const ownerOf = (pod: Pod) => controllerOf(pod)?.uid ?? '';
const serves = (pod: Pod) => isReady(pod) && pod.metadata.deletionTimestamp === undefined;

/** Returns the replicas that were created during the drain, and can be expected to become ready. */
function arriving({ pods, nowMs, replicasOf }: ClusterState, elapsedMs: number): Pod[] {
  if (elapsedMs >= ARRIVAL_PATIENCE_MS) return [];
  // Creation times are whole seconds.
  const isNew = ({ metadata }: Pod) => Date.parse(metadata.creationTimestamp ?? '') > nowMs - elapsedMs - 1_000;
  // A pod with a claim is unschedulable until its volume has been released.
  const fitsNowhere = (pod: Pod) =>
    claimsOf(pod).length === 0 &&
    pod.status?.conditions?.some(({ type, status }) => type === 'PodScheduled' && status === 'False');
  const isStarting = (pod: Pod) => !isReady(pod) && pod.metadata.deletionTimestamp === undefined && !fitsNowhere(pod);
  return pods.filter((pod) => isStarting(pod) && isNew(pod) && replicasOf(pod) !== undefined);
}

export function planDrain(cluster: ClusterState, spare: Sparing, options: DrainOptions): Drain {
  const { node, elapsedMs, allowDowntime, refusals } = options;
  const here = cluster.pods.filter(({ spec }) => spec?.nodeName === node);
  const leaves = (pod: Pod) =>
    spare.hasRefuge && isReplaceable(pod) && !claimsOf(pod).some((claim) => spare.boundClaims.has(claim));
  const serving = groupBy(cluster.pods.filter(serves), ownerOf);
  const evict: Pod[] = [];
  const waitingFor: string[] = [];
  const losing = new Set<string>();

  /** Returns what the eviction of a ready pod waits for. */
  const obstacleOf = (pod: Pod): string | undefined => {
    const owner = controllerOf(pod);
    if (owner?.kind === 'Job') return elapsedMs < JOB_PATIENCE_MS ? `pod ${keyOf(pod)} of a Job to finish` : undefined;
    const others = (serving.get(ownerOf(pod))?.length ?? 1) - 1;
    const isComplete = others >= (cluster.replicasOf(pod) ?? 0) - 1;
    const isTolerable = elapsedMs >= REPLICAS_PATIENCE_MS && (others > 0 || allowDowntime);
    if (!losing.has(ownerOf(pod)) && (isComplete || isTolerable)) return undefined;
    return `the other pods of ${owner?.kind} ${pod.metadata.namespace}/${owner?.name} to be ready`;
  };

  for (const pod of here.filter(leaves)) {
    if (pod.metadata.deletionTimestamp !== undefined) {
      waitingFor.push(`pod ${keyOf(pod)} to stop`);
      continue;
    }
    const obstacle = isReady(pod) ? obstacleOf(pod) : undefined;
    if (obstacle !== undefined) {
      waitingFor.push(obstacle);
      continue;
    }
    if (isReady(pod)) losing.add(ownerOf(pod));
    evict.push(pod);
    const refusal = refusals.get(pod.metadata.uid ?? '');
    waitingFor.push(
      refusal === undefined ? `pod ${keyOf(pod)} to stop` : `the eviction of pod ${keyOf(pod)} (${refusal})`,
    );
  }
  const inUse = new Set(here.flatMap(claimsOf));
  for (const claim of spare.heldClaims) if (!inUse.has(claim)) waitingFor.push(`the final copy of claim ${claim}`);
  for (const pod of arriving(cluster, elapsedMs)) waitingFor.push(`pod ${keyOf(pod)} to be ready`);
  return { evict, waitingFor: [...new Set(waitingFor)] };
}
