/**
 * Writes src/api/data/*.json.gz and src/api/types from the Go sources of a Kubernetes release, as Debian packages them
 * (golang-k8s-api-dev and golang-k8s-apimachinery-dev). Downloads nothing. See docs/internals/api-tables.md.
 *
 *     npx tsx scripts/generate-api.ts [DIRECTORY]      default: /usr/share/gocode/src
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import protobuf from 'protobufjs';
import { DISABLED_GATES, ENABLED_GATES } from '../src/api/features/gates.js';
import { loadData, type DataName } from '../src/api/schema/data.js';
import { Descriptions, loadDescriptions } from '../src/api/schema/descriptions.js';
import { readPackage, schemaNameOf, type GoPackage } from './generate-api.d/go-source.js';
import { groupVersionOf, resourcesOf, type Resource } from './generate-api.d/resources.js';
import { SchemaBuilder, type Schema } from './generate-api.d/schemas.js';

type Schemas = Record<string, Schema>;
type Resources = Record<string, Record<string, Resource>>;

const META = 'k8s.io/apimachinery/pkg/apis/meta/v1';
/** Sent to webhooks, not served. */
const UNSERVED = 'k8s.io/api/admission/v1';
const PROTOBUF_ONLY = ['apis/meta/v1beta1', 'runtime', 'api/resource', 'util/intstr'];
/** The kinds of the machinery that clients look for in the core group. */
const META_KINDS = new Set(
  'APIGroup APIGroupList APIResourceList APIVersions DeleteOptions Status WatchEvent'.split(' '),
);

const project = fileURLToPath(new URL('..', import.meta.url));
const root = process.argv[2] ?? '/usr/share/gocode/src';
if (![META, UNSERVED].every((path) => existsSync(join(root, path)))) {
  console.error(`${root} lacks k8s.io/api or k8s.io/apimachinery: install golang-k8s-api-dev, or name the directory`);
  process.exit(2);
}

/** What the packages lack: apiextensions, apiregistration, types with their own JSON encoding, and some subresources. */
const supplement = JSON.parse(readFileSync(join(project, 'scripts/generate-api.d/supplement.json'), 'utf8')) as {
  schemas: Schemas;
  goFields: Record<string, unknown>;
  resources: Resources;
};

/** The generally available versions of all groups. */
const paths = readdirSync(join(root, 'k8s.io/api'), { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .flatMap(({ name }) => readdirSync(join(root, 'k8s.io/api', name)).map((version) => `k8s.io/api/${name}/${version}`))
  .filter((path) => /\/v\d+$/.test(path))
  .toSorted();
const packages = new Map([...paths, META].map((path) => [path, readPackage(root, path)]));
const builder = new SchemaBuilder(packages, supplement.schemas);

/** The structs that are sent as JSON. */
const structsOf = (home: GoPackage) =>
  [...home.types.values()]
    .filter(({ name, fields }) => /^[A-Z]/.test(name) && fields && (home.path !== META || fields.length > 0))
    .map((type) => ({ home, type, name: schemaNameOf(home.path, type.name) }))
    .filter(({ name }) => !(name in supplement.schemas));

const schemas: Schemas = { ...supplement.schemas };
const goFields: Record<string, unknown> = { ...supplement.goFields };
const resources: Resources = {};
const unknownGates = new Set<string>();
for (const home of packages.values()) {
  for (const struct of structsOf(home)) {
    goFields[struct.name] = builder.goFieldsOf(struct);
    if (home.path === UNSERVED) continue;
    const schema = (schemas[struct.name] = builder.schemaOf(struct));
    if (home.path === META && META_KINDS.has(struct.type.name)) {
      schema['x-kubernetes-group-version-kind'] = [{ group: '', kind: struct.type.name, version: 'v1' }];
    }
    const gates = struct.type.fields?.flatMap(({ markers }) => markers.get('featureGate')?.[0]?.split(',') ?? []);
    for (const gate of gates ?? [])
      if (!(gate in DISABLED_GATES) && !ENABLED_GATES.includes(gate)) unknownGates.add(gate);
  }
  const found = resourcesOf(home, packages);
  if (Object.keys(found).length > 0) resources[groupVersionOf(home)] = found;
}
for (const [name, entries] of Object.entries(supplement.resources))
  resources[name] = { ...resources[name], ...entries };

function descriptor(): unknown {
  const messages = new protobuf.Root();
  for (const path of [...packages.keys(), ...PROTOBUF_ONLY.map((name) => `k8s.io/apimachinery/pkg/${name}`)]) {
    protobuf.parse(readFileSync(join(root, path, 'generated.proto'), 'utf8'), messages, { keepCase: true });
  }
  return messages.toJSON();
}

/** The newest release in the lifecycle tables of any group: `36`. */
function releaseOfSources(): number {
  const files = readdirSync(join(root, 'k8s.io/api'), { recursive: true, encoding: 'utf8' });
  const minors = files
    .filter((file) => file.endsWith('prerelease-lifecycle.go'))
    .flatMap((file) => [
      ...readFileSync(join(root, 'k8s.io/api', file), 'utf8').matchAll(/Introduced\(\).*\n\treturn 1, (\d+)/g),
    ]);
  return Math.max(...minors.map(([, minor]) => Number(minor)));
}

/** Every resource (`v1/pods/resize`), type and field of a type. */
const namesIn = (types: Schemas, served: Resources) =>
  new Set([
    ...Object.entries(served).flatMap(([version, all]) => Object.keys(all).map((name) => `${version}/${name}`)),
    ...Object.entries(types).flatMap(([type, { properties = {} }]) => [
      type,
      ...Object.keys(properties).map((field) => `${type}.${field}`),
    ]),
  ]);

const before = namesIn(loadData('schemas') as Schemas, loadData('resources') as Resources);
const now = namesIn(schemas, resources);
const release = releaseOfSources();
const added = { ...(loadData('added') as Record<string, number>) };
for (const name of now) {
  const type = name.slice(0, name.lastIndexOf('.'));
  if (!before.has(name) && (!(type in schemas) || before.has(type))) added[name] = release;
}

const sorted = (_key: string, value: unknown) =>
  value === null || typeof value !== 'object' || Array.isArray(value)
    ? value
    : Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)));
const write = (name: DataName, text: string) =>
  writeFileSync(join(project, `src/api/data/${name}.json.gz`), gzipSync(text, { level: 9 }));

write('schemas', JSON.stringify(schemas, sorted));
write('resources', JSON.stringify(resources, sorted));
write('go-fields', JSON.stringify(goFields, sorted));
write('protobuf', JSON.stringify(descriptor()));
write('added', JSON.stringify(added, sorted));
const run = (...command: string[]) => execFileSync('npx', command, { cwd: project, stdio: 'inherit' });
run('tsx', 'scripts/generate-api.d/types.mjs');
run('prettier', '--write', '--log-level=warn', 'src/api/types');

const descriptions = new Descriptions(loadDescriptions());
const undescribed = Object.entries(schemas).flatMap(([type, schema]) =>
  Object.entries(descriptions.describe(type, schema).properties ?? {})
    .filter(([, field]) => field.description === undefined)
    .map(([field]) => `${type}.${field}`),
);
const report = (title: string, lines: readonly string[]) => {
  if (lines.length > 0) console.log(`${title}:\n${lines.map((line) => `  ${line}\n`).join('')}`);
};
report(
  'No longer in the tables',
  [...before].filter((name) => !now.has(name)),
);
report('Feature gates to add to src/api/features/gates.ts', [...unknownGates]);
report('Fields to describe in src/api/data/descriptions', undescribed);
console.log(`Wrote the tables of Kubernetes 1.${release}.`);
