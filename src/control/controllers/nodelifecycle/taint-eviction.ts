/**
 * Evicts pods from nodes with NoExecute taints they do not tolerate (any longer), and finishes the deletion of pods on
 * lost nodes.
 *
 * A lost node may only be cut off, so its pods are not simply deleted as upstream's are (`lost-pods.ts`). One that
 * nothing would replace, or that must not run twice, stays bound and runs on when the node returns. A ReplicaSet's pod
 * is replaced first, and stays if the node returns meanwhile. What people taint themselves evicts all the same.
 *
 * Upstream leaves a pod of a dead node Terminating until the node returns. Here it is removed by force after its grace
 * period, so that its name, its volumes and its place in a count are free, unless it must not run twice. A fenced pod
 * does not wait for its grace period, which nobody can tell the node of.
 */
import { isTakenBack, remainingMs, rfc3339 } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { isConflict, isNotFound } from '../../../api/errors.js';
import { controllerOf, keyOf, splitKey, type KubeObject, type Stored } from '../../../api/object.js';
import { isPoweredOff } from '../../../api/cloud-nodes.js';
import { NOT_ANSWERING, readyCondition } from '../../../api/readiness.js';
import { JOBS, NODES, PODS } from '../../../api/resource.js';
import type { Node, Pod } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { Informer } from '../../../client/informer.js';
import type { SharedDeps } from '../deps.js';
import { BY_NODE } from '../informer-set.js';
import { listening } from '../listening.js';
import { isPodTerminated } from '../pod-state.js';
import { isOutOfReach, PRESUMED_LOST, presumedLostCondition } from '../presumed-lost.js';
import { isBeingReplaced, REPLACING } from '../replicaset/replacement.js';
import { LivenessJudge, type NodeLife, type NodeLiveness } from './liveness.js';
import { NO_DELAYS, patienceLeftMs, type Delays, type Patience } from './eviction-limits.js';
import { LOST_POD_INPUTS, LostPods } from './lost-pods.js';
import { KEPT, NOT_READY, UNREACHABLE } from './plan.js';
import { evictionMs, hasDefaultToleration } from './tolerations.js';

export interface TaintEvictionOptions extends Patience {
  /** Pods evicted in a second at most; 50 by default. */
  readonly evictionsPerSecond?: number;
  /** As in `NodeLifecycleOptions`; 40,000 by default. */
  readonly unknownGraceMs?: number;
  /** The toleration that admission gives a pod without one of its own; 5 by default. */
  readonly defaultTolerationSeconds?: number;
  /** None by default. */
  readonly delaysOf?: (node: string) => Delays;
  /** Limits how long a pod is kept that is fenced or has a ready replacement, in milliseconds. */
  readonly maxDelayMs?: number;
}

/** The interval for checking whether a pod of a lost node still has a reason to stay, in milliseconds. */
const RECHECK_MS = 5_000;
const REPLACEMENT_CHECK_MS = 1_000;
/**
 * No other node may take a fenced volume until its machine has been down for a little longer than this. An earlier
 * eviction would gain nothing, and would end a writer that continues if its machine returns.
 */
const FENCED_MS = 8_000;
/** The node lifecycle controller removes the taint of a node that is back within this time. */
const STALE_TAINT_MS = 5_000;

export function taintEvictionController(
  deps: SharedDeps,
  liveness: NodeLiveness,
  options: TaintEvictionOptions = {},
): Service {
  const evictor = new TaintEvictor(deps, liveness, options);
  return listening(evictor.controller, () => liveness.onChange((name) => evictor.onLiveness(name)));
}

class TaintEvictor {
  readonly controller: Controller;
  private readonly nodes: Informer<Node>;
  private readonly pods: Informer<Pod>;
  private readonly judge: LivenessJudge;
  private readonly lost: LostPods;
  /** Pods to be evicted sometime, with when that was first seen, in milliseconds since the epoch. */
  private readonly scheduled = new Map<string, number>();
  /** Pods that turned up on a node that was given up already, as a merge restores them; monotonic milliseconds. */
  private readonly reappeared = new Map<string, number>();
  private nextEvictionMs = 0;
  private livenessChangedMs: number;

  constructor(
    private readonly deps: SharedDeps,
    private readonly liveness: NodeLiveness,
    private readonly options: TaintEvictionOptions,
  ) {
    this.nodes = deps.informers.of(NODES);
    this.pods = deps.informers.of(PODS);
    this.judge = new LivenessJudge(liveness, deps.clock, options.unknownGraceMs ?? 40_000);
    this.lost = new LostPods(deps, options.maxDelayMs);
    this.livenessChangedMs = deps.clock.monotonicMs();
    this.controller = new Controller(deps, {
      name: 'taint-eviction',
      workers: 4,
      waitFor: LOST_POD_INPUTS.map((resource) => deps.informers.of<KubeObject>(resource)),
      reconcile: (key) => this.reconcile(key),
    });
    this.pods.addHandler({
      onUpsert: (pod, previous) => {
        if (!previous || previous.metadata.deletionTimestamp) this.noteReappearance(pod);
        if (pod.spec?.nodeName && this.concerns(pod, pod.spec.nodeName)) this.controller.queue.add(keyOf(pod));
      },
      onDelete: (pod) => {
        this.scheduled.delete(keyOf(pod));
        this.reappeared.delete(keyOf(pod));
      },
    });
    this.nodes.addHandler({
      onUpsert: ({ metadata: { name }, spec }, previous) => {
        if (!previous) for (const pod of this.pods.byIndex(BY_NODE, name)) this.noteReappearance(pod);
        if (spec?.taints !== previous?.spec?.taints) this.wakeNode(name);
      },
      onDelete: ({ metadata }) => this.judge.forget(metadata.name),
    });
  }

  onLiveness(node: string): void {
    this.livenessChangedMs = this.deps.clock.monotonicMs();
    this.wakeNode(node);
  }

  private wakeNode(name: string): void {
    for (const pod of this.pods.byIndex(BY_NODE, name)) this.controller.queue.add(keyOf(pod));
  }

  private noteReappearance(pod: Pod): void {
    if (!isGivenUp(this.nodes.get('', pod.spec?.nodeName ?? ''))) return;
    this.reappeared.set(keyOf(pod), this.deps.clock.monotonicMs());
  }

  /** Most changes are of pods that stay on a node without taints: there is nothing to do, and nothing to take back. */
  private concerns(pod: Pod, nodeName: string): boolean {
    const isTainted = (this.nodes.get('', nodeName)?.spec?.taints ?? []).length > 0;
    const isDeleted = pod.metadata.deletionTimestamp !== undefined;
    return isTainted || isDeleted || this.scheduled.has(keyOf(pod)) || markOf(pod) !== undefined;
  }

  private async reconcile(key: string): Promise<ReconcileResult | void> {
    const { deps, scheduled } = this;
    const { namespace, name } = splitKey(key);
    const pod = this.pods.get(namespace, name);
    const node = this.nodes.get('', pod?.spec?.nodeName ?? '');
    if (!pod || !node) {
      scheduled.delete(key);
      return;
    }
    if (pod.metadata.deletionTimestamp) return this.finishDeletion(pod, node);
    const nowMs = deps.clock.nowMs();
    const noted = scheduled.get(key);
    const seenMs = noted === undefined || isTakenBack(noted, nowMs) ? nowMs : noted;
    const taints = node.spec?.taints ?? [];
    const due = isPodTerminated(pod) ? undefined : evictionMs(pod, taints, seenMs, nowMs);
    if (due !== undefined) scheduled.set(key, seenMs);
    else if (scheduled.delete(key)) event(deps, pod, `Cancelling deletion of Pod ${key}`);
    if (due === undefined || due > nowMs) {
      // Until the pod's readiness is known again, its ReplicaSet would take it for the worse of the two.
      if (!isBeingReplaced(pod) || readyCondition(pod)?.reason !== NOT_ANSWERING) await mark(deps, pod, undefined);
      return due === undefined ? undefined : { requeueAfterMs: due - nowMs };
    }
    const others = taints.filter((taint) => taint.key !== NOT_READY && taint.key !== UNREACHABLE);
    const isOrdered = (evictionMs(pod, others, seenMs, nowMs) ?? Infinity) <= nowMs;
    const waitMs = Math.max(this.paceMs(), this.mergeMs(key, node), isOrdered ? 0 : this.doubtMs(pod, node));
    if (waitMs > 0) return { requeueAfterMs: Math.min(waitMs, RECHECK_MS) };
    return this.giveUp(pod, node, isOrdered);
  }

  /** `isOrdered`: a taint that somebody set evicts the pod, whatever has become of its node. */
  private async giveUp(pod: Stored<Pod>, node: Stored<Node>, isOrdered: boolean): Promise<ReconcileResult | void> {
    const { deps, lost } = this;
    const isGuess = await isGuessAbout(deps, pod);
    const reason = isOrdered ? undefined : lost.reasonToStay(pod, node, isGuess);
    if (reason !== undefined) {
      // A pod that has a replacement already would be one too many if it counted again.
      if (!isBeingReplaced(pod)) await mark(deps, pod, keptMark(reason));
      return { requeueAfterMs: RECHECK_MS };
    }
    const awaitsReplacement = !isOrdered && lost.awaitsReplacement(pod);
    if (awaitsReplacement && isBeingReplaced(pod)) return { requeueAfterMs: REPLACEMENT_CHECK_MS };
    // While the majority was being confirmed, another worker may have taken the slot, or the node may have returned.
    const waitMs = Math.max(this.paceMs(), this.mergeMs(keyOf(pod), node));
    if (waitMs > 0) return { requeueAfterMs: waitMs };
    this.nextEvictionMs = deps.clock.monotonicMs() + 1000 / (this.options.evictionsPerSecond ?? 50);
    await (awaitsReplacement ? mark(deps, pod, REPLACING_MARK) : evict(deps, pod, isGuess));
  }

  private paceMs(): number {
    return this.nextEvictionMs - this.deps.clock.monotonicMs();
  }

  /** How long to wait because the node's taint may be left over from a partition that has just healed. */
  private mergeMs(key: string, node: Stored<Node>): number {
    const { deps } = this;
    if (hasStaleTaint(deps, this.liveness, this.livenessChangedMs, node)) return STALE_TAINT_MS;
    if (deps.majority.held()) return 0;
    // The peers of a healed partition return one by one, and this pod's node may be the next.
    return (this.reappeared.get(key) ?? -Infinity) + STALE_TAINT_MS - deps.clock.monotonicMs();
  }

  /** How long to wait for more evidence that the node is lost. */
  private doubtMs(pod: Stored<Pod>, node: Stored<Node>): number {
    const life = this.lifeOf(node);
    if (life.state === 'alive' || isPoweredOff(node)) return 0;
    const { defaultTolerationSeconds: seconds = 5, delaysOf, maxDelayMs = Infinity } = this.options;
    const { ownFaultMs, minorityMs, flappingMs } = delaysOf?.(node.metadata.name) ?? NO_DELAYS;
    // A machine that answers again still has its taint for a moment.
    const waits = [patienceLeftMs(life.state, life.forMs, this.options), ownFaultMs];
    if (!hasDefaultToleration(pod, seconds)) return Math.max(...waits);
    const fencedMs = Math.min(FENCED_MS, maxDelayMs) - life.forMs;
    waits.push(minorityMs, this.lost.isFenced(pod, node) ? fencedMs : flappingMs);
    // A taint's time is rounded down to a second. That is good enough to start a pod, but not to stop one.
    const earlyMs = seconds * 1000 - life.forMs;
    if (earlyMs > 0 && earlyMs <= 1000 && !this.lost.awaitsReplacement(pod)) waits.push(earlyMs);
    return Math.max(...waits);
  }

  private lifeOf({ metadata }: Stored<Node>): NodeLife {
    return this.judge.judge(metadata.name);
  }

  private async finishDeletion(pod: Stored<Pod>, node: Stored<Node>): Promise<ReconcileResult | void> {
    const { client, clock } = this.deps;
    const life = this.lifeOf(node);
    // The pod's own kubelet terminates it. It is checked again when the liveness changes or the time to decide is over.
    if (life.state === 'alive') return life.waitMs === undefined ? undefined : { requeueAfterMs: life.waitMs };
    const leftMs = patienceLeftMs(life.state, life.forMs, this.options);
    if (leftMs > 0) return { requeueAfterMs: leftMs };
    if (this.lost.couldRunTwice(pod, node)) return { requeueAfterMs: RECHECK_MS };
    const { namespace, name, uid, resourceVersion, deletionTimestamp = '' } = pod.metadata;
    const givenMs = (pod.metadata.deletionGracePeriodSeconds ?? 0) * 1000;
    const graceMs = remainingMs(Date.parse(deletionTimestamp) - givenMs, givenMs, clock.nowMs());
    if (graceMs > 0 && !this.lost.isFenced(pod, node)) return { requeueAfterMs: graceMs };
    try {
      await client.delete(PODS, namespace, name, { gracePeriodSeconds: 0, preconditions: { uid, resourceVersion } });
    } catch (error) {
      // A pod that has changed is checked again: a merge may have undone its deletion.
      if (!isNotFound(error) && !isConflict(error)) throw error;
    }
  }
}

const isGivenUp = (node: Node | undefined): boolean =>
  node?.spec?.taints?.some(({ key, effect }) => key === UNREACHABLE && effect === 'NoExecute') === true;

/** Only a Job treats a minority's eviction differently, so other pods do not wait for the round trip. */
async function isGuessAbout(deps: SharedDeps, pod: Pod): Promise<boolean> {
  const nodes = deps.informers.of(NODES);
  const { majority } = deps;
  return controllerOf(pod)?.kind === JOBS.kind && isOutOfReach(pod, nodes, majority) && !(await majority.confirm());
}

/** The `DisruptionTarget` condition of a pod that is still bound to its lost node. */
interface Mark {
  readonly reason: typeof KEPT | typeof REPLACING;
  readonly message: string;
}

const keptMark = (why: string): Mark => ({
  reason: KEPT,
  message: `The node is lost; ${why}: it is kept, and runs on when the node returns`,
});

const REPLACING_MARK: Mark = {
  reason: REPLACING,
  message: 'The node is lost: this pod is evicted when its replacement is ready, unless the node returns first',
};

const markOf = ({ status }: Pod) =>
  status?.conditions?.find(
    (one) =>
      one.type === 'DisruptionTarget' && one.status === 'True' && (one.reason === KEPT || one.reason === REPLACING),
  );

/** Sets or removes the pod's mark, unless it is as wanted. */
async function mark({ client, clock }: SharedDeps, pod: Pod, wanted: Mark | undefined): Promise<void> {
  if (markOf(pod)?.reason === wanted?.reason) return;
  const conditions = (pod.status?.conditions ?? []).filter(({ type }) => type !== 'DisruptionTarget');
  const lastTransitionTime = rfc3339(clock.nowMs());
  if (wanted) conditions.push({ type: 'DisruptionTarget', status: 'True', ...wanted, lastTransitionTime });
  const status = { ...pod.status, conditions };
  try {
    await client.updateStatus(PODS, { ...pod, status });
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

async function evict(deps: SharedDeps, pod: Stored<Pod>, isGuess: boolean): Promise<void> {
  const { client, clock } = deps;
  const { namespace, name, uid } = pod.metadata;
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
    // Another reason would make the ReplicaSet count the pod again, and delete a second one as surplus.
    if (!isMarked && !isBeingReplaced(pod)) {
      await client.updateStatus(PODS, { ...pod, status: { ...pod.status, conditions: [...others, disrupted] } });
      event(deps, pod, `Marking for deletion Pod ${keyOf(pod)}`);
    }
    await client.delete(PODS, namespace, name, { preconditions: { uid } });
    if (isBeingReplaced(pod)) event(deps, pod, `Marking for deletion Pod ${keyOf(pod)}`);
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

function event(deps: SharedDeps, pod: Pod, message: string): void {
  deps.events('taint-eviction-controller').event(pod, 'Normal', 'TaintManagerEviction', message);
}

/** Right after a merge, the nodes of the other side still have the taint that this side gave them. */
function hasStaleTaint(
  deps: SharedDeps,
  liveness: NodeLiveness,
  livenessChangedMs: number,
  node: Stored<Node>,
): boolean {
  if (!isGivenUp(node)) return false;
  const { name } = node.metadata;
  if (liveness.isAlive(name) !== true) return deps.majority.includes(name);
  return deps.clock.monotonicMs() - livenessChangedMs < STALE_TAINT_MS;
}
