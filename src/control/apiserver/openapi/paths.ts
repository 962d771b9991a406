/** The paths of OpenAPI documents: enough for clients to find a kind's operations, their parameters and their types. */
import { PROTOBUF_MEDIA_TYPE } from '../../../api/body.js';
import type { KindRegistry, ResourceInfo } from '../../../api/schema/registry.js';

export const META = 'io.k8s.apimachinery.pkg.apis.meta.v1';

export interface Operation {
  readonly method: 'get' | 'post' | 'put' | 'patch' | 'delete';
  readonly action: string;
  /** Unique among all groups, and formed as upstream's: `readAppsV1NamespacedDeploymentScale`. */
  readonly id: string;
  /** The name of the schema of its answer. */
  readonly response: string;
}

export interface DescribedPath {
  readonly path: string;
  readonly info: ResourceInfo;
  /** What is read and written there: the resource's own kind, or that of a subresource. */
  readonly kind: { readonly group: string; readonly version: string; readonly kind: string };
  readonly schemaName: string;
  readonly operations: readonly Operation[];
}

const VERBS = {
  get: { method: 'get', action: 'get', prefix: 'read' },
  list: { method: 'get', action: 'list', prefix: 'list' },
  create: { method: 'post', action: 'post', prefix: 'create' },
  update: { method: 'put', action: 'put', prefix: 'replace' },
  patch: { method: 'patch', action: 'patch', prefix: 'patch' },
  delete: { method: 'delete', action: 'delete', prefix: 'delete' },
  deletecollection: { method: 'delete', action: 'deletecollection', prefix: 'delete' },
} as const;

type Verb = keyof typeof VERBS;

export const groupRoot = (group: string, version: string) =>
  group === '' ? `/api/${version}` : `/apis/${group}/${version}`;

const capitalized = (text: string) =>
  text
    .split(/[.-]/)
    .map((word) => word.charAt(0).toUpperCase() + word.slice(1))
    .join('');

function pathsOf(registry: KindRegistry, info: ResourceInfo): DescribedPath[] {
  const { group, version, kind, resource, namespaced, schemaName } = info;
  const root = groupRoot(group, version);
  const collection = `${root}/${namespaced ? 'namespaces/{namespace}/' : ''}${resource}`;
  const api = capitalized(`${group.replace(/\.k8s\.io$/, '') || 'core'}.${version}`);
  const noun = `${namespaced ? 'Namespaced' : ''}${kind}`;
  const responses: Partial<Record<Verb, string>> = {
    list: schemaName.slice(0, -kind.length) + info.listKind,
    delete: `${META}.Status`,
    deletecollection: `${META}.Status`,
  };
  const operations = (verbs: readonly Verb[], served: readonly string[], name: string, schema = schemaName) =>
    verbs
      .filter((verb) => served.includes(verb))
      .map((verb): Operation => {
        const { method, action, prefix } = VERBS[verb];
        const id = `${prefix}${api}${verb === 'deletecollection' ? 'Collection' : ''}${name}`;
        return { method, action, id, response: responses[verb] ?? schema };
      });
  const own = (path: string, verbs: readonly Verb[], name: string): DescribedPath => ({
    path,
    info,
    kind: { group, version, kind },
    schemaName,
    operations: operations(verbs, info.verbs, name),
  });
  const paths = [
    own(collection, ['list', 'create', 'deletecollection'], noun),
    own(`${collection}/{name}`, ['get', 'update', 'patch', 'delete'], noun),
    ...(namespaced ? [own(`${root}/${resource}`, ['list'], `${kind}ForAllNamespaces`)] : []),
  ];
  for (const [name, { verbs, ...of }] of info.subresources) {
    // A log is text, and connections are not described.
    if (name === 'log') continue;
    const schema =
      of.kind === kind ? schemaName : (registry.kindInfo(of.group, of.version, of.kind)?.schema.name ?? '');
    paths.push({
      path: `${collection}/{name}/${name}`,
      info,
      kind: of,
      schemaName: schema,
      operations: operations(['get', 'create', 'update', 'patch'], verbs, noun + capitalized(name), schema),
    });
  }
  return paths.filter((path) => path.operations.length > 0);
}

export const describedPaths = (registry: KindRegistry, infos: readonly ResourceInfo[]): DescribedPath[] =>
  infos.flatMap((info) => pathsOf(registry, info));

export const WRITE_PARAMETERS = ['dryRun', 'fieldManager', 'fieldValidation'] as const;
const PATCH_TYPES = [
  'application/json-patch+json',
  'application/merge-patch+json',
  'application/strategic-merge-patch+json',
  'application/apply-patch+yaml',
] as const;

/** Custom resources know no strategic merge. */
export const patchTypes = ({ custom }: ResourceInfo): string[] =>
  PATCH_TYPES.filter((type) => !custom || type !== 'application/strategic-merge-patch+json');

/** Custom resources have no protobuf messages. */
export const producedTypes = ({ custom }: ResourceInfo): string[] => [
  'application/json',
  'application/yaml',
  ...(custom ? [] : [PROTOBUF_MEDIA_TYPE]),
];

export const isWrite = ({ method }: Operation) => method === 'post' || method === 'put' || method === 'patch';
