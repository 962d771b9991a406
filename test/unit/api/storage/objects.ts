/** Claims, volumes and classes for tests, each with only what differs from the usual. */
import type {
  PersistentVolume,
  PersistentVolumeClaim,
  PersistentVolumeClaimSpec,
  PersistentVolumeSpec,
  Pod,
} from '../../../../src/api/types/core-v1.js';
import type { StorageClass } from '../../../../src/api/types/storage-v1.js';
import { stored } from '../../../support/stored.js';

export const claim = (
  name: string,
  storage = '1Gi',
  spec: Partial<PersistentVolumeClaimSpec> = {},
  annotations: Record<string, string> = {},
) =>
  stored<PersistentVolumeClaim>({
    metadata: { namespace: 'ns', name, uid: `uid-${name}`, annotations },
    spec: {
      accessModes: ['ReadWriteOnce'],
      storageClassName: '',
      resources: { requests: { storage } },
      ...spec,
    },
  });

export const volume = (
  name: string,
  storage = '1Gi',
  spec: Partial<PersistentVolumeSpec> = {},
  metadata: Partial<PersistentVolume['metadata']> = {},
) =>
  stored<PersistentVolume>({
    metadata: { name, uid: `uid-${name}`, ...metadata },
    spec: { accessModes: ['ReadWriteOnce'], capacity: { storage }, hostPath: { path: `/data/${name}` }, ...spec },
    status: { phase: 'Available' },
  });

export const refersTo = (name: string, uid: string | undefined = `uid-${name}`) => ({
  claimRef: { kind: 'PersistentVolumeClaim', namespace: 'ns', name, ...(uid ? { uid } : {}) },
});

export const onNode = (...names: string[]): Partial<PersistentVolumeSpec> => ({
  nodeAffinity: {
    required: {
      nodeSelectorTerms: [{ matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: names }] }],
    },
  },
});

export const storageClass = (name: string, spec: Partial<StorageClass> = {}) =>
  stored<StorageClass>({
    metadata: { name },
    provisioner: 'volumes.skein.dev',
    volumeBindingMode: 'WaitForFirstConsumer',
    reclaimPolicy: 'Delete',
    ...spec,
  });

export const podWith = (name: string, ...claims: string[]) =>
  stored<Pod>({
    metadata: { namespace: 'ns', name, uid: `uid-${name}` },
    spec: {
      containers: [{ name: 'app', image: 'app:1' }],
      volumes: claims.map((claimName) => ({ name: claimName, persistentVolumeClaim: { claimName } })),
    },
  });
