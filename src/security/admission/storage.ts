/**
 * DefaultStorageClass, StorageObjectInUseProtection, PersistentVolumeClaimResize, and the attributes of skein's own
 * volumes.
 */
import { ownValue } from '../../base/own-value.js';
import { forbidden } from '../../api/errors.js';
import { amountsOf } from '../../api/quota/amounts.js';
import { namesStorageClass, storageClassOf } from '../../api/quota/usage.js';
import { ATTRIBUTES_CLASS_FINALIZER, NO_ATTRIBUTES_TEXT } from '../../api/storage/attributes-classes.js';
import { SKEIN_DRIVER } from '../../api/storage/claims.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { StorageClass } from '../../api/types/storage-v1.js';
import type { AdmissionAttributes, AdmissionPlugin } from './admission.js';
import { DEFAULT_CLASS_ANNOTATIONS, newestDefault } from '../../api/default-object.js';

const CLAIMS = { group: '', resource: 'persistentvolumeclaims' };

const isCreation = ({ operation, group, subresource }: AdmissionAttributes) =>
  operation === 'CREATE' && group === '' && subresource === '';

/** A claim that names no class gets the newest default class, if there is one. */
export const defaultStorageClass: AdmissionPlugin = {
  name: 'DefaultStorageClass',
  handles: (attributes) => attributes.resource === CLAIMS.resource && isCreation(attributes),
  admit({ object }, lookups) {
    const claim = object as PersistentVolumeClaim;
    if (claim.spec === undefined || namesStorageClass(claim)) return;
    const classes = lookups.list('storage.k8s.io', 'storageclasses') as readonly StorageClass[];
    const found = newestDefault(classes, DEFAULT_CLASS_ANNOTATIONS);
    if (found?.metadata.name !== undefined) claim.spec.storageClassName = found.metadata.name;
  },
};

const PROTECTION: Readonly<Record<string, string>> = {
  '/persistentvolumeclaims': 'kubernetes.io/pvc-protection',
  '/persistentvolumes': 'kubernetes.io/pv-protection',
  'storage.k8s.io/volumeattributesclasses': ATTRIBUTES_CLASS_FINALIZER,
};

/** Volumes, claims and attributes classes stay while they are used; their controllers take the finalizers away. */
export const storageObjectInUseProtection: AdmissionPlugin = {
  name: 'StorageObjectInUseProtection',
  handles: ({ operation, group, resource, subresource }) =>
    operation === 'CREATE' && subresource === '' && ownValue(PROTECTION, `${group}/${resource}`) !== undefined,
  admit({ object, group, resource }) {
    const finalizer = ownValue(PROTECTION, `${group}/${resource}`);
    if (object === undefined || finalizer === undefined) return;
    const present = object.metadata.finalizers ?? [];
    if (!present.includes(finalizer)) object.metadata.finalizers = [...present, finalizer];
  },
};

/** A claim grows only where its class lets it. */
export const persistentVolumeClaimResize: AdmissionPlugin = {
  name: 'PersistentVolumeClaimResize',
  handles: ({ operation, group, resource, subresource }) =>
    operation === 'UPDATE' && resource === CLAIMS.resource && group === '' && subresource === '',
  validate({ object, oldObject, name }, lookups) {
    const [claim, old] = [object as PersistentVolumeClaim, oldObject as PersistentVolumeClaim];
    const sizeOf = ({ spec }: PersistentVolumeClaim) => amountsOf(spec?.resources?.requests).get('storage');
    const [size, before] = [sizeOf(claim), sizeOf(old)];
    if (size === undefined || before === undefined || size.compare(before) <= 0) return;
    if (old.status?.phase !== 'Bound') {
      throw forbidden(CLAIMS, name, 'Only bound persistent volume claims can be expanded');
    }
    const className = storageClassOf(claim);
    const found =
      className === ''
        ? undefined
        : (lookups.get('storage.k8s.io', 'storageclasses', '', className) as StorageClass | undefined);
    if (found?.allowVolumeExpansion === true) return;
    throw forbidden(
      CLAIMS,
      name,
      'only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize',
    );
  },
};

/** Nothing would ever apply a VolumeAttributesClass to one of skein's own volumes, so asking for it is refused. */
export const ownVolumeAttributes: AdmissionPlugin = {
  name: 'OwnVolumeAttributes',
  handles: ({ group, resource, subresource }) => resource === CLAIMS.resource && group === '' && subresource === '',
  validate({ object, oldObject, name }, lookups) {
    const [claim, old] = [object, oldObject] as (PersistentVolumeClaim | undefined)[];
    const { volumeAttributesClassName: wanted, volumeName } = claim?.spec ?? {};
    if (!claim || !wanted || wanted === old?.spec?.volumeAttributesClassName) return;
    const driver = volumeName
      ? (lookups.get('', 'persistentvolumes', '', volumeName) as PersistentVolume | undefined)?.spec?.csi?.driver
      : (lookups.get('storage.k8s.io', 'storageclasses', '', storageClassOf(claim)) as StorageClass | undefined)
          ?.provisioner;
    if (driver === SKEIN_DRIVER) throw forbidden(CLAIMS, name, NO_ATTRIBUTES_TEXT);
  },
};
