/** Rules of PersistentVolumes. */
import { dns1123Label, dns1123Subdomain } from '../names.js';
import { semanticEqual, strictEqual } from '../strategy/equality.js';
import type { PersistentVolume, PersistentVolumeSpec } from '../types/core-v1.js';
import { validateAccessModes, validatePositive, VOLUME_MODES } from './claims.js';
import { lineDifference } from './difference.js';
import { type FieldErrors } from './field-errors.js';
import { validateNodeSelector } from './node-selector.js';
import type { Sent } from './sent.js';
import { validateDriverName } from './storage.js';
import { validateVolumeAttributes, validateVolumeAttributesUpdate } from './volume-attributes.js';
import { sourcesOf, validateVolumeSource } from './volume-sources.js';

const CSI_SECRETS = [
  'controllerPublishSecretRef',
  'controllerExpandSecretRef',
  'nodePublishSecretRef',
  'nodeExpandSecretRef',
] as const;

function validateCsi(errors: FieldErrors, csi: NonNullable<Sent<PersistentVolumeSpec>['csi']>): void {
  validateDriverName(errors, 'spec.csi.driver', csi.driver ?? '');
  errors.present('spec.csi.volumeHandle', csi.volumeHandle);
  for (const field of CSI_SECRETS) {
    if (csi[field] === undefined) continue;
    errors.requiredName(`spec.csi.${field}.name`, csi[field].name, dns1123Subdomain);
    errors.requiredName(`spec.csi.${field}.namespace`, csi[field].namespace, dns1123Label);
  }
}

function validateVolumeSpec(errors: FieldErrors, spec: Sent<PersistentVolumeSpec>): void {
  const { accessModes = [], capacity = {} } = spec;
  if (accessModes.length === 0) errors.required('spec.accessModes');
  validateAccessModes(errors, 'spec.accessModes', accessModes);
  const resources = Object.keys(capacity);
  if (resources.length === 0) errors.required('spec.capacity');
  if (capacity['storage'] === undefined || resources.length > 1) {
    errors.notSupported('spec.capacity', spec.capacity, ['storage']);
  }
  for (const [name, amount] of Object.entries(capacity)) {
    if (amount !== undefined) validatePositive(errors, `spec.capacity[${name}]`, amount);
  }
  const policy = spec.persistentVolumeReclaimPolicy;
  if (policy) errors.oneOf('spec.persistentVolumeReclaimPolicy', policy, ['Delete', 'Recycle', 'Retain']);
  if (spec.nodeAffinity !== undefined) {
    if (spec.nodeAffinity.required === undefined) {
      errors.required('spec.nodeAffinity.required', 'must specify required node constraints');
    } else validateNodeSelector(errors, 'spec.nodeAffinity.required', spec.nodeAffinity.required);
  }
  const { csi, local } = validateVolumeSource(errors, 'spec', spec, true);
  if (csi !== undefined) validateCsi(errors, csi);
  if (local && !spec.nodeAffinity) errors.required('spec.nodeAffinity', 'Local volume requires node affinity');
  if (spec.volumeAttributesClassName !== undefined) {
    const at = 'spec.volumeAttributesClassName';
    errors.requiredName(at, spec.volumeAttributesClassName, dns1123Subdomain, 'an empty string is disallowed');
    if (!spec.csi) errors.required('spec.csi', 'has to be specified when using volumeAttributesClassName');
  }
  if (spec.hostPath?.path === '/' && policy === 'Recycle') {
    const text = "may not be 'recycle' for a hostPath mount of '/'";
    errors.forbidden('spec.persistentVolumeReclaimPolicy', text);
  }
  errors.optionalName('spec.storageClassName', spec.storageClassName, dns1123Subdomain);
  validateVolumeAttributes(errors, spec);
  errors.oneOf('spec.volumeMode', spec.volumeMode, VOLUME_MODES);
}

export function validateVolume(errors: FieldErrors, { spec }: Sent<PersistentVolume>): void {
  validateVolumeSpec(errors, spec ?? {});
}

const sourceOf = (spec: Sent<PersistentVolumeSpec> = {}) =>
  Object.fromEntries(sourcesOf(spec).map((name) => [name, spec[name as keyof PersistentVolumeSpec]]));

export function validateVolumeUpdate(
  errors: FieldErrors,
  { spec }: Sent<PersistentVolume>,
  old: Sent<PersistentVolume>,
): void {
  const [now, before] = [sourceOf(spec), sourceOf(old.spec)];
  if (!strictEqual(now, before) || Object.keys(now).join() !== Object.keys(before).join()) {
    const text = `spec.persistentvolumesource is immutable after creation\n${lineDifference(now, before)}`;
    errors.forbidden('spec.persistentvolumesource', text);
  }
  validateVolumeAttributesUpdate(errors, spec, old);
  if (spec?.volumeMode !== old.spec?.volumeMode) errors.immutable('volumeMode', spec?.volumeMode);
  if (old.spec?.nodeAffinity !== undefined && !semanticEqual(spec?.nodeAffinity, old.spec.nodeAffinity)) {
    errors.immutable('nodeAffinity', spec?.nodeAffinity);
  }
}
