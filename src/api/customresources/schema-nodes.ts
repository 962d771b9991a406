/** Ways through the schemas of a definition as they are written, before anything is known of them. */
import type { JSONSchemaProps } from '../types/apiextensions-v1.js';
import { isRecord } from '../../base/is-record.js';

/** Items and further properties may be several things; undefined for what is no schema. */
export const asSchema = (value: unknown) => (isRecord(value) ? (value as JSONSchemaProps) : undefined);

type Flag = 'x-kubernetes-embedded-resource' | 'x-kubernetes-int-or-string' | 'x-kubernetes-preserve-unknown-fields';

export const isTrue = (schema: JSONSchemaProps, name: Flag): boolean => schema[name] === true;

/** All schemas directly below that describe the value's own structure, with their paths. */
export function* childrenOf(schema: JSONSchemaProps, path: string): Generator<[JSONSchemaProps, string]> {
  for (const [name, child] of Object.entries(schema.properties ?? {})) {
    const known = asSchema(child);
    if (known) yield [known, `${path}.properties[${name}]`];
  }
  const items = asSchema(schema.items);
  if (items) yield [items, `${path}.items`];
  const additional = asSchema(schema.additionalProperties);
  if (additional) yield [additional, `${path}.additionalProperties`];
}

export type AlternativeKind = 'allOf' | 'anyOf' | 'oneOf' | 'not';

/** Schemas that narrow the one they are in. */
export function* alternativesOf(
  schema: JSONSchemaProps,
  path: string,
): Generator<[JSONSchemaProps, string, AlternativeKind]> {
  for (const kind of ['allOf', 'anyOf', 'oneOf'] as const) {
    for (const [index, child] of (schema[kind] ?? []).entries()) {
      const known = asSchema(child);
      if (known) yield [known, `${path}.${kind}[${index}]`, kind];
    }
  }
  const not = asSchema(schema.not);
  if (not) yield [not, `${path}.not`, 'not'];
}
