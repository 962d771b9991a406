/** What the schemas of a definition may say at all, wherever they stand. Upstream's rules, texts and field paths. */
import type { JSONSchemaProps, ValidationRule } from '../types/apiextensions-v1.js';
import type { FieldErrors } from '../validation/field-errors.js';
import { JsonPath } from './json-path.js';
import { alternativesOf, asSchema, isTrue } from './schema-nodes.js';
import { structuralOf } from './structural.js';

interface Place {
  readonly isRoot?: boolean;
  /** Below what every object has: apiVersion, kind and metadata. */
  readonly inMetadata?: boolean;
  /** Why there may be no default. */
  readonly withoutDefaults?: string;
}

const TYPES = ['array', 'boolean', 'integer', 'number', 'object', 'string'];
const UNSUPPORTED = ['id', 'additionalItems', 'patternProperties', 'definitions', 'dependencies', '$ref'] as const;
const OF_EVERY_OBJECT = new Set(['apiVersion', 'kind', 'metadata']);

/** An empty `id` or map is the same as none. */
const uses = (schema: JSONSchemaProps, name: (typeof UNSUPPORTED)[number]) =>
  ['$ref', 'additionalItems', 'dependencies'].includes(name)
    ? schema[name] !== undefined
    : Object.keys(schema[name] ?? {}).length > 0;

/** Whether a schema uses an unsupported construct, which rules out further checks. */
export const hasUnsupported = (schema: JSONSchemaProps): boolean =>
  UNSUPPORTED.some((name) => uses(schema, name)) ||
  Array.isArray(schema.items) ||
  schema['x-kubernetes-preserve-unknown-fields'] === false;

export function checkOpenApi(errors: FieldErrors, schema: JSONSchemaProps, path: string, place: Place): void {
  checkKeywords(errors, schema, path, place);
  const { properties = {}, additionalProperties } = schema;
  const hasProperties = Object.keys(properties).length > 0;
  if (hasProperties && additionalProperties !== undefined && additionalProperties !== true) {
    const why = 'additionalProperties and properties are mutual exclusive';
    errors.forbidden(`${path}.additionalProperties`, why);
  }
  const { isRoot = false, ...here } = place;
  const additional = asSchema(additionalProperties);
  if (additional) {
    const why = 'inside additionalProperties applying to object metadata';
    const below = here.inMetadata ? { ...here, withoutDefaults: why } : here;
    checkOpenApi(errors, additional, `${path}.additionalProperties`, below);
  }
  for (const [name, child] of Object.entries(properties)) {
    const ofObject = (isRoot || isTrue(schema, 'x-kubernetes-embedded-resource')) && OF_EVERY_OBJECT.has(name);
    const below = {
      ...here,
      ...(ofObject ? { inMetadata: true } : {}),
      ...(ofObject && isRoot ? { withoutDefaults: `in top-level ${name}` } : {}),
    };
    checkOpenApi(errors, child, `${path}.properties[${name}]`, below);
  }
  for (const [child, at] of alternativesOf(schema, path)) checkOpenApi(errors, child, at, here);
  const items = asSchema(schema.items);
  if (items) checkOpenApi(errors, items, `${path}.items`, here);
  checkLists(errors, schema, path);
  for (const [index, rule] of (schema['x-kubernetes-validations'] ?? []).entries()) {
    checkRule(errors, rule, schema, `${path}.x-kubernetes-validations[${index}]`);
  }
}

function checkKeywords(errors: FieldErrors, schema: JSONSchemaProps, path: string, place: Place): void {
  const { type = '' } = schema;
  if (type !== '' && !TYPES.includes(type)) errors.notSupported(`${path}.type`, type, TYPES);
  if (type === 'null') errors.forbidden(`${path}.type`, 'type cannot be set to null, use nullable as an alternative');
  if (schema.default !== undefined && place.withoutDefaults !== undefined) {
    errors.forbidden(`${path}.default`, `must not be set ${place.withoutDefaults}`);
  }
  for (const name of UNSUPPORTED) {
    if (uses(schema, name)) errors.forbidden(`${path}.${name}`, `${name} is not supported`);
  }
  if (schema.$schema) errors.invalid(path, '', "OpenAPIV3Schema 'schema' is not supported");
  if (Array.isArray(schema.items)) {
    errors.forbidden(`${path}.items`, 'items must be a schema object and not an array');
  }
  if (place.inMetadata && isTrue(schema, 'x-kubernetes-embedded-resource')) {
    errors.forbidden(`${path}.x-kubernetes-embedded-resource`, 'must not be used inside of resource meta');
  }
  if (schema.uniqueItems === true) {
    const why = 'uniqueItems cannot be set to true since the runtime complexity becomes quadratic';
    errors.forbidden(`${path}.uniqueItems`, why);
  }
  if (schema['x-kubernetes-preserve-unknown-fields'] === false) {
    errors.invalid(`${path}.x-kubernetes-preserve-unknown-fields`, false, 'must be true or undefined');
  }
}

function requireType(errors: FieldErrors, { type = '' }: JSONSchemaProps, path: string, wanted: string, of: string) {
  if (type === wanted) return;
  const why = `must be ${wanted} if ${of} is specified`;
  if (type === '') errors.required(`${path}.type`, why);
  else errors.invalid(`${path}.type`, type, why);
}

function checkLists(errors: FieldErrors, schema: JSONSchemaProps, path: string): void {
  const listType = schema['x-kubernetes-list-type'];
  const mapType = schema['x-kubernetes-map-type'];
  const keys = schema['x-kubernetes-list-map-keys'] ?? [];
  const items = asSchema(schema.items);
  if (mapType !== undefined) {
    requireType(errors, schema, path, 'object', 'x-kubernetes-map-type');
    if (mapType !== 'atomic' && mapType !== 'granular') {
      errors.notSupported(`${path}.x-kubernetes-map-type`, mapType, ['atomic', 'granular']);
    }
  }
  if (keys.length > 0 && listType !== 'map') {
    const why = 'must be map if x-kubernetes-list-map-keys is non-empty';
    if (listType === undefined) errors.required(`${path}.x-kubernetes-list-type`, why);
    else errors.invalid(`${path}.x-kubernetes-list-type`, listType, why);
  }
  if (listType === undefined) return;
  requireType(errors, schema, path, 'array', 'x-kubernetes-list-type');
  if (listType === 'set' && schema.type === 'array' && items) checkSet(errors, items, path);
  if (listType === 'map') checkMapList(errors, schema, items, keys, path);
  else if (listType !== 'atomic' && listType !== 'set') {
    errors.notSupported(`${path}.x-kubernetes-list-type`, listType, ['atomic', 'set', 'map']);
    return;
  }
  if (listType !== 'atomic' && items?.nullable === true) {
    errors.forbidden(`${path}.items.nullable`, `cannot be nullable when x-kubernetes-list-type is ${listType}`);
  }
}

function checkSet(errors: FieldErrors, items: JSONSchemaProps, path: string): void {
  const why = 'must be atomic as item of a list with x-kubernetes-list-type=set';
  const { 'x-kubernetes-list-type': listType, 'x-kubernetes-map-type': mapType } = items;
  if (items.type === 'array' && listType !== undefined && listType !== 'atomic') {
    errors.invalid(`${path}.items.x-kubernetes-list-type`, listType, why);
  }
  if (items.type === 'object' && mapType !== 'atomic') {
    errors.invalid(`${path}.items.x-kubernetes-map-type`, listType, why);
  }
}

function checkMapList(
  errors: FieldErrors,
  schema: JSONSchemaProps,
  items: JSONSchemaProps | undefined,
  keys: readonly string[],
  path: string,
): void {
  const at = `${path}.x-kubernetes-list-map-keys`;
  if (keys.length === 0) errors.required(at, 'must not be empty if x-kubernetes-list-type is map');
  if (!items) {
    if (schema.items === undefined) {
      errors.required(`${path}.items`, 'must have a schema if x-kubernetes-list-type is map');
    } else {
      errors.invalid(`${path}.items`, schema.items, 'must only have a single schema if x-kubernetes-list-type is map');
    }
    return;
  }
  if (items.type !== 'object') {
    const why = "must be object if parent array's x-kubernetes-list-type is map";
    errors.invalid(`${path}.items.type`, items.type ?? '', why);
  } else if (new Set(keys).size < keys.length) errors.invalid(at, keys, 'must not contain duplicate entries');
  for (const key of keys) checkMapKey(errors, items, key, keys, path);
}

function checkMapKey(
  errors: FieldErrors,
  items: JSONSchemaProps,
  key: string,
  keys: readonly string[],
  path: string,
): void {
  const property = items.properties?.[key];
  const isObject = items.type === 'object';
  if (!property) {
    const why = 'entries must all be names of item properties';
    if (isObject) errors.invalid(`${path}.x-kubernetes-list-map-keys`, keys, why);
    return;
  }
  const at = `${path}.items.properties[${key}]`;
  if (isObject && (property.type === 'array' || property.type === 'object')) {
    errors.invalid(`${at}.type`, items.type, "must be a scalar type if parent array's x-kubernetes-list-type is map");
  }
  const because = 'this property is in x-kubernetes-list-map-keys, so it';
  if (property.default === undefined && items.required?.includes(key) !== true) {
    errors.required(`${at}.default`, `${because} must have a default or be a required property`);
  }
  if (property.nullable === true) errors.forbidden(`${at}.nullable`, `${because} cannot be nullable`);
}

const hasLineBreak = (text: string) => /[\n\r]/.test(text);

const REASONS = ['FieldValueDuplicate', 'FieldValueForbidden', 'FieldValueInvalid', 'FieldValueRequired'];

/** Checks a rule apart from its expressions, which are compiled once everything else is valid. */
function checkRule(errors: FieldErrors, rule: ValidationRule, schema: JSONSchemaProps, path: string): void {
  const { message = '', messageExpression = '', reason, fieldPath = '' } = rule;
  const text = (rule.rule ?? '').trim();
  if (text === '') errors.required(`${path}.rule`, 'rule is not specified');
  else if (message !== '' && message.trim() === '') {
    errors.invalid(`${path}.message`, message, 'message must be non-empty if specified');
  } else if (hasLineBreak(message.trim())) {
    errors.invalid(`${path}.message`, message, 'message must not contain line breaks');
  } else if (hasLineBreak(text) && message.trim() === '') {
    errors.required(`${path}.message`, 'message must be specified if rule contains line breaks');
  }
  if (messageExpression !== '' && messageExpression.trim() === '') {
    errors.required(`${path}.messageExpression`, 'messageExpression must be non-empty if specified');
  }
  if (reason !== undefined && !REASONS.includes(reason)) errors.notSupported(`${path}.reason`, reason, REASONS);
  if (fieldPath === '') return;
  const at = `${path}.fieldPath`;
  if (fieldPath.trim() === '') errors.invalid(at, fieldPath, 'fieldPath must be non-empty if specified');
  if (hasLineBreak(fieldPath)) errors.invalid(at, fieldPath, 'fieldPath must not contain line breaks');
  if (!leadsToField(schema, fieldPath)) errors.invalid(at, fieldPath, 'must be a valid path');
}

function leadsToField(schema: JSONSchemaProps, fieldPath: string): boolean {
  if (!/^[.[]/.test(fieldPath)) return false;
  let fields: readonly string[] | undefined;
  try {
    fields = JsonPath.parse(fieldPath).fields;
  } catch {
    return false;
  }
  let node = fields && structuralOf(schema);
  for (const name of fields ?? []) node = node?.child(name);
  return node !== undefined;
}
