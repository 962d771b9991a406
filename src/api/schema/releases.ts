/** The built-in schemas as an earlier Kubernetes release had them. */
import { loadData } from './data.js';
import type { OpenApiSchema } from './schema.js';

let table: Readonly<Record<string, number>> | undefined;

/**
 * The served release that first had a resource (`v1/pods/resize`), a type (`io.k8s.api.core.v1.FileKeySelector`) or a
 * field of an older type (`io.k8s.api.core.v1.PodSpec.hostnameOverride`); 0 for what all of them have.
 */
export function addedIn(name: string): number {
  table ??= loadData('added') as Record<string, number>;
  return Object.hasOwn(table, name) ? (table[name] ?? 0) : 0;
}

/** A named schema without the fields that came after a release; undefined if the type itself did. */
export function schemaAt(minor: number, name: string, schema: OpenApiSchema | undefined): OpenApiSchema | undefined {
  if (schema === undefined || addedIn(name) > minor) return undefined;
  const all = Object.entries(schema.properties ?? {});
  const kept = all.filter(([field]) => addedIn(`${name}.${field}`) <= minor);
  return kept.length === all.length ? schema : { ...schema, properties: Object.fromEntries(kept) };
}
