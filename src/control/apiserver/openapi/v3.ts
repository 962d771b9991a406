/** OpenAPI v3: an index, and a document per group and version with the schemas it reaches. */
import { createHash } from 'node:crypto';
import { stringifyJson } from '../../../base/json.js';
import { PageNotFound } from '../../../api/errors.js';
import { VERSION } from '../../../api/features/build-version.js';
import type { KindRegistry } from '../../../api/schema/registry.js';
import type { ShownGroups } from '../discovery/discovery.js';
import type { BuiltInSchemas } from './built-in-schemas.js';
import { customSchemas } from './custom-schemas.js';
import type { OpenApiSchema } from '../../../api/schema/schema.js';
import {
  describedPaths,
  groupRoot,
  isWrite,
  META,
  patchTypes,
  producedTypes,
  WRITE_PARAMETERS,
  type DescribedPath,
  type Operation,
} from './paths.js';

const REF = '#/components/schemas/';

/** Every schema that the given ones refer to, themselves included. */
export function reachableSchemas(
  all: Readonly<Record<string, OpenApiSchema>>,
  roots: readonly string[],
): Record<string, OpenApiSchema> {
  const found: Record<string, OpenApiSchema> = {};
  const visit = (value: unknown) => {
    if (typeof value !== 'object' || value === null) return;
    for (const [key, child] of Object.entries(value)) {
      if (key === '$ref' && typeof child === 'string' && child.startsWith(REF)) add(child.slice(REF.length));
      else visit(child);
    }
  };
  const add = (name: string) => {
    const schema = all[name];
    if (schema === undefined || name in found) return;
    found[name] = schema;
    visit(schema);
  };
  for (const root of roots) add(root);
  return found;
}

const contentOf = (types: readonly string[], name: string) =>
  Object.fromEntries(types.map((type) => [type, { schema: { $ref: REF + name } }]));

/** Has no empty lists: Go leaves them out, so a document with one would not survive client-go's round trip. */
function operationDocument({ info, kind, schemaName }: DescribedPath, operation: Operation): object {
  const parameters = WRITE_PARAMETERS.map((name) => ({
    name,
    in: 'query',
    schema: { type: 'string', uniqueItems: true },
  }));
  const body =
    operation.method === 'patch' ? contentOf(patchTypes(info), `${META}.Patch`) : contentOf(['*/*'], schemaName);
  return {
    operationId: operation.id,
    ...(isWrite(operation) && { parameters, requestBody: { content: body, required: true } }),
    ...(operation.method === 'delete' && { requestBody: { content: contentOf(['*/*'], `${META}.DeleteOptions`) } }),
    responses: {
      200: { description: 'OK', content: contentOf(producedTypes(info), operation.response) },
    },
    'x-kubernetes-action': operation.action,
    'x-kubernetes-group-version-kind': kind,
  };
}

function pathParameters({ path }: DescribedPath) {
  const names = ['namespace', 'name'].filter((name) => path.includes(`{${name}}`));
  const parameters = names.map((name) => ({ name, in: 'path', required: true, schema: { type: 'string' } }));
  return parameters.length === 0 ? {} : { parameters };
}

export class OpenApiV3 {
  private readonly documents = new Map<string, { bytes: Buffer; hash: string; isCurrent: () => boolean }>();
  /** The number of documents at which the outdated ones are discarded next. */
  private pruneAt = 0;

  constructor(
    private readonly registry: KindRegistry,
    private readonly builtInSchemas: BuiltInSchemas,
    private readonly shown: ShownGroups = registry,
  ) {}

  /** `GET /openapi/v3`. */
  index(): object {
    const paths: Record<string, { serverRelativeURL: string }> = {};
    for (const { group, versions } of this.shown.groups()) {
      for (const version of versions) {
        const path = groupRoot(group, version).slice(1);
        const remote = this.shown.remote?.(group, version);
        if (remote) {
          if (remote.openApi !== undefined) paths[path] = { serverRelativeURL: remote.openApi };
          continue;
        }
        const { hash } = this.document(path);
        paths[path] = { serverRelativeURL: `/openapi/v3/${path}?hash=${hash}` };
      }
    }
    // Discard the documents of groups that no longer exist.
    for (const path of this.documents.keys()) if (!(path in paths)) this.documents.delete(path);
    return { paths };
  }

  /** `GET /openapi/v3/{path}`, e.g. `apis/apps/v1`. Throws a 404. */
  document(path: string): { bytes: Buffer; hash: string } {
    const match = /^(?:api\/([^/]+)|apis\/([^/]+)\/([^/]+))$/.exec(path);
    if (!match) throw new PageNotFound();
    const [, core, group = '', version = core ?? ''] = match;
    const generation = this.registry.generationOf(group, version);
    const known = this.documents.get(path);
    if (known?.isCurrent()) return known;
    this.documents.delete(path);
    const bytes = Buffer.from(stringifyJson(this.build(group, version)));
    const hash = createHash('sha256').update(bytes).digest('hex').slice(0, 32).toUpperCase();
    const built = { bytes, hash, isCurrent: () => this.registry.generationOf(group, version) === generation };
    this.documents.set(path, built);
    if (this.documents.size > this.pruneAt) this.prune();
    return built;
  }

  private prune(): void {
    for (const [path, { isCurrent }] of this.documents) if (!isCurrent()) this.documents.delete(path);
    this.pruneAt = 2 * this.documents.size;
  }

  private build(group: string, version: string): object {
    const infos = this.registry.resources(group, version);
    if (infos.length === 0) throw new PageNotFound();
    const paths: Record<string, object> = {};
    const all = describedPaths(this.registry, infos);
    for (const described of all) {
      const operations = described.operations.map((operation) => [
        operation.method,
        operationDocument(described, operation),
      ]);
      paths[described.path] = { ...Object.fromEntries(operations), ...pathParameters(described) };
    }
    const custom = customSchemas(infos);
    const known = { ...this.builtInSchemas.all(), ...custom };
    const schemas = reachableSchemas(known, [
      ...Object.keys(custom),
      ...all.flatMap(({ schemaName, operations }) => [schemaName, ...operations.map(({ response }) => response)]),
      ...['Patch', 'DeleteOptions', 'Status', 'WatchEvent', 'APIResourceList'].map((name) => `${META}.${name}`),
    ]);
    const info = { title: 'skein', version: VERSION.gitVersion };
    return { openapi: '3.0.0', info, paths, components: { schemas } };
  }
}
