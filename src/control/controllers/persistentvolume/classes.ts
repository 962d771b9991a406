/**
 * The storage classes that every cluster has. A deleted one is recreated; to use another default, mark that class as
 * the default.
 */
import { SKEIN_DRIVER } from '../../../api/storage/claims.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';

const skeinClass = (
  name: string,
  annotations: Record<string, string>,
  parameters: Record<string, string>,
): StorageClass => ({
  apiVersion: 'storage.k8s.io/v1',
  kind: 'StorageClass',
  metadata: { name, annotations },
  provisioner: SKEIN_DRIVER,
  parameters,
  reclaimPolicy: 'Delete',
  volumeBindingMode: 'WaitForFirstConsumer',
  allowVolumeExpansion: true,
});

export const STORAGE_CLASSES: readonly StorageClass[] = [
  skeinClass('skein-local', { 'storageclass.kubernetes.io/is-default-class': 'true' }, {}),
  skeinClass('skein-replicated', {}, { copies: '1', syncSeconds: '5' }),
];
