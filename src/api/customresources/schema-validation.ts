/** Whether the schema of a CustomResourceDefinition can be served, as upstream decides it. */
import { isRecord } from '../../base/is-record.js';
import type { JSONSchemaProps } from '../types/apiextensions-v1.js';
import type { FieldErrors } from '../validation/field-errors.js';
import { goValue } from './go-values.js';
import { brokenRules } from './expressions.js';
import { validateExpressions } from './expression-validation.js';
import { checkOpenApi, hasUnsupported } from './openapi-rules.js';
import { prune } from './pruning.js';
import { checkKeywords } from './schema-keywords.js';
import { alternativesOf, asSchema, childrenOf } from './schema-nodes.js';
import { checkStructural } from './structural-rules.js';
import { structuralOf } from './structural.js';
import { validateUniqueLists } from './unique-lists.js';
import { validateValue } from './value-validation.js';

/** Deeper schemas are refused: walking them would exhaust the stack. */
const MAX_DEPTH = 250;

/**
 * Checks the schema of a whole resource. `path` is `spec.validation.openAPIV3Schema` or that of a version.
 * @param hasStatus Whether the version has the status subresource.
 */
export function validateSchema(errors: FieldErrors, schema: JSONSchemaProps, path: string, hasStatus = false): void {
  const before = errors.list.length;
  const isSound = () => errors.list.length === before;
  const supported = checkForm(errors, schema, path, 0);
  // The rest works with keywords that hold what they should.
  if (!isSound()) return;
  if (hasStatus) checkRootWithStatus(errors, schema, path);
  if (schema.nullable === true) errors.forbidden(`${path}.nullable`, 'nullable cannot be true at the root');
  if (supported) {
    const structural = errors.list.length;
    checkStructural(errors, schema, path);
    if (errors.list.length === structural) checkDefaults(errors, schema, path);
  }
  for (const name of isRecord(schema.default) ? ['apiVersion', 'kind'] : []) {
    if (!Object.hasOwn(schema.default as object, name)) errors.required(`${path}.default.${name}`);
  }
  checkOpenApi(errors, schema, path, { isRoot: true });
  if (isSound()) validateExpressions(errors, schema, path);
}

/** Whether there is nothing in it that cannot be structural by its mere presence. */
function checkForm(errors: FieldErrors, schema: JSONSchemaProps, path: string, depth: number): boolean {
  if (depth > MAX_DEPTH) {
    errors.forbidden(path, 'the schema is nested too deep');
    return false;
  }
  if (!checkKeywords(errors, schema, path)) return false;
  let supported = !hasUnsupported(schema);
  for (const [child, at] of [...childrenOf(schema, path), ...alternativesOf(schema, path)]) {
    if (!checkForm(errors, child, at, depth + 1)) supported = false;
  }
  return supported;
}

/** Go's field names, as they appear in the message. */
const BESIDE_STATUS = [
  'Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength MinLength Pattern MaxItems MinItems',
  'UniqueItems MultipleOf Required Items Properties ExternalDocs Example XPreserveUnknownFields XValidations',
].join(' ');
const JSON_NAMES: Readonly<Record<string, string>> = {
  XPreserveUnknownFields: 'x-kubernetes-preserve-unknown-fields',
  XValidations: 'x-kubernetes-validations',
};
const ALLOWED_BESIDE_STATUS = new Set(
  BESIDE_STATUS.split(' ').map((name) => JSON_NAMES[name] ?? name.charAt(0).toLowerCase() + name.slice(1)),
);

/** The status is validated by its own property alone, so nothing may depend on the whole. */
function checkRootWithStatus(errors: FieldErrors, schema: JSONSchemaProps, path: string): void {
  const { type = '' } = schema;
  if (type !== '' && type !== 'object') {
    const why = 'only "object" is allowed as the type at the root of the schema if the status subresource is enabled';
    errors.invalid(`${path}.type`, type, why);
    return;
  }
  const isSet = (value: unknown) => value !== undefined && value !== false && value !== '';
  const others = Object.entries(schema).filter(([name, value]) => isSet(value) && !ALLOWED_BESIDE_STATUS.has(name));
  if (others.length === 0) return;
  const why = `only [${BESIDE_STATUS}] fields are allowed at the root of the schema if the status subresource is enabled`;
  errors.invalid(path, schema, why);
}

/** Every default must be a value that its schema takes, without fields that it does not know. */
function checkDefaults(errors: FieldErrors, schema: JSONSchemaProps, path: string): void {
  const { default: value } = schema;
  if (value !== undefined) checkDefault(errors, schema, value, `${path}.default`);
  const items = asSchema(schema.items);
  if (items) checkDefaults(errors, items, `${path}.items`);
  for (const [name, child] of Object.entries(schema.properties ?? {})) {
    checkDefaults(errors, child, `${path}.properties[${name}]`);
  }
}

function checkDefault(errors: FieldErrors, schema: JSONSchemaProps, value: unknown, at: string): void {
  const structural = structuralOf(schema);
  let unknown = false;
  if (schema['x-kubernetes-preserve-unknown-fields'] !== true && typeof value === 'object' && value !== null) {
    prune({ value }, structuralOf({ type: 'object', properties: { value: schema } }), () => (unknown = true));
  }
  if (unknown) errors.invalidText(at, goValue(value), 'must not have unknown fields');
  // The messages refer only to the value; the error's field gives its location.
  const found = [...validateValue(value, structural, ''), ...validateUniqueLists(value, structural)];
  if (found.length === 0 && structural.hasRules) found.push(...brokenRules(value, structural, ''));
  for (const { field = '', ...error } of found) {
    const here = field === '' || field === '<nil>';
    errors.list.push({ ...error, field: here ? at : field.startsWith('[') ? at + field : `${at}.${field}` });
  }
}
