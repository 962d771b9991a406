/** The writes that make, complete and undo a binding. Each does nothing where there is nothing left to do. */
import { isDeepStrictEqual } from 'node:util';
import type { Stored } from '../../../api/object.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../api/resource.js';
import { ANNOTATION, annotationOf, grantedOf, isReservedFor } from '../../../api/storage/claims.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';

/** The volume's side: it refers to the claim, and is `Bound`. */
export async function bindVolume(
  client: Client,
  volume: Stored<PersistentVolume>,
  claim: Stored<PersistentVolumeClaim>,
): Promise<Stored<PersistentVolume>> {
  let bound = volume;
  const { namespace, name, uid, resourceVersion } = claim.metadata;
  if (!isReservedFor(volume, claim) || !volume.spec?.claimRef?.uid) {
    const chosen = volume.spec?.claimRef === undefined;
    const annotations = {
      ...volume.metadata.annotations,
      ...(chosen ? { [ANNOTATION.boundByController]: 'yes' } : {}),
    };
    const claimRef = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name, uid, resourceVersion };
    bound = await client.update(PERSISTENTVOLUMES, {
      ...volume,
      metadata: { ...volume.metadata, annotations },
      spec: { ...volume.spec, claimRef },
    });
  }
  if (bound.status?.phase === 'Bound') return bound;
  return client.updateStatus(PERSISTENTVOLUMES, { ...bound, status: { phase: 'Bound' } });
}

/** Binds the claim's side: the claim names the volume and reports its properties. */
export async function bindClaim(
  client: Client,
  claim: PersistentVolumeClaim,
  volume: Stored<PersistentVolume>,
): Promise<PersistentVolumeClaim> {
  let bound = claim;
  const { name } = volume.metadata;
  if (claim.spec?.volumeName !== name || annotationOf(claim, ANNOTATION.bindCompleted) === undefined) {
    const annotations = {
      ...claim.metadata.annotations,
      [ANNOTATION.bindCompleted]: 'yes',
      ...(claim.spec?.volumeName ? {} : { [ANNOTATION.boundByController]: 'yes' }),
    };
    bound = await client.update(PERSISTENTVOLUMECLAIMS, {
      ...claim,
      metadata: { ...claim.metadata, annotations },
      spec: { ...claim.spec, volumeName: name },
    });
  }
  const accessModes = volume.spec?.accessModes ?? [];
  const storage = volume.spec?.capacity?.['storage'];
  // Once bound, only a finished expansion changes the capacity.
  const granted = bound.status?.phase === 'Bound' && !grantedOf(bound).isZero;
  const capacity = granted || storage === undefined ? (bound.status?.capacity ?? {}) : { storage };
  // Once the claim is bound, the driver's resizer reports which class the volume has.
  const attributes = bound.status?.phase === 'Bound' ? undefined : volume.spec?.volumeAttributesClassName;
  const current = attributes === undefined ? {} : { currentVolumeAttributesClassName: attributes };
  const status = { ...bound.status, phase: 'Bound' as const, accessModes, capacity, ...current };
  if (isDeepStrictEqual(status, bound.status)) return bound;
  return client.updateStatus(PERSISTENTVOLUMECLAIMS, { ...bound, status });
}

export async function setPhase(client: Client, claim: PersistentVolumeClaim, phase: 'Pending' | 'Lost'): Promise<void> {
  if (claim.status?.phase === phase) return;
  const status = phase === 'Lost' ? { phase } : { ...claim.status, phase };
  await client.updateStatus(PERSISTENTVOLUMECLAIMS, { ...claim, status });
}

/** The claim of the volume has another: this one is free again, or as free as its maker left it. */
export async function unbind(client: Client, volume: PersistentVolume): Promise<void> {
  const { claimRef, ...rest } = volume.spec ?? {};
  if (!claimRef) return;
  const { [ANNOTATION.boundByController]: byController, ...annotations } = volume.metadata.annotations ?? {};
  const { uid: _, resourceVersion: __, ...meant } = claimRef;
  const freed = await client.update(PERSISTENTVOLUMES, {
    ...volume,
    metadata: { ...volume.metadata, annotations },
    spec: byController === undefined ? { ...rest, claimRef: meant } : rest,
  });
  await client.updateStatus(PERSISTENTVOLUMES, { ...freed, status: { phase: 'Available' } });
}
