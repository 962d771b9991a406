/** Carries out the plan for one PersistentVolume. */
import { isNotFound } from '../../../api/errors.js';
import { keyOf, type Stored } from '../../../api/object.js';
import { NAMESPACES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../api/resource.js';
import { nodesOfVolume, DATA_FINALIZER } from '../../../api/storage/claims.js';
import { VOLUME_RETAINED } from '../../../api/storage/reclaim.js';
import type { PersistentVolume } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import type { ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { unbind } from './binding.js';
import { detailsIn, setClaimDeleted, waitForMajority } from './reclaim.js';
import { planVolume } from './volume-plan.js';

/** `deletedClaims` has, by uid, the volume that each recently deleted claim named. `addClaim` queues a claim. */
export function volumeReconciler(
  deps: SharedDeps,
  deletedClaims: ReadonlyMap<string, string>,
  addClaim: (key: string) => void,
) {
  const { client } = deps;
  const events = deps.events('persistentvolume-controller');
  const claims = deps.informers.of(PERSISTENTVOLUMECLAIMS);
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const nodes = deps.informers.of(NODES);
  const namespaces = deps.informers.of(NAMESPACES);

  async function reconcileVolume(name: string): Promise<ReconcileResult | void> {
    const volume = volumes.get('', name);
    if (!volume) return;
    const { claimRef } = volume.spec ?? {};
    const claim = claimRef && claims.get(claimRef.namespace ?? '', claimRef.name ?? '');
    const named = claimRef?.uid ? deletedClaims.get(claimRef.uid) : undefined;
    const sawDeletion = named === '' || named === name;
    const step = planVolume(volume, claim, { isOrphaned: hasLostAllNodes(volume), sawDeletion });
    switch (step.type) {
      case 'none':
        return;
      case 'ask-claim':
        if (claim) addClaim(keyOf(claim));
        return;
      case 'unbind':
        return unbind(client, volume);
      case 'forget':
        return forget(client, volume);
      case 'mark': {
        const isOwn = claim && claim.metadata.uid === claimRef?.uid;
        return setClaimDeleted(client, volume, true, isOwn ? detailsIn(namespaces, claim) : undefined);
      }
      case 'unmark':
        return setClaimDeleted(client, volume, false);
      case 'release':
        if (claimRef && (await isThere(claimRef))) return;
        if (!(await deps.majority.confirm())) return waitForMajority(deps, events, volume);
        // The write carries the version that the majority has, so it fails if the volume has changed since.
        await client.updateStatus(PERSISTENTVOLUMES, { ...volume, status: { phase: 'Released' } });
        return;
      case 'phase': {
        const { phase, reason, message } = step;
        // A claim that this cache does not have yet must not cost anybody a volume.
        const isLeft = phase === 'Released' || reason === VOLUME_RETAINED;
        if (isLeft && claimRef && (await isThere(claimRef))) return;
        if (reason && message)
          events.event({ apiVersion: 'v1', kind: 'PersistentVolume', ...volume }, 'Warning', reason, message);
        const status = { phase, ...(reason ? { reason } : {}), ...(message ? { message } : {}) };
        await client.updateStatus(PERSISTENTVOLUMES, { ...volume, status });
      }
    }
  }

  async function isThere({ namespace = '', name = '', uid }: { namespace?: string; name?: string; uid?: string }) {
    try {
      const claim = await client.get(PERSISTENTVOLUMECLAIMS, namespace, name);
      const known = claims.get(namespace, name);
      return claim.metadata.uid === uid && known?.metadata.uid !== uid;
    } catch (error) {
      if (isNotFound(error)) return false;
      throw error;
    }
  }

  /** Whether all nodes that had the volume were taken out of the cluster. */
  function hasLostAllNodes(volume: PersistentVolume): boolean {
    const homes = nodesOfVolume(volume);
    return homes.length > 0 && homes.every((home) => !nodes.get('', home));
  }

  return reconcileVolume;
}

/** Nobody is left who has the data: neither to delete it, nor to say that it is gone. */
async function forget(client: Client, volume: Stored<PersistentVolume>): Promise<void> {
  const { name, uid, deletionTimestamp, finalizers = [] } = volume.metadata;
  try {
    if (deletionTimestamp === undefined) {
      await client.delete(PERSISTENTVOLUMES, '', name, { preconditions: { uid } });
      return;
    }
    const others = finalizers.filter((finalizer) => finalizer !== DATA_FINALIZER);
    await client.update(PERSISTENTVOLUMES, {
      ...volume,
      metadata: { ...volume.metadata, finalizers: others },
    });
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}
