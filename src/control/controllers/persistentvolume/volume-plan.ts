/**
 * What is to be done about one volume (upstream's `syncVolume`). Pure.
 *
 * | volume | next |
 * |---|---|
 * | meant for nobody, or for a claim that is not there yet | `Available` |
 * | its claim names it | `Bound` |
 * | its claim names none yet | nothing: the claim is looked at |
 * | its claim is gone, or another of the same name | `Released`; then as its reclaim policy says |
 * | its claim has another volume | let go of, or `Released` if it was made for the claim |
 */
import { annotationOf, ANNOTATION, DATA_FINALIZER, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';

export type VolumePhase = 'Available' | 'Bound' | 'Released' | 'Failed';

export type VolumeStep =
  | { readonly type: 'none' }
  | { readonly type: 'phase'; readonly phase: VolumePhase; readonly reason?: string; readonly message?: string }
  /** The claim decides. */
  | { readonly type: 'ask-claim' }
  | { readonly type: 'unbind' }
  /** The volume and what it stands for have gone: nobody is left who would delete it. */
  | { readonly type: 'forget' };

/** @param isOrphaned the only node that has the volume is no longer part of the cluster. */
export function planVolume(
  volume: PersistentVolume,
  claim: PersistentVolumeClaim | undefined,
  isOrphaned = false,
): VolumeStep {
  const { claimRef } = volume.spec ?? {};
  const { deletionTimestamp, finalizers = [] } = volume.metadata;
  if (isOrphaned && deletionTimestamp && finalizers.includes(DATA_FINALIZER)) return { type: 'forget' };
  if (!claimRef) return phase(volume, 'Available');
  if (!claimRef.uid) return claim ? { type: 'ask-claim' } : phase(volume, 'Available');
  if (!claim || claim.metadata.uid !== claimRef.uid) return released(volume, isOrphaned);
  if (claim.spec?.volumeName === volume.metadata.name) return phase(volume, 'Bound');
  if (!claim.spec?.volumeName) return { type: 'ask-claim' };
  const made = annotationOf(volume, ANNOTATION.provisionedBy) !== undefined;
  return made && policyOf(volume) === 'Delete' ? released(volume, isOrphaned) : { type: 'unbind' };
}

const policyOf = ({ spec }: PersistentVolume) => spec?.persistentVolumeReclaimPolicy ?? 'Retain';

function phase(volume: PersistentVolume, wanted: VolumePhase): VolumeStep {
  return volume.status?.phase === wanted ? { type: 'none' } : { type: 'phase', phase: wanted };
}

function released(volume: PersistentVolume, isOrphaned: boolean): VolumeStep {
  const now = volume.status?.phase;
  if (now !== 'Released' && now !== 'Failed') return { type: 'phase', phase: 'Released' };
  if (now === 'Failed') return { type: 'none' };
  const policy = policyOf(volume);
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
