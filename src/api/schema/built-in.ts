/** The schemas of the built-in kinds. They never change, so everything in the process shares them. */
import { apiVersionOf } from '../resource.js';
import { loadData } from './data.js';
import { SchemaCompiler, type GoFieldsTable, type OpenApiSchema, type SchemaNode } from './schema.js';

let compiler: SchemaCompiler | undefined;
let names: Map<unknown, Map<unknown, string>> | undefined;

/** Read from disk on first use (about 20 ms). */
export function builtInCompiler(): SchemaCompiler {
  return (compiler ??= new SchemaCompiler(
    loadData('schemas') as Record<string, OpenApiSchema>,
    loadData('go-fields') as GoFieldsTable,
  ));
}

function indexKinds(): Map<unknown, Map<unknown, string>> {
  const index = new Map<unknown, Map<unknown, string>>();
  for (const [name, schema] of Object.entries(builtInCompiler().schemas)) {
    for (const kind of schema['x-kubernetes-group-version-kind'] ?? []) {
      const apiVersion = apiVersionOf(kind);
      index.set(apiVersion, (index.get(apiVersion) ?? new Map<unknown, string>()).set(kind.kind, name));
    }
  }
  return index;
}

/** The schema that an object's `apiVersion` and `kind` name; undefined if that is no built-in kind. */
export function builtInSchemaOf({
  apiVersion,
  kind,
}: {
  apiVersion?: unknown;
  kind?: unknown;
}): SchemaNode | undefined {
  const name = (names ??= indexKinds()).get(apiVersion)?.get(kind);
  return name === undefined ? undefined : builtInCompiler().named(name);
}
