/** The objects of a backup, and what becomes of each claim's data. Pure. */
import { controllerOf, type KubeObject } from '../object.js';
import type { ResourceRef } from '../resource.js';
import { annotationOf, boundVolumeOf, isFullyBound, SKEIN_DRIVER } from '../storage/claims.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../types/core-v1.js';
import { BACKUP_ANNOTATION } from './resources.js';
import { isRestoredClaim } from './restored-claims.js';

export interface StoredObject {
  readonly group: string;
  readonly resource: string;
  readonly object: KubeObject;
}

export const isOf = (stored: Omit<StoredObject, 'object'>, { group, resource }: ResourceRef): boolean =>
  stored.group === group && stored.resource === resource;

export const objectsOf = <T extends KubeObject>(all: readonly StoredObject[], resource: ResourceRef): T[] =>
  all.filter((stored) => isOf(stored, resource)).map(({ object }) => object as T);

export type ClaimData =
  | 'saved'
  /** The claim is skipped by its annotation, and is restored empty. */
  | 'skipped'
  /** The claim is deleted with its pod. */
  | 'transient'
  /** An external system keeps the data: a CSI driver, an NFS server. */
  | 'foreign'
  | 'restoring'
  /** The claim was bound, but its PersistentVolume is gone or belongs to another claim. */
  | 'lost'
  | 'unbound';

export function claimClassifier(volumes: readonly PersistentVolume[]): (claim: PersistentVolumeClaim) => ClaimData {
  const byName = new Map(volumes.map((volume) => [volume.metadata.name, volume]));
  return (claim) => {
    if (controllerOf(claim)?.kind === 'Pod') return 'transient';
    const volume = boundVolumeOf(claim, (name) => byName.get(name));
    if (!volume && isFullyBound(claim)) return 'lost';
    if (!volume) return isRestoredClaim(claim) ? 'restoring' : 'unbound';
    if (volume.spec?.csi?.driver !== SKEIN_DRIVER) return 'foreign';
    // A Terminating claim counts: its pod may go on writing for months.
    return annotationOf(claim, BACKUP_ANNOTATION.skip) === 'true' ? 'skipped' : 'saved';
  };
}
