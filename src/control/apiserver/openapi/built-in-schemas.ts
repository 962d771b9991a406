/** The schemas of the built-in kinds as they are published, with descriptions. */
import { Descriptions, loadDescriptions } from '../../../api/schema/descriptions.js';
import type { KindRegistry } from '../../../api/schema/registry.js';
import type { OpenApiSchema } from '../../../api/schema/schema.js';

type Schemas = Readonly<Record<string, OpenApiSchema>>;

/** OpenAPI ignores the siblings of a `$ref`, so such a reference is written as `allOf`. */
function withBareReferences(schema: OpenApiSchema): OpenApiSchema {
  const { $ref, items, additionalProperties: values, properties, ...rest } = schema;
  if ($ref !== undefined) return Object.keys(rest).length === 0 ? schema : { ...rest, allOf: [{ $ref }] };
  const fields = Object.entries(properties ?? {}).map(([name, field]) => [name, withBareReferences(field)] as const);
  return {
    ...schema,
    ...(items && { items: withBareReferences(items) }),
    ...(typeof values === 'object' && { additionalProperties: withBareReferences(values) }),
    ...(properties && { properties: Object.fromEntries(fields) }),
  };
}

/** The schemas are built on first use (about 60 ms) and cached (1 MB), for both OpenAPI v2 and v3. */
export class BuiltInSchemas {
  private kept: Schemas | undefined;

  constructor(private readonly registry: KindRegistry) {}

  all(): Schemas {
    if (!this.kept) {
      const descriptions = new Descriptions(loadDescriptions());
      const published = Object.entries(this.registry.compiler.schemas).map(
        ([name, schema]) => [name, withBareReferences(descriptions.describe(name, schema))] as const,
      );
      this.kept = Object.fromEntries(published);
    }
    return this.kept;
  }
}
