import assert from 'node:assert/strict';
import { KindRegistry } from '../../../../src/api/schema/registry.js';
import { BuiltInSchemas } from '../../../../src/control/apiserver/openapi/built-in-schemas.js';
import { OpenApiV3 } from '../../../../src/control/apiserver/openapi/v3.js';

interface Document {
  paths: Record<string, Record<string, { operationId?: string }>>;
  components: { schemas: Record<string, object> };
}

function allDocuments(): Map<string, Document> {
  const registry = KindRegistry.load();
  const openApi = new OpenApiV3(registry, new BuiltInSchemas(registry));
  const { paths } = openApi.index() as { paths: object };
  return new Map(
    Object.keys(paths).map((path) => [path, JSON.parse(openApi.document(path).bytes.toString()) as Document]),
  );
}

function* containers(value: unknown): Generator<object> {
  if (typeof value !== 'object' || value === null) return;
  yield value;
  for (const child of Object.values(value)) yield* containers(child);
}

describe('OpenAPI v3', () => {
  let documents: Map<string, Document>;
  before(() => (documents = allDocuments()));

  it('has nothing that Go drops in a round trip, and no dangling reference', () => {
    for (const [path, document] of documents) {
      for (const part of containers(document)) {
        assert.ok(!Array.isArray(part) || part.length > 0, `an empty list in ${path}`);
        if (!('$ref' in part) || typeof part.$ref !== 'string') continue;
        assert.deepEqual(Object.keys(part), ['$ref']);
        assert.ok(part.$ref.slice('#/components/schemas/'.length) in document.components.schemas, part.$ref);
      }
    }
  });

  it('has the types of lists, subresources and errors', () => {
    const names = Object.keys(documents.get('api/v1')?.components.schemas ?? {});
    for (const type of ['core.v1.PodList', 'autoscaling.v1.Scale', 'policy.v1.Eviction', 'meta.v1.Status']) {
      assert.ok(
        names.some((name) => name.endsWith(type)),
        type,
      );
    }
  });

  it('gives every operation its own id', () => {
    const operations = [...documents.values()].flatMap(({ paths }) => Object.values(paths).flatMap(Object.values));
    const ids = operations.flatMap(({ operationId }: { operationId?: string }) => operationId ?? []);
    assert.equal(new Set(ids).size, ids.length);
    assert.ok(ids.includes('readAppsV1NamespacedDeploymentScale'));
  });
});
