/** Rules of PersistentVolumeClaims, and what they share with volumes. */
import { dns1123Label, dns1123Subdomain, qualifiedName } from '../names.js';
import { parseQuantity } from '../quantity.js';
import { strictEqual } from '../strategy/equality.js';
import type { PersistentVolumeClaim, PersistentVolumeClaimSpec } from '../types/core-v1.js';
import { lineDifference } from './difference.js';
import type { FieldErrors } from './field-errors.js';
import { validateLabelSelector } from './selectors.js';
import type { Sent } from './sent.js';
import { validateClaimAttributesUpdate } from './volume-attributes.js';

const ACCESS_MODES = ['ReadOnlyMany', 'ReadWriteMany', 'ReadWriteOnce', 'ReadWriteOncePod'];
export const VOLUME_MODES: readonly string[] = ['Block', 'Filesystem'];
const CLASS_ANNOTATION = 'volume.beta.kubernetes.io/storage-class';

export function validateAccessModes(errors: FieldErrors, at: string, modes: readonly string[]): void {
  for (const mode of modes) errors.oneOf(at, mode, ACCESS_MODES);
  if (modes.includes('ReadWriteOncePod') && modes.some((mode) => mode !== 'ReadWriteOncePod')) {
    errors.forbidden(at, 'may not use ReadWriteOncePod with other access modes');
  }
}

export function validatePositive(errors: FieldErrors, field: string, amount: string | number): void {
  if (parseQuantity(amount).nano <= 0n) errors.invalid(field, String(amount), 'must be greater than zero');
}

type Source = Sent<PersistentVolumeClaimSpec>['dataSourceRef'];

function validateDataSource(errors: FieldErrors, at: string, source: Source): void {
  if (source === undefined) return;
  errors.present(`${at}.name`, source.name);
  errors.present(`${at}.kind`, source.kind);
  if (!source.apiGroup && source.kind !== 'PersistentVolumeClaim') {
    const text = "must be 'PersistentVolumeClaim' when referencing the default apiGroup";
    errors.invalid(at, source.kind ?? '', text);
  }
  if (source.apiGroup) errors.check(`${at}.apiGroup`, source.apiGroup, dns1123Subdomain);
}

/** This also validates the claim templates of StatefulSets and ephemeral volumes. */
export function validateClaimSpec(errors: FieldErrors, at: string, spec: Sent<PersistentVolumeClaimSpec>): void {
  const { accessModes = [] } = spec;
  if (accessModes.length === 0) errors.required(`${at}.accessModes`, 'at least 1 access mode is required');
  if (spec.selector !== undefined) validateLabelSelector(errors, `${at}.selector`, spec.selector);
  validateAccessModes(errors, `${at}.accessModes`, accessModes);
  const storage = spec.resources?.requests?.['storage'];
  if (storage === undefined) errors.required(`${at}.resources[storage]`);
  else validatePositive(errors, `${at}.resources[storage]`, storage);
  errors.optionalName(`${at}.storageClassName`, spec.storageClassName, dns1123Subdomain);
  errors.optionalName(`${at}.volumeAttributesClassName`, spec.volumeAttributesClassName, dns1123Subdomain);
  errors.oneOf(`${at}.volumeMode`, spec.volumeMode, VOLUME_MODES);
  validateDataSource(errors, `${at}.dataSource`, spec.dataSource);
  validateDataSource(errors, `${at}.dataSourceRef`, spec.dataSourceRef);
  errors.optionalName(`${at}.volumeAttributesClassName`, spec.volumeAttributesClassName, dns1123Subdomain);
  const { dataSource, dataSourceRef } = spec;
  errors.optionalName(`${at}.dataSourceRef.namespace`, dataSourceRef?.namespace, dns1123Label);
  if (dataSource === undefined || dataSourceRef === undefined) return;
  if (dataSourceRef.namespace) errors.invalid(at, {}, 'may not be specified when dataSourceRef.namespace is specified');
  else if ((['apiGroup', 'kind', 'name'] as const).some((part) => dataSource[part] !== dataSourceRef[part])) {
    errors.invalid(at, {}, 'must match dataSourceRef');
  }
}

export const validateClaim = (errors: FieldErrors, { spec }: Sent<PersistentVolumeClaim>) =>
  validateClaimSpec(errors, 'spec', spec ?? {});

const storageOf = (amounts: Readonly<Record<string, string | number | undefined>> | undefined) =>
  parseQuantity(amounts?.['storage'] ?? '0');

/** The spec with everything that may still change taken from `old`. */
function withOldMutable(claim: Sent<PersistentVolumeClaim>, before: Sent<PersistentVolumeClaim>) {
  const old = before.spec ?? {};
  const spec: Record<string, unknown> = { ...claim.spec };
  const keep = (field: keyof PersistentVolumeClaimSpec) => {
    if (old[field] === undefined) delete spec[field];
    else spec[field] = old[field];
  };
  if (!old.volumeName) keep('volumeName');
  // A class may be given later, once: to a claim without one, or in place of the annotation that it replaced.
  const annotated = before.metadata?.annotations?.[CLASS_ANNOTATION];
  const upgraded = annotated !== undefined && annotated === claim.spec?.storageClassName;
  if (old.storageClassName === undefined && (annotated === undefined || upgraded)) keep('storageClassName');
  if (before.status?.phase === 'Bound') {
    keep('volumeAttributesClassName');
    const requests = { ...claim.spec?.resources?.requests };
    const storage = old.resources?.requests?.['storage'];
    if (storage === undefined) delete requests['storage'];
    else requests['storage'] = storage;
    spec['resources'] = { ...claim.spec?.resources, requests };
  }
  return spec;
}

export function validateClaimUpdate(
  errors: FieldErrors,
  claim: Sent<PersistentVolumeClaim>,
  old: Sent<PersistentVolumeClaim>,
): void {
  const compared = withOldMutable(claim, old);
  if (!strictEqual(compared, old.spec)) {
    const text =
      'spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims\n';
    errors.forbidden('spec', text + lineDifference(compared, old.spec ?? {}));
  }
  validateClaimAttributesUpdate(errors, claim, old);
  const size = storageOf(claim.spec?.resources?.requests);
  const granted = storageOf(old.status?.capacity);
  if (size.compare(storageOf(old.spec?.resources?.requests)) < 0 && size.compare(granted) <= 0) {
    errors.forbidden('spec.resources.requests.storage', 'field can not be less than status.capacity');
  }
  if (claim.spec?.volumeMode !== old.spec?.volumeMode) {
    errors.immutable('volumeMode', claim.spec?.volumeMode);
  }
  const [annotation, before] = [claim, old].map(({ metadata }) => metadata?.annotations?.[CLASS_ANNOTATION] ?? '');
  const movedToField = annotation === '' && claim.spec?.storageClassName === before;
  if (annotation !== before && !movedToField) errors.immutable(`metadata.annotations.${CLASS_ANNOTATION}`, annotation);
}

function validateResourceKeys(errors: FieldErrors, field: string, byResource: object | undefined): void {
  for (const name of Object.keys(byResource ?? {})) {
    if (!errors.passes(() => errors.check(field, name, qualifiedName)) || name.includes('/')) continue;
    errors.oneOf(field, name, ['storage']);
  }
}

const RESIZE_STATES = [
  'ControllerResizeInProgress',
  'ControllerResizeInfeasible',
  'NodeResizeInProgress',
  'NodeResizeInfeasible',
  'NodeResizePending',
  // Sidecars that were built before Kubernetes 1.31 write these.
  'ControllerResizeFailed',
  'NodeResizeFailed',
];

export function validateClaimStatus(errors: FieldErrors, { status = {} }: Sent<PersistentVolumeClaim>): void {
  validateResourceKeys(errors, 'status.allocatedResourceStatuses', status.allocatedResourceStatuses);
  for (const state of Object.values(status.allocatedResourceStatuses ?? {})) {
    errors.oneOf('status.allocatedResourceStatuses', state, RESIZE_STATES);
  }
  validateResourceKeys(errors, 'status.allocatedResources', status.allocatedResources);
  for (const list of ['capacity', 'allocatedResources'] as const) {
    for (const [name, amount = 0] of Object.entries(status[list] ?? {})) {
      if (!parseQuantity(amount).isNegative) continue;
      errors.invalidText(`status.${list}[${name}]`, String(amount), 'must be a valid resource quantity');
    }
  }
}
