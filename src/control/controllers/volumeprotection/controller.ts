/**
 * Keeps claims that pods or unfinished snapshots use, and volumes that claims are bound to, until they are not used any
 * more (the controllers of the admission plugin StorageObjectInUseProtection). Objects from before the protection get
 * its finalizer here.
 *
 * A claim is released only after a consistent list of its namespace's pods: a cache may not know the newest one yet.
 * Before that, its volume gets the evidence of the deletion. A volume whose data goes with it is released only when a
 * majority has its deletion.
 */
import { isNotFound } from '../../../api/errors.js';
import { keyOf, splitKey, type KubeObject, type Stored } from '../../../api/object.js';
import {
  NAMESPACES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  type ResourceRef,
} from '../../../api/resource.js';
import { claimNameOf, claimNamesOf, DATA_FINALIZER, foreignClaimText } from '../../../api/storage/claims.js';
import { DELETION_RECORDED, isClaimDeleted, isReclaimedByDeletion } from '../../../api/storage/reclaim.js';
import {
  SOURCE_FINALIZER,
  VOLUMESNAPSHOTCONTENTS,
  VOLUMESNAPSHOTS,
  type VolumeSnapshot,
} from '../../../api/storage/snapshots.js';
import type { PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { detailsIn, setClaimDeleted, volumesOfClaim, waitForMajority } from '../persistentvolume/reclaim.js';

export { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES };

const CLAIM_FINALIZER = 'kubernetes.io/pvc-protection';
const VOLUME_FINALIZER = 'kubernetes.io/pv-protection';

export const isLeaving = ({ metadata }: KubeObject) => metadata.deletionTimestamp !== undefined;
const isProtected = ({ metadata }: KubeObject, finalizer: string) => metadata.finalizers?.includes(finalizer) === true;

/** Protected ones that leave and unprotected ones that stay: there is something to do. */
export const isDue = (object: KubeObject, finalizer: string) => isLeaving(object) === isProtected(object, finalizer);

export async function setProtected(
  { client }: SharedDeps,
  resource: ResourceRef,
  object: KubeObject,
  finalizer: string,
  wanted: boolean,
): Promise<void> {
  const others = (object.metadata.finalizers ?? []).filter((name) => name !== finalizer);
  const finalizers = wanted ? [...others, finalizer] : others;
  try {
    await client.update(resource, { ...object, metadata: { ...object.metadata, finalizers } });
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

/** The kubelet is done with it, or it was force-deleted: only finalizers keep the object. */
const isShutDown = (pod: Pod): boolean => isLeaving(pod) && pod.metadata.deletionGracePeriodSeconds === 0;

function usesClaim(pod: Pod, claim: PersistentVolumeClaim): boolean {
  // No node starts a pod whose claim is being deleted, so one that has no node yet does not use it.
  if (!pod.spec?.nodeName) return false;
  return (pod.spec.volumes ?? []).some((volume) => {
    if (claimNameOf(pod, volume) !== claim.metadata.name) return false;
    // In a foreground deletion the pod waits for its ephemeral claims, so they must not wait for it.
    return !volume.ephemeral || (!isShutDown(pod) && foreignClaimText(pod, volume, claim) === undefined);
  });
}

export function claimProtectionController(deps: SharedDeps): Controller {
  const claims = deps.informers.of(PERSISTENTVOLUMECLAIMS);
  const pods = deps.informers.of(PODS);
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const namespaces = deps.informers.of(NAMESPACES);
  const controller = new Controller(deps, {
    name: 'pvcprotection',
    waitFor: [claims, pods, volumes, namespaces],
    reconcile,
  });
  claims.addHandler({
    onUpsert: (claim) => {
      if (isLeaving(claim) || isDue(claim, CLAIM_FINALIZER)) controller.queue.add(keyOf(claim));
    },
  });
  const wakeClaims = (pod: Stored<Pod>) => {
    const { namespace } = pod.metadata;
    for (const name of claimNamesOf(pod)) {
      const claim = claims.get(namespace, name);
      if (claim && isLeaving(claim)) controller.queue.add(keyOf(claim));
    }
  };
  pods.addHandler({
    onUpsert: (pod) => {
      if (isShutDown(pod)) wakeClaims(pod);
    },
    onDelete: wakeClaims,
  });

  async function isUsed(claim: Stored<PersistentVolumeClaim>): Promise<boolean> {
    const { items } = await deps.client.list(PODS, { namespace: claim.metadata.namespace });
    return items.some((pod) => usesClaim(pod, claim));
  }

  async function reconcile(key: string): Promise<void> {
    const { namespace, name } = splitKey(key);
    const claim = claims.get(namespace, name);
    if (!claim) return;
    for (const volume of isLeaving(claim) ? volumesOfClaim(volumes, claim) : []) {
      if (!isClaimDeleted(volume)) await setClaimDeleted(deps.client, volume, true, detailsIn(namespaces, claim));
    }
    if (!isDue(claim, CLAIM_FINALIZER)) return;
    if (isLeaving(claim) && (await isUsed(claim))) return;
    await setProtected(deps, PERSISTENTVOLUMECLAIMS, claim, CLAIM_FINALIZER, !isLeaving(claim));
  }
  return controller;
}

/**
 * A snapshot does not wait for this: claims of StatefulSets change only where a majority is, and can be deleted only
 * there.
 */
export function snapshotSourceProtectionController(deps: SharedDeps): Controller {
  const claims = deps.informers.of(PERSISTENTVOLUMECLAIMS);
  const snapshots = deps.informers.of(VOLUMESNAPSHOTS);
  const contents = deps.informers.of(VOLUMESNAPSHOTCONTENTS);
  const events = deps.events('snapshot-controller');
  const controller = new Controller(deps, {
    name: 'snapshotsourceprotection',
    waitFor: [claims, snapshots, contents],
    reconcile,
  });
  const wake = ({ metadata, spec }: VolumeSnapshot) => {
    const name = spec.source.persistentVolumeClaimName;
    if (name !== undefined) controller.queue.add(`${metadata.namespace}/${name}`);
  };
  snapshots.addHandler({ onUpsert: wake, onDelete: wake });
  claims.addHandler({
    onUpsert: (claim) => {
      if (isProtected(claim, SOURCE_FINALIZER)) controller.queue.add(keyOf(claim));
    },
  });

  async function reconcile(key: string): Promise<void> {
    const { namespace, name } = splitKey(key);
    const claim = claims.get(namespace, name);
    if (!claim) return;
    const taken = snapshots
      .list(namespace)
      .find((one) => one.spec.source.persistentVolumeClaimName === name && isBeingTaken(one));
    const isHeld = isProtected(claim, SOURCE_FINALIZER);
    if (!taken) return isHeld ? setProtected(deps, PERSISTENTVOLUMECLAIMS, claim, SOURCE_FINALIZER, false) : undefined;
    if (!isLeaving(claim))
      return isHeld ? undefined : setProtected(deps, PERSISTENTVOLUMECLAIMS, claim, SOURCE_FINALIZER, true);
    if (!isHeld) return;
    const text = `The claim stays until snapshot ${taken.metadata.name} is ready or deleted`;
    events.event({ ...claim, apiVersion: 'v1', kind: 'PersistentVolumeClaim' }, 'Normal', 'SnapshotPending', text);
  }

  /** A snapshot that could not start, or whose content is gone, blocks no deletion. */
  function isBeingTaken(snapshot: VolumeSnapshot): boolean {
    const { readyToUse, error, boundVolumeSnapshotContentName = '' } = snapshot.status ?? {};
    if (isLeaving(snapshot) || readyToUse) return false;
    return !error || contents.get('', boundVolumeSnapshotContentName) !== undefined;
  }
  return controller;
}

export function volumeProtectionController(deps: SharedDeps): Controller {
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const events = deps.events('pv-protection-controller');
  const controller = new Controller(deps, { name: 'pvprotection', waitFor: [volumes], reconcile });
  volumes.addHandler({
    onUpsert: (volume) => {
      if (isDue(volume, VOLUME_FINALIZER)) controller.queue.add(keyOf(volume));
    },
  });

  async function reconcile(name: string): Promise<ReconcileResult | void> {
    const volume = volumes.get('', name);
    if (!volume || !isDue(volume, VOLUME_FINALIZER)) return;
    if (isLeaving(volume) && volume.status?.phase === 'Bound') return;
    const { metadata } = volume;
    if (!isLeaving(volume) || !isReclaimedByDeletion(volume) || !isProtected(volume, DATA_FINALIZER))
      return setProtected(deps, PERSISTENTVOLUMES, volume, VOLUME_FINALIZER, !isLeaving(volume));
    if (!(await deps.majority.confirm())) return waitForMajority(deps, events, volume);
    const annotations = { ...metadata.annotations, [DELETION_RECORDED]: metadata.uid };
    const recorded = { ...volume, metadata: { ...metadata, annotations } };
    await setProtected(deps, PERSISTENTVOLUMES, recorded, VOLUME_FINALIZER, false);
  }
  return controller;
}
