/** Rules of VolumeAttributesClass, and of the fields by which claims and volumes name one. */
import { dns1123Subdomain, qualifiedName } from '../names.js';
import { semanticEqual } from '../strategy/equality.js';
import type { PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec } from '../types/core-v1.js';
import type { VolumeAttributesClass } from '../types/storage-v1.js';
import type { FieldErrors } from './field-errors.js';
import type { Sent } from './sent.js';
import { validateParameters } from './storage.js';

const FIELD = 'spec.volumeAttributesClassName';

export function validateAttributesClass(
  errors: FieldErrors,
  { driverName, parameters = {} }: Sent<VolumeAttributesClass>,
): void {
  errors.requiredName('driverName', driverName?.toLowerCase(), qualifiedName);
  if (Object.keys(parameters).length === 0) errors.required('parameters', 'must contain at least one key/value pair');
  validateParameters(errors, parameters);
}

export function validateAttributesClassUpdate(
  errors: FieldErrors,
  object: Sent<VolumeAttributesClass>,
  old: Sent<VolumeAttributesClass>,
): void {
  for (const field of ['driverName', 'parameters'] as const) {
    if (!semanticEqual(object[field], old[field])) errors.forbidden(field, `updates to ${field} are forbidden.`);
  }
}

/** A claim can take back a class only as long as none has been applied. */
export function validateClaimAttributesUpdate(
  errors: FieldErrors,
  { spec }: Sent<PersistentVolumeClaim>,
  old: Sent<PersistentVolumeClaim>,
): void {
  const name = spec?.volumeAttributesClassName;
  if (
    name ||
    name === old.spec?.volumeAttributesClassName ||
    old.status?.currentVolumeAttributesClassName === undefined
  )
    return;
  const what = name === undefined ? 'nil' : 'empty string';
  errors.forbidden(FIELD, `update to ${what} is forbidden when status.currentVolumeAttributesClassName is not nil`);
}

export function validateVolumeAttributes(
  errors: FieldErrors,
  { volumeAttributesClassName: name, csi }: Sent<PersistentVolumeSpec>,
): void {
  if (name === undefined) return;
  errors.requiredName(FIELD, name, dns1123Subdomain, 'an empty string is disallowed');
  if (csi === undefined) errors.required('spec.csi', 'has to be specified when using volumeAttributesClassName');
}

export function validateVolumeAttributesUpdate(
  errors: FieldErrors,
  spec: Sent<PersistentVolumeSpec> | undefined,
  old: Sent<PersistentVolume>,
): void {
  if (spec?.volumeAttributesClassName !== undefined || old.spec?.volumeAttributesClassName === undefined) return;
  errors.forbidden(FIELD, 'update from non-nil value to nil is forbidden');
}
