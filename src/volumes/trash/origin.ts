/** What the trash records about the claim of a volume. */
import { detailsOf, recordedDetailsOf, type TrashOrigin } from '../../api/storage/trash.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';

export function originOf(
  volume: PersistentVolume | undefined,
  claims?: Lister<PersistentVolumeClaim>,
): TrashOrigin | undefined {
  const { claimRef, storageClassName, capacity, accessModes } = volume?.spec ?? {};
  if (!volume || !claimRef?.namespace || !claimRef.name) return undefined;
  const storage = capacity?.['storage'];
  const claim = claims?.get(claimRef.namespace, claimRef.name);
  return {
    ...(claim && claim.metadata.uid === claimRef.uid ? detailsOf(claim) : {}),
    ...recordedDetailsOf(volume),
    namespace: claimRef.namespace,
    name: claimRef.name,
    ...(claimRef.uid ? { uid: claimRef.uid } : {}),
    ...(storageClassName ? { storageClass: storageClassName } : {}),
    ...(storage === undefined ? {} : { capacity: String(storage) }),
    ...(accessModes ? { accessModes } : {}),
  };
}
