/**
 * The evidence on which volume data may be reclaimed. That a claim is absent is no evidence: a merge may have replaced
 * it with another of the same name. Both annotations hold a uid, so neither applies to a later binding or a re-created
 * object.
 */
import type { DeepReadonly, KubeObject } from '../object.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../types/core-v1.js';
import { DATA_FINALIZER } from './claims.js';

/** On a PersistentVolume: the uid of its claim, from the moment that the claim is being deleted. */
export const CLAIM_DELETED = 'volumes.skein.dev/claim-deleted';
/** On a PersistentVolume or VolumeSnapshotContent: its own uid, once a majority has recorded its deletion. */
export const DELETION_RECORDED = 'volumes.skein.dev/deletion-recorded';

/** `status.reason` of a volume whose claim is gone without a recorded deletion. */
export const VOLUME_RETAINED = 'VolumeRetained';
/** `status.reason` of a volume whose reclaim waits for a majority of the peers. */
export const WAITING_FOR_MAJORITY = 'WaitingForMajority';

export function isClaimDeleted({ metadata, spec }: DeepReadonly<PersistentVolume>): boolean {
  const uid = spec?.claimRef?.uid;
  return Boolean(uid) && metadata.annotations?.[CLAIM_DELETED] === uid;
}

export const isDeletionRecorded = ({ metadata }: Pick<DeepReadonly<KubeObject>, 'metadata'>): boolean =>
  metadata.uid !== undefined && metadata.annotations?.[DELETION_RECORDED] === metadata.uid;

/** Whether deleting the claim releases this volume. A claim that names another volume has no effect on this one. */
export function isGivenUpBy(
  volume: DeepReadonly<PersistentVolume>,
  { metadata, spec }: DeepReadonly<PersistentVolumeClaim>,
): boolean {
  if (!metadata.uid || volume.spec?.claimRef?.uid !== metadata.uid) return false;
  return !spec?.volumeName || spec.volumeName === volume.metadata.name;
}

export const isReclaimedByDeletion = ({ spec }: DeepReadonly<PersistentVolume>): boolean =>
  spec?.persistentVolumeReclaimPolicy === 'Delete';

/**
 * Whether the machines let go of the volume now. A `deletionTimestamp` alone does not say so: a volume that is deleted
 * while it is bound stays Terminating, and in use, for as long as its claim exists.
 */
export const isBeingReclaimed = ({ metadata }: DeepReadonly<PersistentVolume>): boolean =>
  metadata.deletionTimestamp !== undefined && (metadata.finalizers ?? []).every((one) => one === DATA_FINALIZER);
