/** Values that several seeds and scenarios use. */
import type { Doc } from '../documents.js';

export const T = '2020-01-01T00:00:00Z';
export const MT = '2020-01-01T00:00:00.000000Z';
export const labels = { a: 'b' };
export const ref = { name: 'r' };
export const selector = { matchLabels: labels, matchExpressions: [{ key: 'k', operator: 'In', values: ['v'] }] };
export const plain = { matchLabels: labels };
export const term = {
  matchExpressions: [{ key: 'k', operator: 'In', values: ['v'] }],
  matchFields: [{ key: 'metadata.name', operator: 'In', values: ['n'] }],
};
export const condition = { type: 'Ready', status: 'True', reason: 'Why', message: 'm', lastTransitionTime: T };
export const podSpec = { containers: [{ name: 'c', image: 'i:1' }] };
export const template = { metadata: { labels }, spec: podSpec };
export const IPS = [
  '1.2.3.4',
  '01.2.3.4',
  '::1',
  '2001:db8::1',
  '2001:DB8:0::1',
  '::ffff:1.2.3.4',
  '0.0.0.0',
  '127.0.0.1',
  '224.0.0.1',
  'fe80::1%e',
  '1.2.3.4/32',
];
export const CIDRS = [
  '1.2.3.4/8',
  '01.2.3.0/24',
  '0.0.0.0/0',
  '::/0',
  '2001:db8::/64',
  '1.2.3.4',
  ' 1.2.3.0/24',
  '1.2.3.0/33',
];
export const OPS = ['NotIn', 'Exists', 'DoesNotExist', 'Gt'];
export const items = [{ key: 'k', path: 'p', mode: 256 }];
export const disks = {
  hostPath: { path: '/h', type: 'Directory' },
  nfs: { server: 's', path: '/p' },
  iscsi: { targetPortal: 't', iqn: 'iqn.2001-04.com.example:s', lun: 1 },
  fc: { targetWWNs: ['w'], lun: 1 },
  rbd: { monitors: ['m'], image: 'i' },
  cephfs: { monitors: ['m'] },
  glusterfs: { endpoints: 'e', path: 'p' },
  awsElasticBlockStore: { volumeID: 'v' },
  gcePersistentDisk: { pdName: 'p' },
  azureDisk: { diskName: 'd', diskURI: 'https://d.example/d' },
  azureFile: { secretName: 's', shareName: 's' },
  flexVolume: { driver: 'd' },
  cinder: { volumeID: 'v' },
};
export const claim = {
  accessModes: ['ReadWriteOnce'],
  resources: { requests: { storage: '1Gi' } },
  storageClassName: 'none',
};
export const volume = { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'] };
export const secret = { name: 'r', namespace: 'n' };
export const rule = { apiGroups: [''], resources: ['pods'], verbs: ['get'] };
export const rbac = 'rbac.authorization.k8s.io';
export const definition = (plural: string, schema: Doc, version?: Doc) => ({
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: plural + '.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { plural, kind: plural.charAt(0).toUpperCase() + plural.slice(1, -1) },
    versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: schema }, ...version }],
  },
});
