/**
 * Removes pods that nothing else removes: those of nodes that no longer exist, terminating ones that never had a node,
 * finished ones beyond a threshold, and those whose claim a merge has replaced. Without a majority it removes only pods
 * that a controller replaces.
 */
import { compareText } from '../../../base/text-order.js';
import { rfc3339 } from '../../../base/clock.js';
import { isConflict, isNotFound } from '../../../api/errors.js';
import type { Stored } from '../../../api/object.js';
import { JOBS, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../../api/resource.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { isPodTerminated } from '../pod-state.js';
import { isPresumedLost, PRESUMED_LOST, presumedLostCondition, wouldBeReplaced } from '../presumed-lost.js';
import { displacedPods } from './displaced-pods.js';

export interface PodGcOptions {
  /** Finished pods kept; the oldest beyond go. 12,500 by default; 0 keeps all. */
  readonly terminatedThreshold?: number;
  /** The check interval in milliseconds; 20,000 by default. */
  readonly periodMs?: number;
  /** How long a node must be missing before its pods are deleted, in milliseconds; 40,000 by default. */
  readonly quarantineMs?: number;
}

const KEY = 'pods';

export function podGcController(deps: SharedDeps, options: PodGcOptions = {}): Controller {
  const { client, clock } = deps;
  const pods = deps.informers.of(PODS);
  const nodes = deps.informers.of(NODES);
  const jobs = deps.informers.of(JOBS);
  const claims = deps.informers.of(PERSISTENTVOLUMECLAIMS);
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const missingSince = new Map<string, number>();
  const controller = new Controller(deps, { name: 'podgc', waitFor: [pods, nodes, jobs, claims, volumes], reconcile });
  controller.queue.add(KEY);

  async function reconcile(): Promise<ReconcileResult> {
    const all = pods.list();
    const errors: unknown[] = [];
    const surplus = surplusTerminated(all);
    const orphans = await orphaned(all);
    const displaced = displacedPods(all, claims, volumes, nodes).filter((pod) => wouldBeReplaced(pod, jobs));
    const hasMajority = surplus.length + orphans.length + displaced.length > 0 && (await deps.majority.confirm());
    for (const pod of hasMajority ? displaced : []) await attempt(() => stop(pod), errors);
    for (const pod of [...(hasMajority ? surplus : []), ...unscheduledTerminating(all)]) {
      await attempt(() => remove(pod), errors);
    }
    for (const pod of orphans) await attempt(() => (hasMajority ? removeOrphan(pod) : presumeLost(pod)), errors);
    if (errors.length > 0) deps.log.warn('some pods could not be removed', { count: errors.length });
    return { requeueAfterMs: options.periodMs ?? 20_000 };
  }

  function surplusTerminated(all: readonly Stored<Pod>[]): Stored<Pod>[] {
    const threshold = options.terminatedThreshold ?? 12_500;
    if (threshold <= 0) return [];
    const finished = all.filter((pod) => isPodTerminated(pod) && !pod.metadata.deletionTimestamp);
    const surplus = finished.length - threshold;
    if (surplus <= 0) return [];
    const created = ({ metadata }: Pod) => metadata.creationTimestamp ?? '';
    const evicted = ({ status }: Pod) => Number(status?.reason === 'Evicted');
    return finished.sort((a, b) => evicted(b) - evicted(a) || compareText(created(a), created(b))).slice(0, surplus);
  }

  async function orphaned(all: readonly Stored<Pod>[]): Promise<Stored<Pod>[]> {
    const now = clock.monotonicMs();
    const missing = new Set<string>();
    for (const { spec } of all) if (spec?.nodeName && !nodes.get('', spec.nodeName)) missing.add(spec.nodeName);
    for (const name of missingSince.keys()) if (!missing.has(name)) missingSince.delete(name);
    const gone = new Set<string>();
    for (const name of missing) {
      const since = missingSince.get(name) ?? now;
      missingSince.set(name, since);
      if (now - since >= (options.quarantineMs ?? 40_000) && (await isReallyGone(name))) gone.add(name);
    }
    return all.filter(({ spec }) => spec?.nodeName !== undefined && gone.has(spec.nodeName));
  }

  /** The cache may lag behind a node that just came. */
  async function isReallyGone(name: string): Promise<boolean> {
    try {
      await client.get(NODES, '', name);
      return false;
    } catch (error) {
      if (isNotFound(error)) return true;
      throw error;
    }
  }

  async function removeOrphan(pod: Stored<Pod>): Promise<void> {
    if (!isPodTerminated(pod)) {
      const condition = {
        type: 'DisruptionTarget',
        status: 'True',
        reason: 'DeletionByPodGC',
        message: 'PodGC: node no longer exists',
        lastTransitionTime: rfc3339(clock.nowMs()),
      };
      const others = (pod.status?.conditions ?? []).filter(({ type }) => type !== condition.type);
      const status = { ...pod.status, phase: 'Failed' as const, conditions: [...others, condition] };
      await client.updateStatus(PODS, { ...pod, status });
    }
    await remove(pod);
  }

  /** The Node was deleted without a majority, so a merge may bring it back with its pods. */
  async function presumeLost(pod: Stored<Pod>): Promise<void> {
    if (isPodTerminated(pod) || isPresumedLost(pod) || !wouldBeReplaced(pod, jobs)) return;
    const others = (pod.status?.conditions ?? []).filter(({ type }) => type !== PRESUMED_LOST);
    const conditions = [...others, presumedLostCondition(clock.nowMs())];
    await client.updateStatus(PODS, { ...pod, status: { ...pod.status, conditions } });
    await remove(pod);
  }

  async function stop({ metadata: { namespace, name, uid } }: Stored<Pod>): Promise<void> {
    await client.delete(PODS, namespace, name, { preconditions: { uid } });
    deps.log.warn('deleted a pod whose claim has another volume now', { pod: `${namespace}/${name}` });
  }

  async function remove({ metadata }: Stored<Pod>): Promise<void> {
    const { namespace, name, uid } = metadata;
    await client.delete(PODS, namespace, name, { gracePeriodSeconds: 0, preconditions: { uid } });
  }
  return controller;
}

function unscheduledTerminating(all: readonly Stored<Pod>[]): Stored<Pod>[] {
  return all.filter(({ metadata, spec }) => metadata.deletionTimestamp !== undefined && !spec?.nodeName);
}

/**
 * A pod that cannot be removed does not block the others; pods that were deleted or changed meanwhile are checked next
 * time.
 */
async function attempt(act: () => Promise<void>, errors: unknown[]): Promise<void> {
  try {
    await act();
  } catch (error) {
    if (!isNotFound(error) && !isConflict(error)) errors.push(error);
  }
}
