/** Rules of the volume sources that pods and PersistentVolumes have in common. */
import { dns1123Label } from '../names.js';
import type { PersistentVolumeSpec, VolumeSource } from '../types/core-v1.js';
import type { FieldErrors } from './field-errors.js';
import type { Sent } from './sent.js';

type Sources = Sent<VolumeSource> | Sent<PersistentVolumeSpec>;

/** Every source with its fields that must not be empty. Of several sources, the first in this order counts. */
const REQUIRED: Readonly<Record<string, readonly string[]>> = {
  emptyDir: [],
  hostPath: ['path'],
  gitRepo: ['repository'],
  gcePersistentDisk: ['pdName'],
  awsElasticBlockStore: ['volumeID'],
  secret: ['secretName'],
  nfs: ['server', 'path'],
  iscsi: ['targetPortal', 'iqn'],
  glusterfs: ['endpoints', 'path'],
  flocker: [],
  persistentVolumeClaim: ['claimName'],
  rbd: ['monitors', 'image'],
  cinder: ['volumeID'],
  cephfs: ['monitors'],
  quobyte: ['registry', 'volume'],
  downwardAPI: [],
  fc: [],
  flexVolume: ['driver'],
  configMap: ['name'],
  azureFile: ['secretName', 'shareName'],
  vsphereVolume: ['volumePath'],
  photonPersistentDisk: ['pdID'],
  portworxVolume: ['volumeID'],
  azureDisk: ['diskName', 'diskURI'],
  local: ['path'],
  storageos: ['volumeName'],
  projected: [],
  scaleIO: ['gateway', 'system', 'volumeName'],
  csi: [],
  ephemeral: [],
  image: [],
};
const ORDER = Object.keys(REQUIRED);

const isEmpty = (value: unknown) => value === undefined || value === '' || (Array.isArray(value) && value.length === 0);

/** The sources that a volume names. */
export const sourcesOf = (volume: object): string[] =>
  Object.keys(volume)
    .filter((name) => Object.hasOwn(REQUIRED, name))
    .sort((a, b) => ORDER.indexOf(a) - ORDER.indexOf(b));

function validateIscsi(
  errors: FieldErrors,
  at: string,
  iscsi: NonNullable<Sources['iscsi']>,
  isPersistent: boolean,
): void {
  const text = isPersistent ? 'must be valid format' : 'must be valid format starting with iqn, eui, or naa';
  const check = (field: string, name: string | undefined) => {
    if (name && !/^(iqn|eui|naa)/.test(name)) errors.invalid(`${at}.${field}`, name, text);
  };
  check('iqn', iscsi.iqn);
  errors.between(`${at}.lun`, iscsi.lun, 0, 255);
  if ((iscsi.chapAuthDiscovery || iscsi.chapAuthSession) && !iscsi.secretRef) errors.required(`${at}.secretRef`);
  if (isPersistent && iscsi.secretRef) errors.present(`${at}.secretRef.name`, iscsi.secretRef.name);
  if (iscsi.initiatorName === '') errors.invalid(`${at}.initiatorname`, '', text);
  check('initiatorname', iscsi.initiatorName);
}

function validateFibreChannel(errors: FieldErrors, at: string, fc: NonNullable<Sources['fc']>): void {
  const { targetWWNs = [], wwids = [], lun } = fc;
  if (targetWWNs.length === 0) {
    if (wwids.length === 0)
      errors.required(`${at}.targetWWNs`, 'must specify either targetWWNs or wwids, but not both');
    return;
  }
  if (wwids.length > 0) {
    errors.invalid(`${at}.targetWWNs`, targetWWNs, 'targetWWNs and wwids can not be specified simultaneously');
  }
  if (lun === undefined) errors.required(`${at}.lun`, 'lun is required if targetWWNs is specified');
  errors.between(`${at}.lun`, lun, 0, 255);
}

function validateAzureDisk(errors: FieldErrors, at: string, disk: NonNullable<Sources['azureDisk']>): void {
  const { kind, diskURI = '' } = disk;
  const [prefix, form] =
    kind === 'Managed'
      ? [
          '/subscriptions/',
          '/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}',
        ]
      : ['https://', 'https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd'];
  if (!diskURI.startsWith(prefix)) errors.notSupported(`${at}.diskURI`, diskURI, [form]);
}

function validateDetails(errors: FieldErrors, at: string, source: Sources, isPersistent: boolean): void {
  const { hostPath, nfs, iscsi, fc, azureDisk, cinder, flocker, quobyte } = source;
  const { local, glusterfs, azureFile, cinder: persistentCinder } = source as Sent<PersistentVolumeSpec>;
  const path = (hostPath ?? local)?.path;
  if (path?.split('/').includes('..')) errors.invalid(`${at}.path`, path, "must not contain '..'");
  if (nfs && !nfs.path?.startsWith('/')) errors.invalid(`${at}.path`, nfs.path ?? '', 'must be an absolute path');
  const { partition } = source.gcePersistentDisk ?? source.awsElasticBlockStore ?? {};
  if (partition) errors.between(`${at}.partition`, partition, 1, 255);
  if (iscsi) validateIscsi(errors, at, iscsi, isPersistent);
  if (fc) validateFibreChannel(errors, at, fc);
  if (azureDisk) validateAzureDisk(errors, at, azureDisk);
  if (cinder?.secretRef) errors.present(`${at}.secretRef.name`, cinder.secretRef.name);
  if (isPersistent && persistentCinder?.secretRef) {
    errors.present(`${at}.secretRef.namespace`, persistentCinder.secretRef.namespace);
  }
  if (flocker && !flocker.datasetName && !flocker.datasetUUID) {
    errors.required(at, 'one of datasetName and datasetUUID is required');
  }
  if (quobyte?.registry?.split(',').some((pair) => !pair.includes(':'))) {
    errors.invalid(
      `${at}.registry`,
      quobyte.registry,
      'must be a host:port pair or multiple pairs separated by commas',
    );
  }
  errors.givenName(`${at}.endpointsNamespace`, glusterfs?.endpointsNamespace, dns1123Label);
  if (azureFile?.secretNamespace === '') errors.required(`${at}.secretNamespace`);
}

/** Checks that a volume has one source, and what is in it. Returns a volume with that source alone. */
export function validateVolumeSource<T extends Sources>(
  errors: FieldErrors,
  at: string,
  volume: T,
  isPersistent: boolean,
): Partial<T> {
  const [name, ...extra] = sourcesOf(volume);
  if (name === undefined) {
    errors.required(at, 'must specify a volume type');
    return {};
  }
  const source = (volume as Readonly<Record<string, Readonly<Record<string, unknown>> | undefined>>)[name];
  const field = `${at}.${name === 'gcePersistentDisk' ? 'persistentDisk' : name}`;
  for (const required of REQUIRED[name] ?? []) if (isEmpty(source?.[required])) errors.required(`${field}.${required}`);
  const alone = { [name]: source } as T;
  validateDetails(errors, field, alone, isPersistent);
  for (const other of extra) errors.forbidden(`${at}.${other}`, 'may not specify more than 1 volume type');
  return alone;
}
