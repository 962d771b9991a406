/**
 * Decides which pods leave a node next. Pure.
 *
 * A pod stays if nothing would replace it on another node, unless the drain is forced. A workload loses one ready pod
 * at a time, also if it has no disruption budget.
 */
import { controllerOf, keyOf, splitKey, type Stored } from '../../api/object.js';
import { isReplaceable } from '../../api/placement/move.js';
import { isReady } from '../../api/readiness.js';
import { toleratesCordon } from '../../api/placement/taints.js';
import { belongsToNode, hasEnded, type DrainProgress, type NodeDrain } from '../../api/skein/drains.js';
import type { ReplicaSet } from '../../api/types/apps-v1.js';
import type { Pod } from '../../api/types/core-v1.js';
import { replicasOf, type ClusterState } from './cluster-state.js';
import type { ReadyPod } from './record.js';
import { isOfJob, isServing, ownerOf } from './recovery.js';
import { claimsOf } from './destinations.js';
import { checkDrain, type DrainCheck } from './drain-check.js';
import { surgingSetOf } from './surge-pods.js';

/** How long a drain waits for a workload to be complete before it makes do with one ready pod on another node. */
export const REPLICAS_PATIENCE_MS = 2 * 60_000;
/** How long the pods of Jobs get to finish. An eviction counts against a Job's `backoffLimit`. */
export const JOB_PATIENCE_MS = 5 * 60_000;

/** How long a drain waits for new pods to be ready. They may need the majority that the reboot takes away. */
export const ARRIVAL_PATIENCE_MS = 3 * 60_000;

/** A pod that appears on the node later than this in the drain has bypassed the cordon, and so would its successor. */
const CORDON_DELAY_MS = 10_000;

export interface Drain {
  readonly evict: readonly Stored<Pod>[];
  /** The only replicas that need a second pod before they can go. */
  readonly duplicate: readonly { readonly pod: Stored<Pod>; readonly replicaSet: Stored<ReplicaSet> }[];
  /** Empty when all pods have left that can. */
  readonly waitingFor: readonly string[];
  /** The pods that stay, apart from those that belong to the node. */
  readonly staying: readonly Stored<Pod>[];
  /** The namespaces whose pods could not be checked. */
  readonly skipped: readonly string[];
}

export interface DrainOptions {
  readonly node: string;
  readonly elapsedMs: number;
  readonly allowDowntime: boolean;
  /** The reason why the API last refused to evict or duplicate a pod, by the pod's uid. */
  readonly refusals: ReadonlyMap<string, string>;
  readonly readyBefore?: readonly ReadyPod[];
  /** Set for the drain that a Node asks for. It does not wait for the successors of pods that have gone. */
  readonly wish?: Pick<NodeDrain, 'isForced'>;
}

const createdMs = ({ metadata }: Pod) => Date.parse(metadata.creationTimestamp ?? '');
const isActive = (pod: Pod) => pod.metadata.deletionTimestamp === undefined;

/** Returns the replicas that were created during the drain, and can be expected to become ready. */
function arriving(pods: readonly Pod[], nowMs: number, elapsedMs: number): Pod[] {
  if (elapsedMs >= ARRIVAL_PATIENCE_MS) return [];
  // Creation times are whole seconds.
  const isNew = (pod: Pod) => createdMs(pod) > nowMs - elapsedMs - 1_000;
  // A pod with a claim is unschedulable until its volume has been released.
  const fitsNowhere = (pod: Pod) =>
    claimsOf(pod).length === 0 &&
    pod.status?.conditions?.some(({ type, status }) => type === 'PodScheduled' && status === 'False');
  const isStarting = (pod: Pod) => !isReady(pod) && isActive(pod) && !fitsNowhere(pod);
  return pods.filter((pod) => isStarting(pod) && isNew(pod) && isReplaceable(pod) && !isOfJob(pod));
}

export function planDrain(cluster: ClusterState, check: DrainCheck, options: DrainOptions): Drain {
  const { results, skipped } = cluster.scanPods((pods) => [drainOfNamespace(pods, cluster, check, options)]);
  const inUse = new Set(results.flatMap(({ claims }) => claims));
  const released = [...check.heldClaims].filter((key) => !inUse.has(key) && !skipped.includes(splitKey(key).namespace));
  const waitingFor = new Set([
    ...results.flatMap((one) => one.waitingFor),
    ...released.map((claim) => `the final copy of claim ${claim}`),
    ...results.flatMap(({ starting }) => starting).map((pod) => `pod ${keyOf(pod)} to be ready`),
  ]);
  return {
    evict: results.flatMap(({ evict }) => evict),
    duplicate: results.flatMap(({ duplicate }) => duplicate),
    waitingFor: [...waitingFor],
    staying: results.flatMap(({ staying }) => staying),
    skipped,
  };
}

/** Plans the drain that a Node asks for. Unlike a reboot's, it is done only when no pod is left. */
export function planNodeDrain(
  cluster: ClusterState,
  node: string,
  wish: Pick<NodeDrain, 'isForced' | 'sinceMs'>,
  memory: Pick<DrainOptions, 'refusals' | 'readyBefore'>,
): Drain & { readonly progress: DrainProgress } {
  const check = checkDrain(cluster, node);
  const elapsedMs = cluster.nowMs - wish.sinceMs;
  const drain = planDrain(cluster, check, { ...memory, node, elapsedMs, allowDowntime: wish.isForced, wish });
  // A deleted pod ends before its node has unmounted its volumes. After that, its grace period is 0.
  const isUnmounting = (pod: Pod) =>
    pod.spec?.nodeName === node && hasEnded(pod) && !belongsToNode(pod) && pod.metadata.deletionGracePeriodSeconds;
  const unmounting = cluster.scanPods((_, __, all) => all.filter(isUnmounting)).results;
  const waits = [
    ...drain.waitingFor,
    ...unmounting.map((pod) => `pod ${keyOf(pod)} to stop`),
    ...drain.skipped.map((name) => `the pods of namespace ${name} to be checked`),
  ];
  const stuck: string[] = [];
  for (const pod of drain.staying) {
    const bound = (why: string) => claimsOf(pod).find((claim) => check.boundClaims.get(claim) === why);
    const [local, uncopied] = [bound('NeverCopied'), bound('NoCopyYet')];
    const stays = (why: string) => stuck.push(`pod ${keyOf(pod)} ${why}`);
    if (createdMs(pod) > wish.sinceMs) stays('came after the drain began, in spite of the cordon');
    else if (!isReplaceable(pod)) stays('has no controller, so nothing would replace it');
    else if (local) stays(`uses claim ${local}, whose volume is only on ${node}`);
    else if (uncopied)
      waits.push(`a current copy of claim ${uncopied} of pod ${keyOf(pod)} on a node that is ready and not cordoned`);
    else if (toleratesCordon(pod.spec?.tolerations)) stays('tolerates the cordon, so its successor may come back');
    else stays('can run on no other node that is ready and not cordoned');
  }
  if (waits.length > 0) {
    const lines = [...waits, ...stuck.map((text) => `a forced drain or a deletion (${text})`)];
    return { ...drain, progress: { reason: 'Draining', lines } };
  }
  if (stuck.length > 0) return { ...drain, progress: { reason: 'PodsCannotMove', lines: stuck } };
  return { ...drain, progress: { reason: 'PodsGone', lines: check.indispensable } };
}

function drainOfNamespace(
  pods: readonly Stored<Pod>[],
  cluster: ClusterState,
  check: DrainCheck,
  options: DrainOptions,
) {
  const { node, elapsedMs, allowDowntime, refusals, readyBefore = [], wish } = options;
  const here = pods.filter(({ spec }) => spec?.nodeName === node);
  const hasReturned = (pod: Pod) => createdMs(pod) > cluster.nowMs - elapsedMs + CORDON_DELAY_MS;
  // A forced drain takes only the pods that its user could see.
  const isForced = (pod: Pod) => wish?.isForced === true && createdMs(pod) <= cluster.nowMs - elapsedMs;
  const leaves = (pod: Pod) =>
    (check.movable.has(pod) && !hasReturned(pod)) || (wish && !belongsToNode(pod) && (isForced(pod) || !isActive(pod)));
  const byOwner = Map.groupBy(pods, ownerOf);
  const own = readyBefore.filter(({ key }) => splitKey(key).namespace === here[0]?.metadata.namespace);
  const formerSizes = new Map(own.map(({ owner, readyOfOwner }) => [owner, readyOfOwner]));
  const drain = {
    evict: [] as Stored<Pod>[],
    duplicate: [] as Drain['duplicate'][number][],
    waitingFor: [] as string[],
    staying: [] as Stored<Pod>[],
  };
  const losing = new Set<string>();
  const refusalOf = ({ metadata }: Stored<Pod>) => {
    const refusal = refusals.get(metadata.uid);
    return refusal === undefined ? '' : ` (${refusal})`;
  };

  /** Returns what the eviction of a ready pod waits for. */
  const obstacleOf = (pod: Stored<Pod>): string | undefined => {
    const owner = controllerOf(pod);
    const siblings = (byOwner.get(ownerOf(pod)) ?? []).filter((one) => one !== pod);
    const ready = siblings.filter(isServing).length;
    const replicaSet = surgingSetOf(cluster, pod);
    const replicas = replicasOf(cluster, pod);
    // An operator's size is not known, and it may not yet have replaced a pod that is gone.
    const isComplete =
      replicas === undefined
        ? ready === siblings.length && ready >= (formerSizes.get(ownerOf(pod)) ?? 0) - 1
        : ready >= (replicaSet ? 1 : replicas - 1);
    const isTolerable = elapsedMs >= REPLICAS_PATIENCE_MS && (ready > 0 || allowDowntime);
    if (!losing.has(ownerOf(pod)) && (isComplete || isTolerable)) return undefined;
    const others = `the other pods of ${owner?.kind} ${pod.metadata.namespace}/${owner?.name} to be ready`;
    if (!replicaSet) return wish ? `${others}, before pod ${keyOf(pod)} goes` : others;
    if (!siblings.some(isActive)) drain.duplicate.push({ pod, replicaSet });
    return `a replacement of pod ${keyOf(pod)} to be ready on another node${refusalOf(pod)}`;
  };

  for (const pod of here) {
    if (isOfJob(pod) && isActive(pod) && elapsedMs < JOB_PATIENCE_MS) {
      drain.waitingFor.push(`pod ${keyOf(pod)} of a Job to finish`);
      continue;
    }
    if (!leaves(pod)) {
      if (!belongsToNode(pod)) drain.staying.push(pod);
      continue;
    }
    const obstacle = isServing(pod) && !isOfJob(pod) && check.movable.has(pod) ? obstacleOf(pod) : undefined;
    const isEvicted = isActive(pod) && obstacle === undefined;
    if (isEvicted) drain.evict.push(pod);
    if (isEvicted && isReady(pod)) losing.add(ownerOf(pod));
    const refusal = isEvicted ? refusalOf(pod) : '';
    drain.waitingFor.push(
      obstacle ?? (refusal ? `the eviction of pod ${keyOf(pod)}${refusal}` : `pod ${keyOf(pod)} to stop`),
    );
  }
  return { ...drain, claims: here.flatMap(claimsOf), starting: wish ? [] : arriving(pods, cluster.nowMs, elapsedMs) };
}
