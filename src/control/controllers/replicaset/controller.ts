/**
 * Keeps the pods of each ReplicaSet, and of each ReplicationController, its older form, at the wished number.
 *
 * Guarantee: never more creations than missing pods, however far the cache lags (see `expectations.ts`). Pods that are
 * being deleted or replaced (`replacement.ts`) do not count, so a pod on a lost node does not block its replacement.
 */
import { isDeepStrictEqual } from 'node:util';
import { errorText } from '../../../base/log.js';
import { ApiError, isNamespaceTerminating, isNotFound } from '../../../api/errors.js';
import { controllerOf, keyOf, splitKey, type DeepReadonly, type KubeObject, type Stored } from '../../../api/object.js';
import { PODS, REPLICASETS, REPLICATION_CONTROLLERS, type ResourceRef } from '../../../api/resource.js';
import { labelMatcher } from '../../../api/selectors/label.js';
import type { ReplicaSet, ReplicaSetStatus } from '../../../api/types/apps-v1.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { Informer } from '../../../client/informer.js';
import { claim, controllerRef } from '../claim.js';
import type { SharedDeps } from '../deps.js';
import { Expectations } from '../expectations.js';
import { BY_CONTROLLER, BY_NAMESPACE, candidatesOf } from '../informer-set.js';
import { isPodActive, isPodTerminating } from '../pod-state.js';
import { RejectedPods } from '../rejected-pods.js';
import { moveAmong } from './move.js';
import { isMereProgress, planPods, planStatus, type ManageFailure, type ReplicaSetPlan } from './plan.js';
import { asReplacement, isBeingReplaced } from './replacement.js';

/**
 * The interval between status updates while pods become ready one after the other, in milliseconds. Each update costs
 * two writes.
 */
const PROGRESS_MS = 1_000;
/** The same interval during a rollout, whose next step waits for the status. */
const ROLLOUT_PROGRESS_MS = 250;

export interface ReplicaSetOptions {
  /** Pods created or deleted in one reconcile at most; 500 by default. */
  readonly burst?: number;
  /**
   * The timeout for expected changes to appear in the cache, in milliseconds, after which they count as not having
   * happened; 5 minutes by default.
   */
  readonly expectationTimeoutMs?: number;
  /** ReplicaSets reconciled at once; 5 by default. */
  readonly workers?: number;
}

/** What differs between the two forms. */
interface ReplicaKind {
  readonly resource: ResourceRef<ReplicaSet>;
  /** The controller's name. */
  readonly name: string;
  /** The source component of its Events. */
  readonly component: string;
  readonly selectorOf: (object: DeepReadonly<ReplicaSet>) => ReturnType<typeof labelMatcher>;
}

const REPLICA_SET: ReplicaKind = {
  resource: REPLICASETS,
  name: 'replicaset',
  component: 'replicaset-controller',
  selectorOf: ({ spec }) => labelMatcher(spec?.selector),
};

/** A ReplicationController's selector is a plain map of labels; the rest is as in a ReplicaSet. */
const REPLICATION_CONTROLLER: ReplicaKind = {
  // It differs from a ReplicaSet in its selector, which only `selectorOf` reads.
  resource: REPLICATION_CONTROLLERS as ResourceRef as ResourceRef<ReplicaSet>,
  name: 'replicationcontroller',
  component: 'replication-controller',
  selectorOf: ({ spec }) => {
    const matchLabels = spec?.selector as Readonly<Record<string, string>> | undefined;
    return labelMatcher(matchLabels && { matchLabels });
  },
};

export function replicaSetController(deps: SharedDeps, options: ReplicaSetOptions = {}): Controller {
  return new ReplicaSetReconciler(deps, options, REPLICA_SET).controller;
}

export function replicationController(deps: SharedDeps, options: ReplicaSetOptions = {}): Controller {
  return new ReplicaSetReconciler(deps, options, REPLICATION_CONTROLLER).controller;
}

class ReplicaSetReconciler {
  readonly controller: Controller;
  private readonly replicaSets: Informer<ReplicaSet>;
  private readonly pods: Informer<Pod>;
  private readonly expectations: Expectations;
  private readonly rejected: RejectedPods;
  /** When progress was last reported, for each ReplicaSet whose pods are becoming ready. */
  private readonly reportedMs = new Map<string, number>();

  constructor(
    private readonly deps: SharedDeps,
    private readonly options: ReplicaSetOptions,
    private readonly kind: ReplicaKind,
  ) {
    this.replicaSets = deps.informers.of(kind.resource);
    this.pods = deps.informers.of(PODS);
    this.expectations = new Expectations(deps.clock, options.expectationTimeoutMs ?? 300_000);
    this.rejected = new RejectedPods(deps.clock);
    this.controller = new Controller(deps, {
      name: kind.name,
      workers: options.workers ?? 5,
      waitFor: [this.replicaSets, this.pods],
      reconcile: (key) => this.reconcile(key),
    });
    this.replicaSets.addHandler({
      onUpsert: (replicaSet, previous) => {
        if (previous && previous.metadata.uid !== replicaSet.metadata.uid) this.expectations.forget(keyOf(previous));
        this.controller.queue.add(keyOf(replicaSet));
      },
      onDelete: (replicaSet) => {
        this.expectations.forget(keyOf(replicaSet));
        this.controller.queue.add(keyOf(replicaSet));
      },
    });
    this.pods.addHandler({
      onUpsert: (pod, previous) => this.onPod(pod, previous),
      onDelete: (pod) => this.onPodGone(pod),
    });
  }

  private onPod(pod: Stored<Pod>, previous: Pod | undefined): void {
    if (pod.metadata.deletionTimestamp) {
      this.onPodGone(pod);
      return;
    }
    const before = previous && this.ownerOf(previous);
    const owner = this.ownerOf(pod);
    if (before && before !== owner) this.controller.queue.add(before);
    if (owner) {
      if (!previous) this.expectations.createdOrFailed(owner);
      this.rejected.observe(owner, pod, previous);
      this.controller.queue.add(owner);
      return;
    }
    if (controllerOf(pod)) return;
    if (previous && !before && isDeepStrictEqual(previous.metadata.labels, pod.metadata.labels)) return;
    for (const replicaSet of this.replicaSets.byIndex(BY_NAMESPACE, pod.metadata.namespace)) {
      if (this.kind.selectorOf(replicaSet).matches(pod.metadata.labels)) this.controller.queue.add(keyOf(replicaSet));
    }
  }

  private onPodGone(pod: Stored<Pod>): void {
    const owner = this.ownerOf(pod);
    if (!owner) return;
    this.expectations.deletedOrFailed(owner, pod.metadata.uid);
    this.controller.queue.add(owner);
  }

  /** The key of the ReplicaSet that controls the object, if it is one we know. */
  private ownerOf(object: KubeObject): string | undefined {
    const owner = controllerOf(object);
    if (owner?.kind !== this.kind.resource.kind) return undefined;
    const replicaSet = this.replicaSets.get(object.metadata.namespace ?? '', owner.name);
    return replicaSet?.metadata.uid === owner.uid ? keyOf(replicaSet) : undefined;
  }

  private async reconcile(key: string): Promise<ReconcileResult | void> {
    const { namespace, name } = splitKey(key);
    const replicaSet = this.replicaSets.get(namespace, name);
    if (!replicaSet) {
      this.expectations.forget(key);
      this.reportedMs.delete(key);
      this.rejected.forget(key);
      return;
    }
    const met = this.expectations.met(key);
    const selects = this.kind.selectorOf(replicaSet);
    const active = await claim<Pod>({
      client: this.deps.client,
      resource: PODS,
      ownerResource: this.kind.resource,
      owner: replicaSet,
      candidates: candidatesOf(this.pods, replicaSet).filter(isPodActive),
      selects: (pod) => selects.matches(pod.metadata.labels),
      adoptable: isPodActive,
    });
    const pods = active.filter((pod) => !isBeingReplaced(pod));
    const nowMs = this.deps.clock.nowMs();
    const heldMs = this.rejected.waitMs(replicaSet);
    const move = moveAmong(pods, replicaSet.spec?.replicas ?? 1, nowMs);
    let failure: ManageFailure | undefined;
    let failed: Error | undefined;
    if (met && !replicaSet.metadata.deletionTimestamp) {
      const related = () => this.relatedPods(replicaSet);
      const plan = planPods({ replicaSet, pods, related, burst: this.options.burst ?? 500, nowMs, move });
      failed = await this.execute(key, replicaSet, heldMs > 0 ? { ...plan, create: 0 } : plan, active);
      if (failed) failure = { reason: plan.create > 0 ? 'FailedCreate' : 'FailedDelete', message: failed.message };
    } else {
      const before = replicaSet.status?.conditions?.find(({ type }) => type === 'ReplicaFailure');
      if (before) failure = { reason: before.reason as ManageFailure['reason'], message: before.message ?? '' };
    }
    // The status leaves out the extra pod of a move, which would look like a rollout to Deployments and autoscalers.
    const counted = move ? pods.filter((pod) => pod !== move.spare) : pods;
    const { status, requeueAfterMs } = planStatus(replicaSet, counted, failure, nowMs);
    if (this.kind === REPLICA_SET) {
      status.terminatingReplicas = this.pods
        .byIndex(BY_CONTROLLER, replicaSet.metadata.uid)
        .filter(isPodTerminating).length;
    }
    const progressMs = this.progressWait(key, replicaSet, status);
    if (progressMs === 0 && !isDeepStrictEqual(status, replicaSet.status)) {
      try {
        await this.deps.client.updateStatus<ReplicaSet>(this.kind.resource, { ...replicaSet, status });
      } catch (error) {
        if (!isNotFound(error)) throw error;
      }
    }
    if (failed) throw failed;
    const waits = [
      progressMs,
      heldMs,
      move?.keptMs ?? 0,
      requeueAfterMs ?? 0,
      met ? 0 : this.expectations.remainingMs(key),
    ].filter((wait) => wait > 0);
    if (waits.length > 0) return { requeueAfterMs: Math.min(...waits) };
  }

  /** Returns how long this status update can wait for the next one; 0 if it must be written now. */
  private progressWait(key: string, replicaSet: Stored<ReplicaSet>, status: ReplicaSetStatus): number {
    if (!isMereProgress(replicaSet, status)) return 0;
    const nowMs = this.deps.clock.monotonicMs();
    const isRollout = this.siblingsOf(replicaSet).some(
      (other) => other.metadata.uid !== replicaSet.metadata.uid && other.spec?.replicas !== 0,
    );
    const waitMs = (this.reportedMs.get(key) ?? -Infinity) + (isRollout ? ROLLOUT_PROGRESS_MS : PROGRESS_MS) - nowMs;
    if (waitMs > 0) return waitMs;
    this.reportedMs.set(key, nowMs);
    return 0;
  }

  /** Returns the ReplicaSets of the same owner, including this one. */
  private siblingsOf(replicaSet: Stored<ReplicaSet>): readonly Stored<ReplicaSet>[] {
    const owner = controllerOf(replicaSet);
    return owner ? this.replicaSets.byIndex(BY_CONTROLLER, owner.uid) : [replicaSet];
  }

  private relatedPods(replicaSet: Stored<ReplicaSet>): Pod[] {
    return this.siblingsOf(replicaSet)
      .flatMap(({ metadata }) => this.pods.byIndex(BY_CONTROLLER, metadata.uid))
      .filter((pod) => isPodActive(pod));
  }

  /** Returns the first failure; what was not done is taken off the expectations. */
  private async execute(
    key: string,
    replicaSet: Stored<ReplicaSet>,
    plan: ReplicaSetPlan,
    active: readonly Stored<Pod>[],
  ): Promise<Error | undefined> {
    if (plan.create > 0) {
      this.rejected.creating(replicaSet);
      this.expectations.expect(key, plan.create, []);
      return this.createPods(
        key,
        replicaSet,
        asReplacement(podOf(this.kind.resource, replicaSet), active),
        plan.create,
      );
    }
    if (plan.remove.length === 0) return undefined;
    this.expectations.expect(
      key,
      0,
      plan.remove.map(({ metadata }) => metadata.uid),
    );
    const errors = await Promise.all(plan.remove.map((pod) => this.deletePod(key, replicaSet, pod)));
    return errors.find((error) => error !== undefined);
  }

  /** Batches of 1, 2, 4, …: when creation fails for a reason common to all, few calls are wasted. */
  private async createPods(key: string, replicaSet: ReplicaSet, pod: Pod, count: number): Promise<Error | undefined> {
    for (let left = count, batch = 1; left > 0; batch *= 2) {
      const size = Math.min(batch, left);
      const errors = await Promise.all(Array.from({ length: size }, () => this.createPod(key, replicaSet, pod)));
      left -= size;
      const error = errors.find((outcome) => outcome !== undefined);
      if (error) {
        this.expectations.createdOrFailed(key, left);
        return error;
      }
    }
    return undefined;
  }

  private async createPod(key: string, replicaSet: ReplicaSet, pod: Pod): Promise<Error | undefined> {
    try {
      const created = await this.deps.client.create(PODS, pod);
      this.event(replicaSet, 'Normal', 'SuccessfulCreate', `Created pod: ${created.metadata.name}`);
      return undefined;
    } catch (error) {
      this.expectations.createdOrFailed(key);
      // Everything in the namespace is about to go: trying again would only make noise.
      if (isNamespaceTerminating(error)) return undefined;
      this.event(replicaSet, 'Warning', 'FailedCreate', `Error creating: ${errorText(error)}`);
      return asError(error);
    }
  }

  private async deletePod(key: string, replicaSet: ReplicaSet, { metadata }: Stored<Pod>): Promise<Error | undefined> {
    const { namespace, name, uid } = metadata;
    try {
      await this.deps.client.delete(PODS, namespace, name, { preconditions: { uid } });
      this.event(replicaSet, 'Normal', 'SuccessfulDelete', `Deleted pod: ${name}`);
      return undefined;
    } catch (error) {
      this.expectations.deletedOrFailed(key, uid);
      if (isNotFound(error)) return undefined;
      this.event(replicaSet, 'Warning', 'FailedDelete', `Error deleting: ${errorText(error)}`);
      return asError(error);
    }
  }

  private event(object: ReplicaSet, type: 'Normal' | 'Warning', reason: string, message: string): void {
    this.deps.events(this.kind.component).event(object, type, reason, message);
  }
}

const asError = (error: unknown) =>
  error instanceof Error ? error : new ApiError(500, 'InternalError', String(error));

/** A new pod from the template. */
export function podOf(resource: ResourceRef, replicaSet: Stored<ReplicaSet>): Pod {
  const template = structuredClone(replicaSet.spec?.template) ?? {};
  const { labels, annotations, finalizers } = template.metadata ?? {};
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      namespace: replicaSet.metadata.namespace,
      generateName: `${replicaSet.metadata.name}-`,
      ...(labels ? { labels } : {}),
      ...(annotations ? { annotations } : {}),
      ...(finalizers ? { finalizers } : {}),
      ownerReferences: [controllerRef(resource, replicaSet)],
    },
    ...(template.spec ? { spec: template.spec } : {}),
  };
}
