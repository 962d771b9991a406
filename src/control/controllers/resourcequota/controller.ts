/**
 * Keeps the status of ResourceQuotas: counts a namespace with quotas again when one is made or changed, when something
 * it counts goes away or stops counting, and, a little later, when something was added that admission should have
 * charged: after a merge of two halves of the cluster it was not.
 *
 * Exact against concurrent creations: each of them writes the quota together with the object, so a count made from
 * lists that are younger than the quota is refused as a conflict, and made again, whenever one came between.
 */
import { isDeepStrictEqual } from 'node:util';
import { isNotFound } from '../../../api/errors.js';
import { keyOf, type KubeObject } from '../../../api/object.js';
import { heldSpec } from '../../../api/quota/held-resources.js';
import { groupResourceOf, PODS, type ResourceRef } from '../../../api/resource.js';
import type { Pod, ResourceQuota } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { BY_NAMESPACE } from '../informer-set.js';
import { concerned, countables, nextDeadlineMs, plannedStatus, type Countable, type Counted } from './plan.js';

export const RESOURCEQUOTAS: ResourceRef<ResourceQuota> = Object.freeze({
  group: '',
  version: 'v1',
  resource: 'resourcequotas',
  kind: 'ResourceQuota',
  namespaced: true,
});

export interface ResourceQuotaOptions {
  /** Every resource that can be listed, watched and deleted, now. What is there at the start is watched. */
  resources(): readonly ResourceRef[];
  /** Namespaces counted at once; 5 by default. */
  readonly workers?: number;
  /** The window in which deletions are counted together, in milliseconds; 50 by default. */
  readonly releaseMs?: number;
  /** The delay before additions are checked, in milliseconds; 5,000 by default. */
  readonly auditMs?: number;
  /**
   * The polling interval for resources that a quota limits but that are not watched, because they were added after the
   * start; 10,000 by default.
   */
  readonly lookMs?: number;
}

export function resourceQuotaController(deps: SharedDeps, options: ResourceQuotaOptions): Controller {
  const { client, clock } = deps;
  const releaseMs = options.releaseMs ?? 50;
  const auditMs = options.auditMs ?? 5_000;
  const quotas = deps.informers.of(RESOURCEQUOTAS);
  const watched = new Set<string>();
  const controller = new Controller(deps, {
    name: 'resourcequota',
    workers: options.workers ?? 5,
    waitFor: [quotas],
    subject: (namespace) => {
      const [object] = quotas.byIndex(BY_NAMESPACE, namespace).toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
      return object && { resource: RESOURCEQUOTAS, object };
    },
    reconcile,
  });

  quotas.addHandler({
    onUpsert(quota, previous) {
      const { namespace } = quota.metadata;
      if (!previous || !isDeepStrictEqual(previous.spec, quota.spec)) controller.queue.add(namespace);
      // Charged usage needs no check, but other writes to the status do.
      else if (!isDeepStrictEqual(previous.status, quota.status)) controller.queue.addAfter(namespace, auditMs);
    },
  });
  for (const { resource } of countables(options.resources())) watch(resource);

  function watch(resource: ResourceRef): void {
    watched.add(groupResourceOf(resource));
    deps.informers.of<KubeObject>(resource).addHandler({
      onUpsert(object, previous) {
        if (!previous) wake(object, auditMs);
        else if (changesUsage(resource, object, previous)) wake(object, releaseMs);
      },
      onDelete: (object) => wake(object, releaseMs),
    });
  }

  function wake({ metadata }: KubeObject, afterMs: number): void {
    const { namespace = '' } = metadata;
    if (quotas.byIndex(BY_NAMESPACE, namespace).length > 0) controller.queue.addAfter(namespace, afterMs);
  }

  async function reconcile(namespace: string): Promise<ReconcileResult | void> {
    if (quotas.byIndex(BY_NAMESPACE, namespace).length === 0) return;
    // The quotas first: what was charged before them is in the lists, what is charged after them makes a conflict.
    const { items } = await client.list(RESOURCEQUOTAS, { namespace });
    const relevant = concerned(countables(options.resources()), items);
    const counted = await Promise.all(relevant.map((countable) => listed(countable, namespace)));
    const nowMs = clock.nowMs();
    for (const quota of items) {
      const status = plannedStatus(quota, counted, nowMs);
      if (!status) continue;
      try {
        await client.updateStatus(RESOURCEQUOTAS, { ...quota, status });
      } catch (error) {
        if (!isNotFound(error)) throw error;
      }
    }
    return nextLook(counted, nowMs);
  }

  /** What changes without an event that would wake us. */
  function nextLook(counted: readonly Counted[], nowMs: number): ReconcileResult | void {
    const pods = counted.find(({ resource }) => groupResourceOf(resource) === groupResourceOf(PODS));
    const deadlineMs = nextDeadlineMs(pods?.objects ?? [], nowMs);
    const waits = deadlineMs === undefined ? [] : [deadlineMs - nowMs + 1];
    if (!counted.every(({ resource }) => watched.has(groupResourceOf(resource)))) waits.push(options.lookMs ?? 10_000);
    if (waits.length > 0) return { requeueAfterMs: Math.min(...waits) };
  }

  async function listed(countable: Countable, namespace: string): Promise<Counted> {
    const { items } = await client.list<KubeObject>(countable.resource, { namespace });
    return { ...countable, objects: items };
  }
  return controller;
}

const hasEnded = ({ status }: Pod) => status?.phase === 'Succeeded' || status?.phase === 'Failed';

/** Whether a resize was requested or has progressed. */
const isResized = (pod: Pod, previous: Pod) =>
  pod.metadata.generation !== previous.metadata.generation || heldSpec(previous) !== previous.spec;

/**
 * Whether quotas may count the object differently now. This must be cheap: it is called for every change of every
 * object.
 */
function changesUsage({ group, resource }: ResourceRef, object: KubeObject, previous: KubeObject): boolean {
  if (group !== '') return false;
  switch (resource) {
    case 'pods':
      if (hasEnded(object as Pod) !== hasEnded(previous as Pod)) return true;
      if (object.metadata.deletionTimestamp !== previous.metadata.deletionTimestamp) return true;
      return deadlineOf(object) !== deadlineOf(previous) || isResized(object as Pod, previous as Pod);
    case 'services':
    case 'persistentvolumeclaims':
      return !isDeepStrictEqual(object.spec, previous.spec) || !isDeepStrictEqual(object.status, previous.status);
    default:
      return false;
  }
}

/** The deadline decides between the scopes Terminating and NotTerminating. */
const deadlineOf = (object: KubeObject) => (object as Pod).spec?.activeDeadlineSeconds;
