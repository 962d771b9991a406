/** Compose projects on a disk in memory, and the part of a project that is compared with `docker compose config`. */
import { posix } from 'node:path';
import { imageSettingsOf } from '../../../src/api/skein/image-settings.js';
import type { Files } from '../../../src/compose/files.js';
import { located } from '../../../src/compose/problems.js';
import { readProject } from '../../../src/compose/read/project.js';
import { plain } from '../../../src/compose/read/tree.js';
import type { KnownImage } from '../../../src/compose/translate/options.js';
import { objectsOf, translate, type TranslateOptions } from '../../../src/compose/translate/translate.js';

// oxlint-disable-next-line typescript/no-explicit-any
export type Json = any;

export const DIRECTORY = '/home/user/shop';

export interface Sample {
  /** By their paths relative to the project. */
  readonly files: Readonly<Record<string, string | Uint8Array>>;
  readonly directory?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly paths?: readonly string[];
  readonly envFiles?: readonly string[];
  readonly profiles?: readonly string[];
}

function memoryFiles({ directory = DIRECTORY, ...sample }: Sample): Files {
  const files = new Map(
    Object.entries(sample.files).map(([path, content]) => [posix.resolve(directory, path), Buffer.from(content)]),
  );
  const list = (path: string) => [
    ...new Set(
      [...files.keys()]
        .filter((one) => one.startsWith(`${path}/`))
        .map((one) => one.slice(path.length + 1).split('/')[0]!),
    ),
  ];
  return {
    list,
    read: (path, maxBytes) => files.get(path)!.subarray(0, maxBytes),
    stat: (path) =>
      files.has(path) || list(path).length > 0
        ? { kind: files.has(path) ? 'file' : 'directory', mode: 0o644, realPath: path }
        : undefined,
  };
}

export function read(sample: Sample) {
  const warnings: string[] = [];
  const files = memoryFiles(sample);
  const warn = (...args: Parameters<typeof located>) => void warnings.push(located(...args));
  const cwd = sample.directory ?? DIRECTORY;
  const project = readProject({ ...sample, env: sample.env ?? {}, cwd, homeDir: '/home/user' }, files, warn);
  return { project, files, warn, warnings };
}

export function translated(compose: string, others: Sample['files'] = {}, options: Partial<TranslateOptions> = {}) {
  const { project, files, warn, warnings } = read({ files: { 'compose.yaml': compose, ...others } });
  const translation = translate(project, files, { namespace: 'shop', ...options }, warn);
  const objects: Json[] = objectsOf(translation);
  const all = (kind: string) => objects.filter((one) => one.kind === kind);
  const workload = (name: string): Json => translation.services.find((one) => one.name === name)!.workload;
  const pod = (name: string) => workload(name).spec.template.spec;
  return { translation, objects, warnings, all, workload, pod, container: (name: string) => pod(name).containers[0] };
}

/** By service, whose image has the service's name: the section `config` of that image. */
export const imagesWith = (configs: Readonly<Record<string, object>>): Map<string, KnownImage> =>
  new Map(
    Object.entries(configs).map(([name, config]) => [
      name,
      { reference: name, isPinned: false, id: `docker.io/library/${name}@sha256:1`, settings: imageSettingsOf(config) },
    ]),
  );

const mapValues = (record: Json, change: (value: Json) => unknown) =>
  Object.fromEntries(Object.entries(record ?? {}).map(([key, value]) => [key, change(value)]));
const texts = (list: Json) => list?.map(String);
const sorted = (list: Json) => texts(list)?.toSorted();

/** Drops what is absent or empty: the two programs differ in which defaults they write out. */
function pruned(value: Json): Json {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(pruned);
  const kept = Object.entries(mapValues(value, pruned)).filter(
    ([, item]) => item !== undefined && item !== null && !(typeof item === 'object' && Object.keys(item).length === 0),
  );
  return Object.fromEntries(kept);
}

function essence(service: Json) {
  const { image, user, restart, working_dir, environment, labels, sysctls, build, deploy, healthcheck } = service;
  return {
    ...mapValues(
      { image, user, restart, working_dir, replicas: deploy?.replicas, retries: healthcheck?.retries },
      (one) => one?.toString(),
    ),
    environment,
    sysctls,
    labels: mapValues(labels, (one) => one ?? ''),
    command: texts(service.command),
    entrypoint: texts(service.entrypoint),
    test: texts(healthcheck?.test),
    build: build && { context: build.context, target: build.target, args: build.args },
    ...Object.fromEntries(
      ['profiles', 'cap_add', 'dns', 'expose', 'tmpfs', 'extra_hosts'].map((key) => [key, sorted(service[key])]),
    ),
    ports: service.ports?.map(
      (one: Json) => `${one.host_ip ?? ''} ${one.published ?? ''} ${one.target} ${one.protocol}`,
    ),
    volumes: service.volumes?.map(
      (one: Json) => `${one.type} ${one.source ?? ''} ${one.target} ${one.read_only ?? false}`,
    ),
    devices: service.devices?.map((one: Json) => `${one.source} ${one.target} ${one.permissions}`),
    secrets: service.secrets?.map(
      (one: Json) => `${one.source} ${posix.resolve('/run/secrets', one.target ?? one.source)}`,
    ),
    depends_on: mapValues(service.depends_on, (one) => `${one.condition} ${one.required ?? true}`),
    networks: mapValues(service.networks ?? (service.network_mode ? {} : { default: null }), (one) =>
      sorted(one?.aliases ?? []).join(),
    ),
  };
}

export function comparable({ name, services, secrets }: Json): Json {
  const used = Object.values<Json>(services ?? {}).flatMap(
    (one) => one.secrets?.map(({ source }: Json) => source) ?? [],
  );
  return pruned({
    name,
    services: mapValues(services, essence),
    secrets: Object.fromEntries(used.map((key) => [key, secrets?.[key]?.file])),
  });
}

/** What skein makes of a sample, in the form of {@link comparable}. */
export function ownAnswer(sample: Sample): Json {
  const { project } = read(sample);
  return comparable({ ...(plain(project.model) as object), name: project.name });
}
