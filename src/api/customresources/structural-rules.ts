/**
 * What makes a schema structural (KEP 1693): every value's type is declared in place, and alternatives (`anyOf`, `not`,
 * …) only narrow what is described around them. The rules, messages and field paths are upstream's.
 */
import { compilePattern } from '../patterns.js';
import type { JSONSchemaProps } from '../types/apiextensions-v1.js';
import type { FieldErrors } from '../validation/field-errors.js';
import { alternativesOf, asSchema, isTrue } from './schema-nodes.js';

type Level = 'root' | 'items' | 'field';

/** Checks a schema whose keywords hold what they should. */
export function checkStructural(errors: FieldErrors, schema: JSONSchemaProps, path: string): void {
  checkNode(errors, schema, path, 'root');
  // Only the fields that the root's alternatives mention must exist in the schema.
  checkAlternatives(errors, schema, path, schema, path);
}

const MISSING_TYPE: Readonly<Record<Level, string>> = {
  root: 'must not be empty at the root',
  items: 'must not be empty for specified array items',
  field: 'must not be empty for specified object fields',
};

function checkNode(errors: FieldErrors, schema: JSONSchemaProps, path: string, level: Level): void {
  const { type = '', properties = {}, additionalProperties } = schema;
  const items = asSchema(schema.items);
  if (type === 'array' && !items) errors.required(`${path}.items`, 'must be specified');
  if (items) checkNode(errors, items, `${path}.items`, 'items');
  for (const [name, child] of Object.entries(properties)) {
    checkNode(errors, child, `${path}.properties[${name}]`, 'field');
  }
  const at = `${path}.additionalProperties`;
  if (additionalProperties !== undefined && level === 'root') errors.forbidden(at, 'must not be used at the root');
  const additional = asSchema(additionalProperties);
  if (additional) checkNode(errors, additional, at, 'field');
  checkValueRules(errors, schema, path);
  checkExtensions(errors, schema, path, level);
  if (level === 'root' && type !== '' && type !== 'object') {
    errors.invalid(`${path}.type`, type, 'must be object at the root');
  }
  if (level === 'root' || isTrue(schema, 'x-kubernetes-embedded-resource')) checkEnvelope(errors, schema, path, level);
}

function checkExtensions(errors: FieldErrors, schema: JSONSchemaProps, path: string, level: Level): void {
  const { type = '' } = schema;
  const embedded = isTrue(schema, 'x-kubernetes-embedded-resource');
  const preserve = isTrue(schema, 'x-kubernetes-preserve-unknown-fields');
  const intOrString = isTrue(schema, 'x-kubernetes-int-or-string');
  if (intOrString) {
    const why = 'must be false if x-kubernetes-int-or-string is true';
    if (preserve) errors.invalid(`${path}.x-kubernetes-preserve-unknown-fields`, true, why);
    if (embedded) errors.invalid(`${path}.x-kubernetes-embedded-resource`, true, why);
  }
  if (embedded && type !== 'object') {
    const why = 'must be object if x-kubernetes-embedded-resource is true';
    if (type === '') errors.required(`${path}.type`, why);
    else errors.invalid(`${path}.type`, type, why);
  } else if (type === '' && !intOrString && !preserve) errors.required(`${path}.type`, MISSING_TYPE[level]);
  if (!embedded) return;
  if (schema.additionalProperties !== undefined) {
    errors.forbidden(`${path}.additionalProperties`, 'must not be used if x-kubernetes-embedded-resource is set');
  }
  if (!preserve && Object.keys(schema.properties ?? {}).length === 0) {
    const unless = 'without x-kubernetes-preserve-unknown-fields';
    errors.required(`${path}.properties`, `must not be empty if x-kubernetes-embedded-resource is true ${unless}`);
  }
}

/** apiVersion, kind and metadata of objects are Kubernetes' own: a schema may only restrict names. */
function checkEnvelope(errors: FieldErrors, { properties = {} }: JSONSchemaProps, path: string, level: Level): void {
  for (const name of ['kind', 'apiVersion'] as const) {
    const property = properties[name];
    if (property && property.type !== 'string') {
      errors.invalid(`${path}.properties[${name}].type`, property.type ?? '', 'must be string');
    }
  }
  const { metadata } = properties;
  if (!metadata) return;
  const at = `${path}.properties[metadata]`;
  if (metadata.type !== 'object') errors.invalid(`${at}.type`, metadata.type ?? '', 'must be object');
  if (level !== 'root') return;
  const { type: _type, default: _default, properties: named = {}, ...rest } = metadata;
  const restricts = Object.keys(named).some((name) => name !== 'name' && name !== 'generateName');
  const isSet = (value: unknown) =>
    value !== undefined && value !== false && value !== '' && !(Array.isArray(value) && value.length === 0);
  if (restricts || Object.values(rest).some(isSet)) {
    const why = 'must not specify anything other than name and generateName, but metadata is implicitly specified';
    errors.forbidden(at, why);
  }
}

const INT_OR_STRING = JSON.stringify([{ type: 'integer' }, { type: 'string' }]);
/** The only alternative that may declare types. */
const isIntOrString = ({ anyOf }: JSONSchemaProps) => JSON.stringify(anyOf) === INT_OR_STRING;

/** @param allowed Whether alternatives may be those of an integer or text, here or first in `allOf`. */
function checkValueRules(errors: FieldErrors, schema: JSONSchemaProps, path: string, allowed = true): void {
  for (const [child, at, kind] of alternativesOf(schema, path)) {
    if (allowed && kind === 'anyOf' && isIntOrString(schema)) continue;
    checkAlternative(errors, child, at, allowed && at === `${path}.allOf[0]` && isIntOrString(child));
  }
  const { pattern } = schema;
  if (!pattern) return;
  try {
    compilePattern(pattern);
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    errors.invalid(`${path}.pattern`, pattern, `must be a valid regular expression, but isn't: ${why}`);
  }
}

/** What belongs to the structure, and what it must be in an alternative. */
const OF_STRUCTURE: Readonly<Partial<Record<keyof JSONSchemaProps, 'empty' | 'false' | 'undefined'>>> = {
  type: 'empty',
  additionalProperties: 'undefined',
  default: 'undefined',
  title: 'empty',
  description: 'empty',
  nullable: 'false',
  'x-kubernetes-preserve-unknown-fields': 'false',
  'x-kubernetes-embedded-resource': 'false',
  'x-kubernetes-int-or-string': 'false',
  'x-kubernetes-list-map-keys': 'empty',
  'x-kubernetes-list-type': 'undefined',
  'x-kubernetes-map-type': 'undefined',
  'x-kubernetes-validations': 'empty',
};

function checkAlternative(
  errors: FieldErrors,
  schema: JSONSchemaProps,
  path: string,
  isFirstIntOrString = false,
): void {
  checkValueRules(errors, schema, path, isFirstIntOrString);
  const items = asSchema(schema.items);
  if (items) checkAlternative(errors, items, `${path}.items`);
  for (const [name, child] of Object.entries(schema.properties ?? {})) {
    checkAlternative(errors, child, `${path}.properties[${name}]`);
  }
  for (const [name, wanted] of Object.entries(OF_STRUCTURE)) {
    const value = schema[name as keyof JSONSchemaProps];
    const isEmpty = value === undefined || value === '' || value === false;
    if (isEmpty || (wanted === 'empty' && Array.isArray(value) && value.length === 0)) continue;
    errors.forbidden(`${path}.${name}`, `must be ${wanted} to be structural`);
  }
  if (schema.properties?.['metadata']) {
    errors.forbidden(`${path}.properties[metadata]`, 'must not be specified in a nested context');
  }
}

/** What alternatives speak of must be described by the schema around them. */
function checkAlternatives(
  errors: FieldErrors,
  value: JSONSchemaProps,
  at: string,
  structure: JSONSchemaProps,
  path: string,
): void {
  for (const [child, below] of alternativesOf(value, at)) checkDescribed(errors, child, below, structure, path);
}

function checkDescribed(
  errors: FieldErrors,
  value: JSONSchemaProps,
  at: string,
  structure: JSONSchemaProps | undefined,
  path: string,
): void {
  if (!structure) {
    errors.required(path, `because it is defined in ${at}`);
    return;
  }
  checkAlternatives(errors, value, at, structure, path);
  const items = asSchema(value.items);
  if (items) checkDescribed(errors, items, `${at}.items`, asSchema(structure.items), `${path}.items`);
  for (const [name, child] of Object.entries(value.properties ?? {})) {
    const below = `.properties[${name}]`;
    checkDescribed(errors, child, at + below, structure.properties?.[name], path + below);
  }
}
