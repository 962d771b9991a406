/**
 * Takes pods that are over out of `reservedFor`, deallocates a claim after its last pod, and deletes the claim of a pod
 * that has ended.
 */
import { CLAIM_FINALIZER } from '../../../api/devices/claims.js';
import { isNotFound } from '../../../api/errors.js';
import { controllerOf, keyOf, splitKey, type Stored } from '../../../api/object.js';
import { PODS, RESOURCECLAIMS } from '../../../api/resource.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { ResourceClaimConsumerReference } from '../../../api/types/resource-v1.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { requireMajority } from '../guarded-client.js';
import { claimKeysOf, indexOf, isDone } from './claim-users.js';

export function claimReleaseController(deps: SharedDeps): Controller {
  const { client } = deps;
  const pods = deps.informers.of(PODS);
  const claims = deps.informers.of(RESOURCECLAIMS);
  const reservedBy = indexOf(claims, ({ status }) => (status?.reservedFor ?? []).map(({ uid }) => uid));
  const controller = new Controller(deps, {
    name: 'resource-claim-release',
    workers: 4,
    waitFor: [claims, pods],
    reconcile,
  });
  const wake = (pod: Stored<Pod>) => {
    for (const key of [...claimKeysOf(pod), ...reservedBy(pod.metadata.uid).map(keyOf)]) controller.queue.add(key);
  };
  pods.addHandler({
    onUpsert: (pod, previous) => {
      if (isDone(pod)) wake(pod);
      if (previous && previous.metadata.uid !== pod.metadata.uid) wake(previous);
    },
    onDelete: wake,
  });
  claims.addHandler({ onUpsert: (claim) => controller.queue.add(keyOf(claim)) });

  /** A pod that the cache lacks may be newer than the cache. */
  async function isOver(
    namespace: string,
    { apiGroup, resource, name, uid }: ResourceClaimConsumerReference,
  ): Promise<boolean> {
    if (apiGroup || resource !== 'pods') return false;
    const known = pods.get(namespace, name);
    if (known?.metadata.uid === uid) return isDone(known);
    try {
      const pod = await client.get(PODS, namespace, name);
      return pod.metadata.uid !== uid || isDone(pod);
    } catch (error) {
      if (isNotFound(error)) return true;
      throw error;
    }
  }

  async function reconcile(key: string): Promise<void> {
    const { namespace, name } = splitKey(key);
    let claim = claims.get(namespace, name);
    if (!claim) return;
    const { allocation, reservedFor = [] } = claim.status ?? {};
    const owner = controllerOf(claim);
    const pod = owner?.kind === 'Pod' ? pods.get(namespace, owner.name) : undefined;
    // A merge may restore the pod. If it is certainly gone, the garbage collector deletes the claim.
    if (owner?.kind === 'Pod' && !pod && allocation && !claim.metadata.deletionTimestamp)
      await requireMajority(deps.majority, 'releasing the devices of a missing pod');
    const kept = [];
    // Reservations without an allocation can only come from a merge.
    for (const consumer of allocation ? reservedFor : []) if (!(await isOver(namespace, consumer))) kept.push(consumer);
    const { finalizers = [], deletionTimestamp, uid } = claim.metadata;
    const isLeft = kept.length < reservedFor.length;
    // A claim without the finalizer was allocated by another component, which also deallocates it.
    const isFreed =
      kept.length === 0 && finalizers.includes(CLAIM_FINALIZER) && (isLeft || deletionTimestamp !== undefined);
    if (isLeft || (isFreed && allocation)) {
      const status = isFreed || !allocation ? {} : { ...claim.status, reservedFor: kept };
      claim = await client.updateStatus(RESOURCECLAIMS, { ...claim, status });
    }
    if (isFreed) {
      const metadata = { ...claim.metadata, finalizers: finalizers.filter((one) => one !== CLAIM_FINALIZER) };
      await client.update(RESOURCECLAIMS, { ...claim, metadata });
    }
    if (kept.length > 0 || deletionTimestamp || !pod || pod.metadata.uid !== owner?.uid || !isDone(pod)) return;
    await client.delete(RESOURCECLAIMS, namespace, name, { preconditions: { uid } }).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
    });
  }
  return controller;
}
