/** The CustomResourceDefinitions of backups. A cluster has them only once a backup is scheduled. */
import type { KubeObject } from '../object.js';
import type { ResourceRef } from '../resource.js';
import { BACKUP_GROUP, BACKUPRESTORES, BACKUPSCHEDULES, RETENTION_PERIODS } from './resources.js';

const text = (description: string, maxLength = 253) => ({ type: 'string', description, minLength: 1, maxLength });
const flag = (description: string) => ({ type: 'boolean', description });
const count = (description: string) => ({ type: 'integer', description, minimum: 0, maximum: 10_000 });
const object = (description: string, properties: object, ...required: readonly string[]) => ({
  type: 'object',
  description,
  properties,
  ...(required.length > 0 ? { required } : {}),
});
const rule = (expression: string, message: string) => ({ 'x-kubernetes-validations': [{ rule: expression, message }] });

const target = object(
  'The restic repository.',
  {
    url: text('s3:https://HOST/BUCKET[/PREFIX], sftp:USER@HOST:PATH or sftp://USER@HOST:PORT/PATH.', 1024),
    secretName: text('A Secret in kube-system with passphrase, and accessKeyId and secretAccessKey or sshKey.'),
    region: text('The S3 region.', 64),
    caBundle: text('PEM certificates that the S3 server is verified with.', 65_536),
    hostKey: text("The SFTP server's public host keys, one a line.", 16_384),
  },
  'url',
  'secretName',
);

const scheduleSpec = object(
  'When and where to back up.',
  {
    schedule: text('When to back up, in cron format.'),
    trialSchedule: text('When to try a restore, in cron format, or "never". Default: @weekly.'),
    timeZone: text('The time zone of both schedules. Default: UTC.'),
    target,
    retention: object(
      'Which complete backups to keep. Default: the last 3, 7 daily, 4 weekly and 6 monthly ones.',
      Object.fromEntries(RETENTION_PERIODS.map((period) => [period, count(`As restic's --keep-${period}.`)])),
    ),
    withCA: flag("Include the cluster's keys, so that certificates and tokens stay valid after a restore."),
    suspend: flag('Start nothing by schedule.'),
  },
  'schedule',
  'target',
);

const restoreSpec = {
  ...object(
    'What to restore.',
    {
      target,
      backup: text('The id of the backup. Default: the newest that has all of what is restored.'),
      namespace: text('The namespace in the backup.', 63),
      claim: text('Restore only this claim.'),
      toNamespace: text('Restore into this namespace.', 63),
      toClaim: text('Restore the claim under this name.'),
      minNodes: count('Place no volume before so many nodes are ready.'),
    },
    'target',
  ),
  ...rule('!has(self.toClaim) || has(self.claim)', 'toClaim needs claim'),
};

type Column = readonly [name: string, jsonPath: string, type?: string];

function define({ resource, kind }: ResourceRef, description: string, spec: object, columns: Column[]): KubeObject {
  const status = { type: 'object', description: 'Written by skein.', 'x-kubernetes-preserve-unknown-fields': true };
  // The name becomes a restic tag, and part of the name of a Secret.
  const metadata = { type: 'object', properties: { name: { type: 'string', maxLength: 63 } } };
  const version = {
    name: 'v1',
    served: true,
    storage: true,
    schema: { openAPIV3Schema: object(description, { metadata, spec, status }, 'spec') },
    subresources: { status: {} },
    additionalPrinterColumns: [...columns, ['Age', '.metadata.creationTimestamp', 'date'] as Column].map(
      ([name, jsonPath, type = 'string']) => ({ name, jsonPath, type }),
    ),
  };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${resource}.${BACKUP_GROUP}` },
    spec: {
      group: BACKUP_GROUP,
      scope: 'Cluster',
      names: { kind, listKind: `${kind}List`, plural: resource, singular: kind.toLowerCase() },
      versions: [version],
    },
  } as KubeObject;
}

/** Schedules last: their definition starts the controllers. */
export const BACKUP_DEFINITIONS: readonly KubeObject[] = [
  define(BACKUPRESTORES, 'Restores a claim or a namespace from a backup.', restoreSpec, [
    ['Phase', '.status.phase'],
    ['Backup', '.status.backup'],
    ['Message', '.status.message'],
  ]),
  define(BACKUPSCHEDULES, "Backs up the cluster's objects, volumes and images to a restic repository.", scheduleSpec, [
    ['Schedule', '.spec.schedule'],
    ['Suspend', '.spec.suspend', 'boolean'],
    ['Last Run', '.status.lastRun.result'],
    ['Last Good', '.status.lastGoodTime', 'date'],
    ['Last Good Trial', '.status.lastGoodTrialTime', 'date'],
  ]),
];
