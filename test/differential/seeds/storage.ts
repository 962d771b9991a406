/** Seeds of claims, volumes and CSI's kinds. */
import { T, labels, selector, term, disks, claim, volume, secret } from './parts.js';
import { seedList } from './seed.js';

const { seeds, kind, more, rebase } = seedList();
export const STORAGE_SEEDS = seeds;

kind(
  'v1',
  'PersistentVolumeClaim',
  { spec: claim },
  {
    also: {
      'spec.accessModes': [['ReadWriteOncePod', 'ReadWriteOnce']],
      'metadata.annotations': [{ 'volume.beta.kubernetes.io/storage-class': 'c' }],
    },
    status: {
      phase: 'Bound',
      accessModes: ['ReadWriteOnce'],
      capacity: { storage: '1Gi' },
      allocatedResources: { storage: '1Gi' },
      allocatedResourceStatuses: { storage: 'NodeResizePending' },
    },
  },
);
more('source', { spec: { selector, dataSource: { kind: 'PersistentVolumeClaim', name: 'r' } } });
more('sourceref', { spec: { dataSourceRef: { apiGroup: 'example.com', kind: 'K', name: 'r' } } });
kind(
  'v1',
  'PersistentVolume',
  { spec: { ...volume, csi: { driver: 'd.example', volumeHandle: 'h', nodeStageSecretRef: secret } } },
  { status: { phase: 'Available' }, ignore: /lastPhaseTransitionTime/ },
);
rebase({ spec: volume });
more('local', {
  spec: {
    local: { path: '/p' },
    nodeAffinity: { required: { nodeSelectorTerms: [term] } },
    persistentVolumeReclaimPolicy: 'Retain',
    mountOptions: ['o'],
  },
});
for (const [name, source] of Object.entries(disks)) more(name, { spec: { [name]: source } }, { update: false });
kind('storage.k8s.io/v1', 'StorageClass', {
  provisioner: 'example.com/p',
  parameters: labels,
  allowedTopologies: [{ matchLabelExpressions: [{ key: 'k', values: ['v'] }] }],
});
kind('storage.k8s.io/v1', 'CSIDriver', {
  spec: { tokenRequests: [{ audience: 'a', expirationSeconds: 600 }], volumeLifecycleModes: ['Persistent'] },
});
kind('storage.k8s.io/v1', 'CSINode', {
  spec: { drivers: [{ name: 'd.example', nodeID: 'n', topologyKeys: ['k'], allocatable: { count: 1 } }] },
});
kind('storage.k8s.io/v1', 'CSIStorageCapacity', {
  storageClassName: 's',
  capacity: '1Gi',
  maximumVolumeSize: '1Gi',
  nodeTopology: selector,
});
kind(
  'storage.k8s.io/v1',
  'VolumeAttachment',
  { spec: { attacher: 'd.example', nodeName: 'n', source: { persistentVolumeName: 'v' } } },
  { status: { attached: true, attachmentMetadata: labels, attachError: { message: 'm', time: T } } },
);
