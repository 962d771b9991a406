/**
 * What is to be done about one volume. Pure. This is upstream's `syncVolume`, except that a volume with the policy
 * `Delete` is released only on evidence that its claim was deleted, because provisioners erase what is `Released`.
 *
 * | volume | next |
 * |---|---|
 * | meant for nobody, or for a claim that is not there yet | `Available` |
 * | its claim names it | `Bound` |
 * | its claim names none yet | nothing: the claim is looked at |
 * | its claim was deleted | `Released`, which with `Delete` needs a majority; then as its reclaim policy says |
 * | its claim has another volume, and it was neither made for it nor ever bound | let go of |
 * | its claim is gone, replaced or has another volume, and no deletion is on record | retained: `Failed` with `Delete`, else `Released` |
 */
import { annotationOf, ANNOTATION, DATA_FINALIZER, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import {
  isClaimDeleted,
  isReclaimedByDeletion,
  VOLUME_RETAINED,
  WAITING_FOR_MAJORITY,
} from '../../../api/storage/reclaim.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';

export type VolumePhase = 'Available' | 'Bound' | 'Released' | 'Failed';

export type VolumeStep =
  | { readonly type: 'none' }
  | { readonly type: 'phase'; readonly phase: VolumePhase; readonly reason?: string; readonly message?: string }
  /** `Released`, once a majority has confirmed the deletion: its provisioner then erases it. */
  | { readonly type: 'release' }
  /** Records on the volume that its claim was deleted, or takes that back. */
  | { readonly type: 'mark' | 'unmark' }
  /** The claim decides. */
  | { readonly type: 'ask-claim' }
  | { readonly type: 'unbind' }
  /** The volume's underlying storage is gone, and nothing is left that would delete the volume. */
  | { readonly type: 'forget' };

export interface VolumeFacts {
  /** No node that has the volume is part of the cluster any more. */
  readonly isOrphaned?: boolean;
  /** The controller saw the deletion of its claim, whether or not the volume records that. */
  readonly sawDeletion?: boolean;
}

export function planVolume(
  volume: PersistentVolume,
  claim: PersistentVolumeClaim | undefined,
  { isOrphaned = false, sawDeletion = false }: VolumeFacts = {},
): VolumeStep {
  const { claimRef } = volume.spec ?? {};
  const { deletionTimestamp, finalizers = [] } = volume.metadata;
  if (isOrphaned && deletionTimestamp && finalizers.includes(DATA_FINALIZER)) return { type: 'forget' };
  if (!claimRef) return phase(volume, 'Available');
  if (!claimRef.uid) return claim ? { type: 'ask-claim' } : phase(volume, 'Available');
  if (claim?.metadata.uid !== claimRef.uid) {
    if (isClaimDeleted(volume)) return released(volume, isOrphaned);
    if (sawDeletion) return { type: 'mark' };
    return retained(volume, claim ? 'was replaced by another claim of that name' : 'is gone');
  }
  // A merge has undone the deletion.
  if (isClaimDeleted(volume) && !claim.metadata.deletionTimestamp) return { type: 'unmark' };
  if (claim.spec?.volumeName === volume.metadata.name) return phase(volume, 'Bound');
  if (!claim.spec?.volumeName) return { type: 'ask-claim' };
  const isMade = annotationOf(volume, ANNOTATION.provisionedBy) !== undefined && isReclaimedByDeletion(volume);
  const wasBound = ['Bound', 'Released', 'Failed'].includes(volume.status?.phase ?? '');
  return isMade || wasBound ? retained(volume, `uses the volume ${claim.spec.volumeName}`) : { type: 'unbind' };
}

const policyOf = ({ spec }: PersistentVolume) => spec?.persistentVolumeReclaimPolicy ?? 'Retain';

/** Others may write a reason too, and that stays. */
const isOwnReason = (reason: string | undefined) => reason === VOLUME_RETAINED || reason === WAITING_FOR_MAJORITY;

function phase({ status }: PersistentVolume, wanted: VolumePhase): VolumeStep {
  return status?.phase === wanted && !isOwnReason(status.reason) ? { type: 'none' } : { type: 'phase', phase: wanted };
}

function retained(volume: PersistentVolume, what: string): VolumeStep {
  const { metadata, spec, status } = volume;
  const deletes = isReclaimedByDeletion(volume);
  // Deleting the PersistentVolume is explicit too, and external provisioners wait for `Released`.
  if (deletes && metadata.deletionTimestamp)
    return status?.phase === 'Released' ? { type: 'none' } : { type: 'release' };
  // An earlier version released it, and changing its policy to `Delete` is still the way to reclaim it.
  if (!deletes && status?.phase === 'Released' && !status.reason && what === 'is gone') return { type: 'mark' };
  if (status?.phase === 'Failed' && status.reason !== VOLUME_RETAINED) return { type: 'none' };
  const wanted = deletes ? 'Failed' : 'Released';
  if (status?.phase === wanted && status.reason === VOLUME_RETAINED) return { type: 'none' };
  const message =
    `The claim ${spec?.claimRef?.namespace}/${spec?.claimRef?.name} ${what}, but no deletion is on record, so the ` +
    'data is kept. To use it, remove spec.claimRef and create a claim with this volumeName. To give it up, delete ' +
    'this PersistentVolume.';
  return { type: 'phase', phase: wanted, reason: VOLUME_RETAINED, message };
}

function released(volume: PersistentVolume, isOrphaned: boolean): VolumeStep {
  const { phase: now, reason } = volume.status ?? {};
  if (now === 'Failed' && reason !== VOLUME_RETAINED) return { type: 'none' };
  const policy = policyOf(volume);
  if (now !== 'Released' || isOwnReason(reason))
    return policy === 'Delete' ? { type: 'release' } : { type: 'phase', phase: 'Released' };
  if (policy === 'Retain') return { type: 'none' };
  if (policy === 'Delete') {
    // Whoever made it deletes it, and the object.
    const maker = annotationOf(volume, ANNOTATION.provisionedBy);
    if (maker === SKEIN_DRIVER && isOrphaned) return { type: 'forget' };
    if (maker !== undefined || volume.spec?.csi) return { type: 'none' };
    const message = 'Error getting deleter volume plugin for volume: no deletable volume plugin matched';
    return { type: 'phase', phase: 'Failed', reason: 'VolumeFailedDelete', message };
  }
  const message = 'No recycler plugin found for the volume!';
  return { type: 'phase', phase: 'Failed', reason: 'VolumeFailedRecycle', message };
}
