/**
 * The definitions of `snapshot.storage.k8s.io/v1`, which upstream leaves to users to install, and a class for skein's
 * own volumes. They are created if missing; those that a user installed are kept.
 */
import type { KubeObject } from '../../../api/object.js';
import { DEFAULT_SNAPSHOT_CLASS, type VolumeSnapshotClass } from '../../../api/storage/snapshots.js';
import { SKEIN_DRIVER } from '../../../api/storage/claims.js';

const GROUP = 'snapshot.storage.k8s.io';
const text = { type: 'string' };
const flag = { type: 'boolean' };
const time = { type: 'string', format: 'date-time' };
const int64 = { type: 'integer', format: 'int64' };
const error = { type: 'object', properties: { message: text, time } };
const size = {
  anyOf: [{ type: 'integer' }, { type: 'string' }],
  pattern:
    '^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$',
  'x-kubernetes-int-or-string': true,
};
const policy = { type: 'string', enum: ['Delete', 'Retain'] };
const object = (properties: object, ...required: readonly string[]) => ({
  type: 'object',
  properties,
  ...(required.length > 0 ? { required } : {}),
});

type Column = readonly [name: string, jsonPath: string, type?: string];

interface Definition {
  readonly kind: string;
  readonly plural: string;
  readonly shortNames: readonly string[];
  readonly namespaced?: boolean;
  readonly status?: object;
  readonly fields: object;
  readonly required: readonly string[];
  readonly columns: readonly Column[];
}

const define = ({ kind, plural, shortNames, namespaced, status, fields, required, columns }: Definition): KubeObject =>
  ({
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: {
      name: `${plural}.${GROUP}`,
      annotations: { 'api-approved.kubernetes.io': 'https://github.com/kubernetes-csi/external-snapshotter/pull/814' },
    },
    spec: {
      group: GROUP,
      scope: namespaced ? 'Namespaced' : 'Cluster',
      names: { kind, listKind: `${kind}List`, plural, singular: kind.toLowerCase(), shortNames },
      versions: [
        {
          name: 'v1',
          served: true,
          storage: true,
          schema: {
            openAPIV3Schema: object(
              { apiVersion: text, kind: text, metadata: { type: 'object' }, ...fields, ...(status ? { status } : {}) },
              ...required,
            ),
          },
          ...(status ? { subresources: { status: {} } } : {}),
          additionalPrinterColumns: [...columns, ['Age', '.metadata.creationTimestamp', 'date'] as Column].map(
            ([name, jsonPath, type = 'string']) => ({ name, jsonPath, type }),
          ),
        },
      ],
    },
  }) as unknown as KubeObject;

export const SNAPSHOT_DEFINITIONS: readonly KubeObject[] = [
  define({
    kind: 'VolumeSnapshotClass',
    plural: 'volumesnapshotclasses',
    shortNames: ['vsclass', 'vsclasses'],
    fields: { driver: text, deletionPolicy: policy, parameters: { type: 'object', additionalProperties: text } },
    required: ['driver', 'deletionPolicy'],
    columns: [
      ['Driver', '.driver'],
      ['DeletionPolicy', '.deletionPolicy'],
    ],
  }),
  define({
    kind: 'VolumeSnapshotContent',
    plural: 'volumesnapshotcontents',
    shortNames: ['vsc', 'vscs'],
    fields: {
      spec: object(
        {
          deletionPolicy: policy,
          driver: text,
          source: object({ snapshotHandle: text, volumeHandle: text }),
          sourceVolumeMode: text,
          volumeSnapshotClassName: text,
          volumeSnapshotRef: object({
            apiVersion: text,
            fieldPath: text,
            kind: text,
            name: text,
            namespace: text,
            resourceVersion: text,
            uid: text,
          }),
        },
        'deletionPolicy',
        'driver',
        'source',
        'volumeSnapshotRef',
      ),
    },
    status: object({
      creationTime: int64,
      error,
      readyToUse: flag,
      restoreSize: { ...int64, minimum: 0 },
      snapshotHandle: text,
      volumeGroupSnapshotHandle: text,
    }),
    required: ['spec'],
    columns: [
      ['ReadyToUse', '.status.readyToUse', 'boolean'],
      ['RestoreSize', '.status.restoreSize', 'integer'],
      ['DeletionPolicy', '.spec.deletionPolicy'],
      ['Driver', '.spec.driver'],
      ['VolumeSnapshotClass', '.spec.volumeSnapshotClassName'],
      ['VolumeSnapshot', '.spec.volumeSnapshotRef.name'],
      ['VolumeSnapshotNamespace', '.spec.volumeSnapshotRef.namespace'],
    ],
  }),
  define({
    kind: 'VolumeSnapshot',
    plural: 'volumesnapshots',
    shortNames: ['vs'],
    namespaced: true,
    fields: {
      spec: object(
        {
          source: object({ persistentVolumeClaimName: text, volumeSnapshotContentName: text }),
          volumeSnapshotClassName: text,
        },
        'source',
      ),
    },
    status: object({
      boundVolumeSnapshotContentName: text,
      creationTime: time,
      error,
      readyToUse: flag,
      restoreSize: size,
      volumeGroupSnapshotName: text,
    }),
    required: ['spec'],
    columns: [
      ['ReadyToUse', '.status.readyToUse', 'boolean'],
      ['SourcePVC', '.spec.source.persistentVolumeClaimName'],
      ['SourceSnapshotContent', '.spec.source.volumeSnapshotContentName'],
      ['RestoreSize', '.status.restoreSize'],
      ['SnapshotClass', '.spec.volumeSnapshotClassName'],
      ['SnapshotContent', '.status.boundVolumeSnapshotContentName'],
      ['CreationTime', '.status.creationTime', 'date'],
    ],
  }),
];

export const SNAPSHOT_CLASS: VolumeSnapshotClass = {
  apiVersion: `${GROUP}/v1`,
  kind: 'VolumeSnapshotClass',
  metadata: { name: 'skein', annotations: { [DEFAULT_SNAPSHOT_CLASS]: 'true' } },
  driver: SKEIN_DRIVER,
  deletionPolicy: 'Delete',
};
