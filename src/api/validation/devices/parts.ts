/** Rules that the kinds of `resource.k8s.io` share. */
import { isRecord } from '../../../base/is-record.js';
import { stringifyJson } from '../../../base/json.js';
import { cIdentifier, dns1123Subdomain, qualifiedName } from '../../names.js';
import type { Device } from '../../types/resource-v1.js';
import type { FieldErrors } from '../field-errors.js';
import type { Sent } from '../sent.js';

export const EFFECTS = ['NoExecute', 'NoSchedule', 'None'];
const MAX_DRIVER_NAME = 63;
const MAX_POOL_NAME = 253;
const MAX_ID = 32;
const MAX_OBJECT_BYTES = 10 * 1024;
const MAX_BINDING_CONDITIONS = 4;

/** Checks each item of a list of at most `max`. With `keyOf`, no two may have the same key. */
export function validateList<T>(
  errors: FieldErrors,
  at: string,
  items: readonly T[] | undefined,
  max: number,
  check: (at: string, item: T) => void,
  keyOf?: (item: T) => string | undefined,
): void {
  if (items === undefined) return;
  if (items.length > max) return errors.tooMany(at, items.length, max);
  const seen = new Set<string>();
  items.forEach((item, index) => {
    check(`${at}[${index}]`, item);
    if (!keyOf) return;
    const key = keyOf(item) ?? '';
    if (seen.has(key)) errors.duplicate(`${at}[${index}]`, key);
    seen.add(key);
  });
}

export function validateDriverName(errors: FieldErrors, at: string, name = ''): void {
  if (name === '') errors.required(at);
  if (name.length > MAX_DRIVER_NAME) errors.tooLong(at, MAX_DRIVER_NAME);
  for (const detail of dns1123Subdomain(name.toLowerCase())) errors.invalid(at, name, detail);
}

export function validatePoolName(errors: FieldErrors, at: string, name: string | undefined): void {
  if (!errors.present(at, name)) return;
  if (name.length > MAX_POOL_NAME) errors.tooLong(at, MAX_POOL_NAME);
  for (const part of name.slice(0, 2 * MAX_POOL_NAME).split('/')) errors.check(at, part, dns1123Subdomain);
}

/** The name of an attribute or a capacity: an identifier, with a domain before it or not. */
export function validateAttributeName(errors: FieldErrors, at: string, name: string): void {
  const identifier = (id: string, detail: string) => {
    if (!errors.present(at, id, detail)) return;
    if (id.length > MAX_ID) errors.tooLong(at, MAX_ID);
    errors.check(at, id, cIdentifier);
  };
  const [first = '', second, third] = name.split('/', 3);
  if (second === undefined) return identifier(first, 'name required');
  // Kubernetes accepts any name with more slashes.
  if (third !== undefined)
    return name.length > MAX_DRIVER_NAME + 1 + MAX_ID ? errors.tooLong(at, MAX_DRIVER_NAME + 1 + MAX_ID) : undefined;
  if (errors.present(at, first, 'the domain must not be empty')) validateDriverName(errors, at, first);
  identifier(second, 'the name must not be empty');
}

export function validateJsonObject(errors: FieldErrors, at: string, value: unknown): void {
  if (value === undefined || value === null) errors.required(at);
  else if (Buffer.byteLength(stringifyJson(value)) > MAX_OBJECT_BYTES) errors.tooLong(at, MAX_OBJECT_BYTES);
  else if (!isRecord(value)) errors.invalid(at, '<value omitted>', 'must be a valid JSON object');
}

export function validateBindingConditions(
  errors: FieldErrors,
  at: string,
  {
    bindingConditions: ready,
    bindingFailureConditions: failed,
  }: Pick<Sent<Device>, 'bindingConditions' | 'bindingFailureConditions'>,
): void {
  const name = (field: string, type: string) => errors.check(field, type, qualifiedName);
  const failure = (field: string, type: string) => {
    name(field, type);
    if (ready?.includes(type))
      errors.invalid(field, type, 'bindingFailureConditions must not overlap with bindingConditions');
  };
  validateList(errors, `${at}.bindingConditions`, ready, MAX_BINDING_CONDITIONS, name, String);
  validateList(errors, `${at}.bindingFailureConditions`, failed, MAX_BINDING_CONDITIONS, failure, String);
  if (failed?.length && !ready?.length) {
    errors.invalid(`${at}.bindingConditions`, ready, 'bindingConditions are required to use bindingFailureConditions');
  }
  if (ready?.length && !failed?.length) {
    const detail = 'bindingFailureConditions are required to use bindingConditions';
    errors.invalid(`${at}.bindingFailureConditions`, failed, detail);
  }
}
