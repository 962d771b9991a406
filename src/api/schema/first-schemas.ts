/** The built-in schemas as Kubernetes 1.32 had them. They define the layout of stored objects. */
import { loadData } from './data.js';
import type { OpenApiSchema } from './schema.js';

/** Has the types (`io.k8s.api.core.v1.FileKeySelector`) and the fields of other types that came later. */
let added: object | undefined;

const cameLater = (name: string): boolean => Object.hasOwn((added ??= loadData('added') as object), name);

/** A named schema without the fields that came later; undefined if the type itself did. */
export function firstSchemaOf(name: string, schema: OpenApiSchema | undefined): OpenApiSchema | undefined {
  if (schema === undefined || cameLater(name)) return undefined;
  const all = Object.entries(schema.properties ?? {});
  const kept = all.filter(([field]) => !cameLater(`${name}.${field}`));
  return kept.length === all.length ? schema : { ...schema, properties: Object.fromEntries(kept) };
}
