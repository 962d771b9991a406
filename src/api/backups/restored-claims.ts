/**
 * A claim that is restored names its BackupRestore as `dataSourceRef`, and stays Pending until its data is on its node.
 * Any user can write that reference, so it grants nothing: the restore's status lists the claims that get data. Pure.
 */
import { grantedOf, requestOf } from '../storage/claims.js';
import type { PersistentVolumeClaim } from '../types/core-v1.js';
import { BACKUP_GROUP, BACKUPRESTORES } from './resources.js';

export const isRestoredClaim = ({ spec }: PersistentVolumeClaim): boolean =>
  spec?.dataSourceRef?.apiGroup === BACKUP_GROUP && spec.dataSourceRef.kind === BACKUPRESTORES.kind;

const BINDING_PREFIXES = [
  'pv.kubernetes.io/',
  'volume.kubernetes.io/',
  'volume.beta.kubernetes.io/storage-provisioner',
];

/** An expansion that no machine had room for would keep the claim from being restored. */
function sizeItHad(claim: PersistentVolumeClaim): PersistentVolumeClaim['spec'] {
  const storage = claim.status?.capacity?.['storage'];
  if (storage === undefined || grantedOf(claim).compare(requestOf(claim)) >= 0) return {};
  const { resources } = claim.spec ?? {};
  return { resources: { ...resources, requests: { ...resources?.requests, storage } } };
}

/** The claim as before it was bound. With `restore` it waits for its data, and without it gets an empty volume. */
export function unboundClaim(claim: PersistentVolumeClaim, restore: string | undefined): PersistentVolumeClaim {
  const {
    volumeName: _volume,
    dataSource: _source,
    dataSourceRef: _ref,
    selector: _selector,
    ...spec
  } = claim.spec ?? {};
  const annotations = Object.entries(claim.metadata.annotations ?? {}).filter(
    ([key]) => !BINDING_PREFIXES.some((prefix) => key.startsWith(prefix)),
  );
  const source =
    restore === undefined ? undefined : { apiGroup: BACKUP_GROUP, kind: BACKUPRESTORES.kind, name: restore };
  // A claim that is being deleted gets no volume.
  const { deletionTimestamp: _when, deletionGracePeriodSeconds: _grace, ...metadata } = claim.metadata;
  return {
    ...claim,
    metadata: { ...metadata, annotations: Object.fromEntries(annotations) },
    spec: { ...spec, ...sizeItHad(claim), ...(source ? { dataSource: source, dataSourceRef: source } : {}) },
    status: { phase: 'Pending' },
  };
}
