/**
 * Binds claims and volumes to each other, as upstream's persistentvolume-controller does.
 *
 * A binding is written in upstream's order (the volume's claimRef, its phase, the claim's volumeName, its phase), so
 * that another holder of the role, or an upstream tool, finds a state it knows at every step. Each write carries the
 * version it is based on: two claims that want one volume, or a cache that is behind, end in a conflict and another
 * look.
 */
import { forgetOldest } from '../../../base/oldest-first.js';
import { sameJson } from '../../../base/same-json.js';
import { isAlreadyExists } from '../../../api/errors.js';
import { keyOf, type KubeObject, type Stored } from '../../../api/object.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, STORAGECLASSES } from '../../../api/resource.js';
import { claimNamesOf, isFullyBound } from '../../../api/storage/claims.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import type { Client } from '../../../client/client.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { Lister } from '../../../client/informer.js';
import type { SharedDeps } from '../deps.js';
import { claimReconciler, isFit } from './claim-reconciler.js';
import { aliasClasses, wantedClasses } from './classes.js';
import { volumesOfClaim } from './reclaim.js';
import { volumeReconciler } from './volume-reconciler.js';

const CLASSES_KEY = 'classes';
const CLAIM = 'claim ';
const VOLUME = 'volume ';
const MAX_DELETED_CLAIMS = 4_096;

export function persistentVolumeController(deps: SharedDeps): Controller {
  const claims = deps.informers.of(PERSISTENTVOLUMECLAIMS);
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const classes = deps.informers.of(STORAGECLASSES);
  const pods = deps.informers.of(PODS);
  const nodes = deps.informers.of(NODES);
  const controller = new Controller(deps, {
    name: 'persistentvolume-binder',
    waitFor: [claims, volumes, classes, pods, nodes],
    subject: (key) =>
      key.startsWith(VOLUME) ? volumes.subject(key.slice(VOLUME.length)) : claims.subject(key.slice(CLAIM.length)),
    reconcile,
  });
  const { queue } = controller;
  /**
   * The volume that each recently deleted claim named, by uid. This covers a claim that disappeared before its volume
   * recorded the deletion: its finalizer was removed, or the volume was still being provisioned.
   */
  const deletedClaims = new Map<string, string>();
  const addClaim = (key: string) => queue.add(`${CLAIM}${key}`);
  const addVolume = (name: string) => queue.add(`${VOLUME}${name}`);
  const addUnbound = () => {
    for (const claim of claims.list()) if (!isFullyBound(claim)) addClaim(keyOf(claim));
  };
  const { reconcileClaim, forgetClaim } = claimReconciler(deps);
  const reconcileVolume = volumeReconciler(deps, deletedClaims, addClaim);

  queue.add(CLASSES_KEY);
  claims.addHandler({
    onUpsert: (claim, previous) => {
      addClaim(keyOf(claim));
      if (previous && previous.metadata.uid !== claim.metadata.uid) onClaimGone(previous);
      else if (previous?.spec?.volumeName) addVolume(previous.spec.volumeName);
      if (!claim.metadata.deletionTimestamp) deletedClaims.delete(claim.metadata.uid);
      if (claim.spec?.volumeName) addVolume(claim.spec.volumeName);
    },
    onDelete: (claim) => {
      forgetClaim(keyOf(claim));
      onClaimGone(claim);
    },
  });
  volumes.addHandler({
    onUpsert: (volume) => {
      addVolume(volume.metadata.name);
      const { claimRef } = volume.spec ?? {};
      if (claimRef) addClaim(keyOf({ metadata: claimRef as KubeObject['metadata'] }));
      else addUnbound();
    },
    onDelete: ({ spec }) => {
      if (spec?.claimRef) addClaim(keyOf({ metadata: spec.claimRef as KubeObject['metadata'] }));
    },
  });
  classes.addHandler({
    onUpsert: (one) => {
      if (aliasClasses([one]).length > 0) queue.add(CLASSES_KEY);
      addUnbound();
    },
    onDelete: () => queue.add(CLASSES_KEY),
  });
  pods.addHandler({
    onUpsert: (pod, previous) => {
      if (previous && previous.spec?.nodeName === pod.spec?.nodeName) return;
      const { namespace } = pod.metadata;
      for (const name of claimNamesOf(pod)) {
        const claim = claims.get(namespace, name);
        if (claim && !isFullyBound(claim)) addClaim(keyOf(claim));
      }
    },
  });
  nodes.addHandler({
    onUpsert: (node, previous) => {
      const isKnown = previous && isFit(previous) && sameJson(previous.metadata.labels, node.metadata.labels);
      if (isFit(node) && !isKnown) addUnbound();
    },
    onDelete: () => {
      for (const { metadata } of volumes.list()) addVolume(metadata.name);
    },
  });

  function onClaimGone(claim: PersistentVolumeClaim): void {
    const { uid, deletionTimestamp } = claim.metadata;
    if (uid && deletionTimestamp) deletedClaims.set(uid, claim.spec?.volumeName ?? '');
    forgetOldest(deletedClaims, MAX_DELETED_CLAIMS);
    for (const { metadata } of volumesOfClaim(volumes, claim)) addVolume(metadata.name);
  }

  async function reconcile(key: string): Promise<ReconcileResult | void> {
    if (key === CLASSES_KEY) return ensureClasses(deps.client, classes);
    if (key.startsWith(VOLUME)) return reconcileVolume(key.slice(VOLUME.length));
    return reconcileClaim(key.slice(CLAIM.length));
  }

  return controller;
}

async function ensureClasses(client: Client, classes: Lister<Stored<StorageClass>>): Promise<void> {
  for (const wanted of wantedClasses(classes.list())) {
    if (classes.get('', wanted.metadata.name ?? '')) continue;
    try {
      await client.create(STORAGECLASSES, wanted);
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
    }
  }
}
