/**
 * Evicts pods from nodes with NoExecute taints they do not tolerate (any longer), and finishes the deletion of pods on
 * lost nodes.
 *
 * A lost node costs no pod that nothing would replace: one without a controller, or one that fits on no other node,
 * stays bound and runs on when the node returns. Upstream deletes them. What people taint themselves evicts all the
 * same.
 *
 * The deletion of pods on lost nodes upstream does not finish: a pod of a dead node stays Terminating until the node
 * returns. Here a pod whose grace period has passed on a node that is not alive is removed by force, so that its name,
 * its volumes and its place in a count are free. One whose volume only one machine may write to does not wait for its
 * grace period, which nobody can tell the node of: the volume's Lease sees to it that the old pod has stopped before
 * another one writes. Should the node have been alive behind a split and come back, its kubelet finds pods that the API
 * no longer has and kills them; until then both copies may run, which is what any system without fencing of the machine
 * itself has to accept.
 */
import { isTakenBack, remainingMs, rfc3339 } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { isConflict, isNotFound } from '../../../api/errors.js';
import { controllerOf, keyOf, splitKey } from '../../../api/object.js';
import { mayRunOn } from '../../../api/placement/node-rules.js';
import { JOBS, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../../api/resource.js';
import { hasWriteLease } from '../../../api/storage/attachments.js';
import { claimNamesOf } from '../../../api/storage/claims.js';
import type { Job } from '../../../api/types/batch-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { BY_NODE } from '../informer-set.js';
import { listening } from '../listening.js';
import { isPodTerminated } from '../pod-state.js';
import { isOutOfReach, PRESUMED_LOST, presumedLostCondition, wouldBeReplaced } from '../presumed-lost.js';
import { LivenessJudge, type NodeLiveness } from './liveness.js';
import { patienceLeftMs, type Patience } from './eviction-limits.js';
import { KEPT, NOT_READY, readyOf, UNREACHABLE } from './plan.js';
import { evictionMs } from './tolerations.js';

export interface TaintEvictionOptions extends Patience {
  /** Pods evicted in a second at most; 50 by default. */
  readonly evictionsPerSecond?: number;
  /** As in `NodeLifecycleOptions`; 40,000 by default. */
  readonly unknownGraceMs?: number;
}

/** The interval for checking whether a pod of a lost node can now run elsewhere, in milliseconds. */
const REFUGE_CHECK_MS = 5_000;
/** The node lifecycle controller removes the taint of a node that is back within this time. */
const STALE_TAINT_MS = 5_000;

export function taintEvictionController(
  deps: SharedDeps,
  liveness: NodeLiveness,
  options: TaintEvictionOptions = {},
): Service {
  const { clock } = deps;
  const nodes = deps.informers.of<Node>(NODES);
  const pods = deps.informers.of<Pod>(PODS);
  const claims = deps.informers.of<PersistentVolumeClaim>(PERSISTENTVOLUMECLAIMS);
  const volumes = deps.informers.of<PersistentVolume>(PERSISTENTVOLUMES);
  const jobs = deps.informers.of<Job>(JOBS);
  const judge = new LivenessJudge(liveness, clock, options.unknownGraceMs ?? 40_000);
  const intervalMs = 1000 / (options.evictionsPerSecond ?? 50);
  /** Pods to be evicted sometime, with when that was first seen, in milliseconds since the epoch. */
  const scheduled = new Map<string, number>();
  /** Pods that turned up on a node that was given up already, as a merge restores them; monotonic milliseconds. */
  const reappeared = new Map<string, number>();
  let nextEvictionMs = 0;
  let livenessChangedMs = clock.monotonicMs();
  const waitFor = [pods, nodes, claims, volumes, jobs];
  const controller = new Controller(deps, { name: 'taint-eviction', workers: 4, waitFor, reconcile });
  const wakeNode = (name: string) => {
    for (const pod of pods.byIndex(BY_NODE, name)) controller.queue.add(keyOf(pod));
  };
  pods.addHandler({
    onUpsert: (pod, previous) => {
      if (!previous || previous.metadata.deletionTimestamp) noteReappearance(pod);
      if (pod.spec?.nodeName && concerns(pod, pod.spec.nodeName)) controller.queue.add(keyOf(pod));
    },
    onDelete: (pod) => {
      scheduled.delete(keyOf(pod));
      reappeared.delete(keyOf(pod));
    },
  });
  nodes.addHandler({
    onUpsert: ({ metadata, spec }, previous) => {
      if (!previous) for (const pod of pods.byIndex(BY_NODE, metadata.name ?? '')) noteReappearance(pod);
      if (spec?.taints !== previous?.spec?.taints) wakeNode(metadata.name ?? '');
    },
    onDelete: ({ metadata }) => judge.forget(metadata.name ?? ''),
  });

  function noteReappearance(pod: Pod): void {
    if (isGivenUp(nodes.get('', pod.spec?.nodeName ?? ''))) reappeared.set(keyOf(pod), clock.monotonicMs());
  }

  /** Most changes are of pods that stay on a node without taints: there is nothing to do, and nothing to take back. */
  function concerns(pod: Pod, nodeName: string): boolean {
    const isTainted = (nodes.get('', nodeName)?.spec?.taints ?? []).length > 0;
    return isTainted || pod.metadata.deletionTimestamp !== undefined || scheduled.has(keyOf(pod)) || isKept(pod);
  }

  async function reconcile(key: string): Promise<ReconcileResult | void> {
    const { namespace, name } = splitKey(key);
    const pod = pods.get(namespace, name);
    const node = nodes.get('', pod?.spec?.nodeName ?? '');
    if (!pod || !node) {
      scheduled.delete(key);
      return;
    }
    if (pod.metadata.deletionTimestamp)
      return finishOnLostNode(deps, pod, judge.judge(node.metadata.name ?? ''), options);
    const nowMs = clock.nowMs();
    const noted = scheduled.get(key);
    const seenMs = noted === undefined || isTakenBack(noted, nowMs) ? nowMs : noted;
    const due = isPodTerminated(pod) ? undefined : evictionMs(pod, node.spec?.taints ?? [], seenMs, nowMs);
    if (due === undefined) {
      if (scheduled.delete(key)) event(deps, pod, `Cancelling deletion of Pod ${key}`);
      return keep(deps, pod, undefined);
    }
    scheduled.set(key, seenMs);
    const waitMs = Math.max(due - clock.nowMs(), nextEvictionMs - clock.monotonicMs());
    if (waitMs > 0) return { requeueAfterMs: waitMs };
    if (hasStaleTaint(deps, liveness, livenessChangedMs, node)) return { requeueAfterMs: STALE_TAINT_MS };
    // The peers of a healed partition return one by one, and this pod's node may be the next.
    const graceMs = (reappeared.get(key) ?? -Infinity) + STALE_TAINT_MS - clock.monotonicMs();
    if (graceMs > 0 && !deps.majority.held()) return { requeueAfterMs: graceMs };
    const isGuess = await isGuessAbout(deps, pod);
    const reason = reasonToStay(deps, pod, node, seenMs, isGuess);
    if (reason !== undefined) {
      await keep(deps, pod, reason);
      return { requeueAfterMs: REFUGE_CHECK_MS };
    }
    // Another worker may have taken the eviction slot while the majority was being confirmed.
    if (nextEvictionMs > clock.monotonicMs()) return { requeueAfterMs: nextEvictionMs - clock.monotonicMs() };
    nextEvictionMs = clock.monotonicMs() + intervalMs;
    await evict(deps, pod, isGuess);
  }

  return listening(controller, () =>
    liveness.onChange((name) => {
      livenessChangedMs = clock.monotonicMs();
      wakeNode(name);
    }),
  );
}

const isGivenUp = (node: Node | undefined): boolean =>
  node?.spec?.taints?.some(({ key, effect }) => key === UNREACHABLE && effect === 'NoExecute') === true;

/** Whether it was marked as one that stays with its lost node. */
const isKept = ({ status }: Pod): boolean =>
  status?.conditions?.some(({ type, reason }) => type === 'DisruptionTarget' && reason === KEPT) === true;

/** Only a Job treats a minority's eviction differently, so other pods do not wait for the round trip. */
async function isGuessAbout(deps: SharedDeps, pod: Pod): Promise<boolean> {
  const nodes = deps.informers.of<Node>(NODES);
  const { majority } = deps;
  return controllerOf(pod)?.kind === JOBS.kind && isOutOfReach(pod, nodes, majority) && !(await majority.confirm());
}

/** Why the loss of its node does not cost this pod its life; undefined when it does, or something else does. */
function reasonToStay(
  { clock, informers }: SharedDeps,
  pod: Pod,
  node: Node,
  seenMs: number,
  isGuess: boolean,
): string | undefined {
  const nodes = informers.of<Node>(NODES);
  const jobs = informers.of<Job>(JOBS);
  const others = (node.spec?.taints ?? []).filter(({ key }) => key !== NOT_READY && key !== UNREACHABLE);
  const otherDue = evictionMs(pod, others, seenMs, clock.nowMs());
  if (otherDue !== undefined && otherDue <= clock.nowMs()) return undefined;
  if (!controllerOf(pod)) return 'no controller would replace this pod';
  if (isGuess && !wouldBeReplaced(pod, jobs)) return 'its Job would not retry it, and there is no majority';
  const fits = mayRunOn(pod);
  const refuge = nodes.list().some((other) => other !== node && readyOf(other) === 'True' && fits(other));
  return refuge ? undefined : 'no other node may run this pod';
}

function isFenced({ informers }: SharedDeps, pod: Pod): boolean {
  const claims = informers.of<PersistentVolumeClaim>(PERSISTENTVOLUMECLAIMS);
  const volumes = informers.of<PersistentVolume>(PERSISTENTVOLUMES);
  return claimNamesOf(pod).some((name) => {
    const claim = claims.get(pod.metadata.namespace ?? '', name);
    const volume = volumes.get('', claim?.spec?.volumeName ?? '');
    return volume !== undefined && hasWriteLease(volume);
  });
}

async function finishOnLostNode(
  deps: SharedDeps,
  pod: Pod,
  life: ReturnType<LivenessJudge['judge']>,
  options: Patience,
): Promise<ReconcileResult | void> {
  const { client, clock } = deps;
  // The pod's own kubelet terminates it. It is checked again when the liveness changes, or the time to decide is over.
  if (life.state === 'alive') return life.waitMs === undefined ? undefined : { requeueAfterMs: life.waitMs };
  const leftMs = patienceLeftMs(life.state, life.forMs, options);
  if (leftMs > 0) return { requeueAfterMs: leftMs };
  const {
    namespace = '',
    name = '',
    uid = '',
    resourceVersion = '',
    deletionTimestamp = '',
    deletionGracePeriodSeconds = 0,
  } = pod.metadata;
  const givenMs = deletionGracePeriodSeconds * 1000;
  const graceMs = remainingMs(Date.parse(deletionTimestamp) - givenMs, givenMs, clock.nowMs());
  if (graceMs > 0 && !isFenced(deps, pod)) return { requeueAfterMs: graceMs };
  try {
    await client.delete(PODS, namespace, name, { gracePeriodSeconds: 0, preconditions: { uid, resourceVersion } });
  } catch (error) {
    // A pod that has changed is checked again: a merge may have undone its deletion.
    if (!isNotFound(error) && !isConflict(error)) throw error;
  }
}

/** Marks a pod that stays with its lost node, once; without a reason, it no longer does. */
async function keep({ client, clock }: SharedDeps, pod: Pod, reason: string | undefined): Promise<void> {
  if (isKept(pod) === (reason !== undefined)) return;
  const others = (pod.status?.conditions ?? []).filter(({ type }) => type !== 'DisruptionTarget');
  const kept = {
    type: 'DisruptionTarget',
    status: 'True',
    reason: KEPT,
    message: `The node is lost; ${reason}: it is kept, and runs on when the node returns`,
    lastTransitionTime: rfc3339(clock.nowMs()),
  };
  const status = { ...pod.status, conditions: reason === undefined ? others : [...others, kept] };
  try {
    await client.updateStatus<Pod>(PODS, { ...pod, status });
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

async function evict(deps: SharedDeps, pod: Pod, isGuess: boolean): Promise<void> {
  const { client, clock } = deps;
  const { namespace = '', name = '', uid = '' } = pod.metadata;
  const conditions = pod.status?.conditions ?? [];
  const others = conditions.filter(({ type }) => type !== 'DisruptionTarget' && type !== PRESUMED_LOST);
  if (isGuess) others.push(presumedLostCondition(clock.nowMs()));
  const disrupted = {
    type: 'DisruptionTarget',
    status: 'True',
    reason: 'DeletionByTaintManager',
    message: 'Taint manager: deleting due to NoExecute taint',
    lastTransitionTime: rfc3339(clock.nowMs()),
  };
  // The pod is marked only once: a deletion may be refused for a long time, and a write on each attempt would trigger a
  // reconcile at once.
  const isMarked =
    conditions.some(({ type, reason }) => type === disrupted.type && reason === disrupted.reason) &&
    conditions.some(({ type }) => type === PRESUMED_LOST) === isGuess;
  try {
    if (!isMarked) {
      await client.updateStatus<Pod>(PODS, { ...pod, status: { ...pod.status, conditions: [...others, disrupted] } });
      event(deps, pod, `Marking for deletion Pod ${keyOf(pod)}`);
    }
    await client.delete(PODS, namespace, name, { preconditions: { uid } });
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

function event(deps: SharedDeps, pod: Pod, message: string): void {
  deps.events('taint-eviction-controller').event(pod, 'Normal', 'TaintManagerEviction', message);
}

/** Right after a merge, the nodes of the other side still have the taint that this side gave them. */
function hasStaleTaint(deps: SharedDeps, liveness: NodeLiveness, livenessChangedMs: number, node: Node): boolean {
  if (!isGivenUp(node)) return false;
  const { name = '' } = node.metadata;
  if (liveness.isAlive(name) !== true) return deps.majority.includes(name);
  return deps.clock.monotonicMs() - livenessChangedMs < STALE_TAINT_MS;
}
