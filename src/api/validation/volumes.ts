/** Rules of the volumes of a pod. */
import { dns1123Label, dns1123Subdomain } from '../names.js';
import { parseQuantity } from '../quantity.js';
import type {
  DownwardAPIVolumeFile,
  PersistentVolumeClaimTemplate,
  PodSpec,
  VolumeProjection,
  VolumeSource,
} from '../types/core-v1.js';
import { validateClaimSpec } from './claims.js';
import type { FieldErrors } from './field-errors.js';
import { VOLUME_FIELDS, validateFieldRef, validateResourceFieldRef } from './field-references.js';
import { validateAnnotations, validateLabels } from './metadata.js';
import type { Sent } from './sent.js';
import { validateDriverName } from './storage.js';
import { validateVolumeSource } from './volume-sources.js';

/** A path inside a volume: relative and without a way up. */
export function validateLocalPath(errors: FieldErrors, field: string, path: string): void {
  if (path.startsWith('/')) errors.invalid(field, path, 'must be a relative path');
  if (path.split('/').includes('..')) errors.invalid(field, path, "must not contain '..'");
}

/** A local path that does not begin like the kubelet's own files. */
function validateFilePath(errors: FieldErrors, field: string, path: string | undefined): void {
  if (!errors.present(field, path)) return;
  validateLocalPath(errors, field, path);
  if (path.startsWith('..') && !path.startsWith('../')) errors.invalid(field, path, "must not start with '..'");
}

type Items = readonly Sent<{ key: string; path: string; mode?: number }>[] | undefined;

function validateMode(errors: FieldErrors, field: string, mode: number | undefined): void {
  if (mode !== undefined && (mode < 0 || mode > 0o777)) {
    errors.invalid(field, mode, 'must be a number between 0 and 0777 (octal), both inclusive');
  }
}

function validateItems(errors: FieldErrors, field: string, items: Items): void {
  items?.forEach(({ key, path, mode }, index) => {
    errors.present(`${field}[${index}].key`, key);
    validateFilePath(errors, `${field}[${index}].path`, path);
    validateMode(errors, `${field}[${index}].mode`, mode);
  });
}

function validateDownward(
  errors: FieldErrors,
  at: string,
  items: readonly Sent<DownwardAPIVolumeFile>[] | undefined,
): void {
  items?.forEach(({ path, fieldRef, resourceFieldRef, mode }) => {
    validateFilePath(errors, `${at}.path`, path);
    if (fieldRef !== undefined) {
      validateFieldRef(errors, `${at}.fieldRef`, fieldRef, VOLUME_FIELDS);
      if (resourceFieldRef !== undefined) {
        errors.invalid(at, 'resource', 'fieldRef and resourceFieldRef can not be specified simultaneously');
      }
    } else if (resourceFieldRef !== undefined) {
      validateResourceFieldRef(errors, `${at}.resourceFieldRef`, resourceFieldRef, true);
    } else errors.required(at, 'one of fieldRef and resourceFieldRef is required');
    validateMode(errors, `${at}.mode`, mode);
  });
}

/** Seconds. */
const MIN_TOKEN = 600;
const MAX_TOKEN = 2 ** 32;

function validateToken(errors: FieldErrors, at: string, seconds: number | bigint = MIN_TOKEN): void {
  const field = `${at}.serviceAccountToken.expirationSeconds`;
  if (seconds < MIN_TOKEN) errors.invalid(field, seconds, 'may not specify a duration less than 10 minutes');
  else if (seconds > MAX_TOKEN) errors.invalid(field, seconds, 'may not specify a duration larger than 2^32 seconds');
}

function validateProjections(errors: FieldErrors, field: string, sources: readonly Sent<VolumeProjection>[]): void {
  const paths = new Set<string>();
  const claim = (owner: string | undefined, items: readonly Sent<{ path: string }>[] = []) => {
    for (const { path } of items) {
      if (!path) continue;
      if (paths.has(path)) errors.invalid(field, owner ?? path, 'conflicting duplicate paths');
      paths.add(path);
    }
  };
  sources.forEach((source, index) => {
    const at = `${field}.sources[${index}]`;
    for (const kind of ['secret', 'configMap'] as const) {
      if (source[kind] === undefined) continue;
      const { name = '', items } = source[kind];
      errors.present(`${at}.${kind}.name`, name);
      validateItems(errors, `${at}.${kind}.items`, items);
      claim(name, items);
    }
    const { downwardAPI, serviceAccountToken: token } = source;
    validateDownward(errors, `${at}.downwardAPI`, downwardAPI?.items);
    claim(undefined, downwardAPI?.items);
    if (token !== undefined) {
      validateToken(errors, at, token.expirationSeconds);
      validateFilePath(errors, `${field}.path`, token.path);
    }
    if (Object.keys(source).length > 1) errors.forbidden(at, 'may not specify more than 1 volume type per source');
  });
}

/** The claim's name and owner follow from the pod. */
function validateClaimTemplate(errors: FieldErrors, at: string, template: Sent<PersistentVolumeClaimTemplate>): void {
  const { labels, annotations, ...others } = template.metadata ?? {};
  validateAnnotations(errors, `${at}.metadata.annotations`, annotations as Record<string, string> | undefined);
  validateLabels(errors, `${at}.metadata.labels`, labels as Record<string, string> | undefined);
  for (const [name, value] of Object.entries(others)) {
    if (value !== undefined && value !== null) errors.forbidden(`${at}.metadata.${name}`, 'cannot be set');
  }
  validateClaimSpec(errors, `${at}.spec`, template.spec ?? {});
}

function validatePodSource(errors: FieldErrors, at: string, volume: Sent<VolumeSource>): void {
  const source = validateVolumeSource(errors, at, volume, false);
  const { secret, configMap, projected, downwardAPI, emptyDir, gitRepo, csi, ephemeral } = source;
  if (gitRepo?.directory) validateLocalPath(errors, `${at}.gitRepo.directory`, gitRepo.directory);
  if (secret !== undefined) {
    validateMode(errors, `${at}.secret.defaultMode`, secret.defaultMode);
    validateItems(errors, `${at}.secret.items`, secret.items);
  }
  if (configMap !== undefined) {
    validateMode(errors, `${at}.configMap.defaultMode`, configMap.defaultMode);
    validateItems(errors, `${at}.configMap.items`, configMap.items);
  }
  if (projected !== undefined) {
    validateMode(errors, `${at}.projected.defaultMode`, projected.defaultMode);
    validateProjections(errors, `${at}.projected`, projected.sources ?? []);
  }
  if (downwardAPI !== undefined) {
    validateMode(errors, `${at}.downwardAPI.defaultMode`, downwardAPI.defaultMode);
    validateDownward(errors, `${at}.downwardAPI`, downwardAPI.items);
  }
  if (emptyDir?.sizeLimit !== undefined && parseQuantity(emptyDir.sizeLimit).isNegative) {
    errors.forbidden(`${at}.emptyDir.sizeLimit`, 'SizeLimit field must be a valid resource quantity');
  }
  if (csi !== undefined) {
    validateDriverName(errors, `${at}.csi.driver`, csi.driver ?? '');
    if (csi.nodePublishSecretRef !== undefined) {
      errors.requiredName(`${at}.csi.nodePublishSecretRef.name`, csi.nodePublishSecretRef.name, dns1123Subdomain);
    }
  }
  if (ephemeral === undefined) return;
  const template = ephemeral.volumeClaimTemplate;
  if (template === undefined) errors.required(`${at}.ephemeral.volumeClaimTemplate`);
  else validateClaimTemplate(errors, `${at}.ephemeral.volumeClaimTemplate`, template);
}

/** The volumes of a pod by name; undefined as value for a source that has no claim. */
export type VolumeNames = ReadonlyMap<string, 'claim' | 'other'>;

/** Checks a pod's volumes and returns the valid ones, which containers may mount. */
export function validateVolumes(errors: FieldErrors, field: string, volumes: Sent<PodSpec>['volumes']): VolumeNames {
  const names = new Map<string, 'claim' | 'other'>();
  volumes?.forEach((volume, index) => {
    const at = `${field}[${index}]`;
    const { name = '' } = volume;
    const isValid = errors.passes(() => {
      validatePodSource(errors, at, volume);
      errors.requiredName(`${at}.name`, name, dns1123Label);
      if (names.has(name)) errors.duplicate(`${at}.name`, name);
    });
    if (!isValid) return;
    const claims = volume.persistentVolumeClaim !== undefined || volume.ephemeral !== undefined;
    names.set(name, claims ? 'claim' : 'other');
  });
  return names;
}
