/**
 * Validation: every field error of an object, worded as upstream. Kinds have their own rules in `rules.ts`; all others
 * get the metadata rules and the schema's constraints.
 */
import type { FieldError } from '../errors.js';
import type { KubeObject } from '../object.js';
import type { ResourceInfo } from '../schema/registry.js';
import type { Scale } from '../types/autoscaling-v1.js';
import { FieldErrors } from './field-errors.js';
import { validateMetadata, validateMetadataUpdate } from './metadata.js';
import { RULES } from './rules.js';
import { validateBySchema } from './schema-rules.js';

/** Applies the kind's rules. If they find nothing, applies the schema's, which catch values that no rule checks. */
function validateSpec(errors: FieldErrors, info: ResourceInfo, object: KubeObject): void {
  const rules = RULES[`${info.group}/${info.kind}`];
  if (!errors.passes(() => rules?.rule?.(errors, object)) || rules?.isExhaustive) return;
  validateBySchema(errors, info.schema, object, rules === undefined);
}

/** The key omits list indexes, so that an entry may move. */
const keyOf = ({ field, message }: FieldError) => `${field.replace(/\[\d+\]/g, '[]')}\n${message}`;

/**
 * Validation ratcheting: an error that the stored object has too does not block an update, so that rules can become
 * stricter.
 */
function ratcheted(
  errors: FieldErrors,
  object: KubeObject,
  old: KubeObject,
  check: (errors: FieldErrors, object: KubeObject) => void,
): void {
  const [now, before] = [new FieldErrors(), new FieldErrors()];
  check(now, object);
  if (now.list.length === 0) return;
  check(before, old);
  const stored = new Map<string, number>();
  for (const key of before.list.map(keyOf)) stored.set(key, (stored.get(key) ?? 0) + 1);
  for (const error of now.list) {
    const left = stored.get(keyOf(error)) ?? 0;
    if (left === 0) errors.list.push(error);
    else stored.set(keyOf(error), left - 1);
  }
}

/** All errors of an object that is about to be created: decoded, defaulted and prepared. Empty means valid. */
export function validateCreate(info: ResourceInfo, object: KubeObject): FieldError[] {
  const errors = new FieldErrors();
  validateMetadata(errors, info, object.metadata);
  if (info.rules !== undefined) return [...errors.list, ...info.rules.validateCreate(object)];
  RULES[`${info.group}/${info.kind}`]?.create?.(errors, object);
  validateSpec(errors, info, object);
  return errors.list;
}

/**
 * All errors of an object that is about to replace `old`, prepared by `prepareForUpdate`. For `status` the status is
 * checked and the rest was taken from `old`; immutable fields are compared for the object itself.
 */
export function validateUpdate(
  info: ResourceInfo,
  object: KubeObject,
  old: KubeObject,
  subresource: string,
): FieldError[] {
  const errors = new FieldErrors();
  validateMetadataUpdate(errors, object, old);
  ratcheted(errors, object, old, (found, one) => validateMetadata(found, info, one.metadata));
  if (info.rules !== undefined) return [...errors.list, ...info.rules.validateUpdate(object, old, subresource)];
  const rules = RULES[`${info.group}/${info.kind}`];
  if (subresource === 'status') ratcheted(errors, object, old, (found, one) => rules?.status?.(found, one));
  else ratcheted(errors, object, old, (found, one) => validateSpec(found, info, one));
  if (subresource === '') rules?.update?.(errors, object, old);
  else rules?.subresources?.[subresource]?.(errors, object, old);
  return errors.list;
}

/** The errors of a Scale. */
export function validateScale(scale: Scale): FieldError[] {
  const errors = new FieldErrors();
  errors.nonNegative('spec.replicas', scale.spec?.replicas);
  return errors.list;
}
