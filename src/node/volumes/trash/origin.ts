/** What the trash records about the claim of a volume. */
import type { TrashOrigin } from '../../../api/storage/trash.js';
import type { PersistentVolume } from '../../../api/types/core-v1.js';

export function originOf(volume: PersistentVolume | undefined): TrashOrigin | undefined {
  const { claimRef, storageClassName, capacity, accessModes } = volume?.spec ?? {};
  if (!claimRef?.namespace || !claimRef.name) return undefined;
  const storage = capacity?.['storage'];
  return {
    namespace: claimRef.namespace,
    name: claimRef.name,
    ...(claimRef.uid ? { uid: claimRef.uid } : {}),
    ...(storageClassName ? { storageClass: storageClassName } : {}),
    ...(storage === undefined ? {} : { capacity: String(storage) }),
    ...(accessModes ? { accessModes } : {}),
  };
}
