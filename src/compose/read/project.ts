/** Finds and reads a Compose project as `docker compose` does: its files, variables, name and enabled services. */
import { posix } from 'node:path';
import { ownValue } from '../../base/own-value.js';
import type { Files } from '../files.js';
import { ComposeError, errorAt, NoProjectError, quote, type Warn } from '../problems.js';
import { isWindowsPath, pathWrittenIn } from '../windows-paths.js';
import { interpolate, type Lookup } from './interpolation.js';
import { readModel } from './model.js';
import { Sources } from './sources.js';
import { child, entriesOf, itemsOf, textAt, textOf, withEntries, without, type Entries, type Tree } from './tree.js';

export interface ProjectOptions {
  readonly cwd: string;
  readonly homeDir: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** None: `COMPOSE_FILE`, else the default names in `cwd` or above. */
  readonly paths?: readonly string[] | undefined;
  readonly envFiles?: readonly string[] | undefined;
  readonly profiles?: readonly string[] | undefined;
  readonly name?: string | undefined;
  readonly directory?: string | undefined;
  /** What to do about an `env_file` that does not exist. */
  readonly envFileAdvice?: string;
  /** Throws for an `env_file` that may not be read. */
  readonly checkEnvFile?: (path: string) => void;
}

export interface Project {
  readonly name: string;
  readonly directory: string;
  /** The files that were merged. */
  readonly paths: readonly string[];
  /** The model in long syntax. Its `services` are the enabled ones, with `env_file` and `label_file` resolved. */
  readonly model: Tree;
  /** Services of profiles that are not enabled. */
  readonly disabled: Entries;
  readonly lookup: Lookup;
  /** Present if the files are those of a commit: no container wrote them, and nothing else is around them. */
  readonly commit?: { readonly id: string; readonly inputs: string };
  readonly isPreview?: true;
}

/** The value of the variable that a secret or a config names in `environment`. */
export function variableOf({ model, lookup }: Project, section: 'secrets' | 'configs', key: string) {
  const definition = child(child(model, section), key);
  return child(definition, 'environment')?.variable ?? lookup(textAt(definition, 'environment'));
}

export const NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];
const OVERRIDES = [
  'compose.override.yml',
  'compose.override.yaml',
  'docker-compose.override.yml',
  'docker-compose.override.yaml',
];

function defaultPaths(directory: string, sources: Sources): string[] {
  const first = (names: readonly string[]) =>
    names
      .map((name) => posix.join(directory, name))
      .filter((path) => sources.isFile(path))
      .slice(0, 1);
  const main = first(NAMES);
  if (main.length > 0) return [...main, ...first(OVERRIDES)];
  if (directory === '/')
    throw new NoProjectError('there is no compose.yaml in this directory or above it; name a file with -f');
  return defaultPaths(posix.dirname(directory), sources);
}

function locate(options: ProjectOptions, sources: Sources) {
  const resolve = (path: string) => posix.resolve(options.cwd, pathWrittenIn(options.cwd, path));
  const shell: Lookup = (name) => ownValue(options.env, name);
  const variablesIn = (directory: string, outer: Lookup): Lookup => {
    const named = options.envFiles ?? shell('COMPOSE_ENV_FILES')?.split(',');
    const paths = named?.map(resolve) ?? [posix.join(directory, '.env')].filter((path) => sources.isFile(path));
    const found = sources.variables(
      paths.map((path) => ({ path })),
      outer,
    );
    return (name) => outer(name) ?? found.get(name);
  };
  const given = options.directory === undefined ? undefined : resolve(options.directory);
  const start = given ?? (options.paths?.[0] === undefined ? options.cwd : posix.dirname(resolve(options.paths[0])));
  const near = variablesIn(start, shell);
  const separator = near('COMPOSE_PATH_SEPARATOR') || (isWindowsPath(options.cwd) ? ';' : ':');
  const named = options.paths ?? (near('COMPOSE_FILE') || undefined)?.split(separator);
  const paths = named?.map(resolve) ?? defaultPaths(start, sources);
  const directory = given ?? posix.dirname(paths[0] ?? start);
  return { paths, directory, variables: directory === start ? near : variablesIn(directory, near) };
}

function projectName(given: string | undefined, fallback: string): string {
  const name =
    given ||
    fallback
      .toLowerCase()
      .replaceAll(/[^a-z0-9_-]/g, '')
      .replace(/^[_-]+/, '');
  if (/^[a-z0-9][a-z0-9_-]*$/.test(name)) return name;
  throw new ComposeError(
    `${quote(given || fallback)} is not a project name: use lowercase letters, digits, "-" and "_", and set it with -p`,
  );
}

function withEnvFiles(service: Tree, lookup: Lookup, sources: Sources, options: ProjectOptions): Tree {
  const advice = options.envFileAdvice;
  const files = itemsOf(child(service, 'env_file'), 'env_file').flatMap((item) => {
    const path = textAt(item, 'path');
    const format = textAt(item, 'format');
    const other = [...entriesOf(item, 'env_file').keys()].find((key) => !['path', 'required', 'format'].includes(key));
    if (other !== undefined) throw errorAt(item.at, `env_file.${other} is not a known key`);
    if (format !== '' && format !== 'raw') throw errorAt(item.at, `the env_file format ${quote(format)} is not known`);
    return textAt(item, 'required') === 'false' && !sources.isFile(path)
      ? []
      : [{ path, from: item.at, isRaw: format === 'raw' }];
  });
  const at = files[0]?.from;
  if (!at) return without(service, 'env_file');
  const missing = advice && files.find(({ path }) => !sources.isFile(path));
  if (missing) throw errorAt(missing.from, `${sources.shown(missing.path)} does not exist; ${advice}`);
  for (const { path } of files) options.checkEnvFile?.(path);
  const own = entriesOf(child(service, 'environment'), 'environment');
  const inScope = (name: string) => {
    const value = own.get(name)?.value;
    return lookup(name) ?? (typeof value === 'string' ? value : undefined);
  };
  const read = Array.from(sources.variables(files, inScope), ([name, value]) => [name, { at, value }] as const);
  return withEntries(without(service, 'env_file'), [
    ['environment', { at, value: new Map<string, Tree>([...read, ...own]) }],
  ]);
}

function withLabelFiles(service: Tree, sources: Sources): Tree {
  const items = itemsOf(child(service, 'label_file'), 'label_file');
  const files = items.map((item) => ({ path: textOf(item, 'label_file'), from: item.at }));
  const at = items[0]?.at;
  const rest = without(service, 'label_file');
  if (!at) return rest;
  const read = Array.from(
    sources.variables(files, () => undefined),
    ([name, value]) => [name, { at, value }] as const,
  );
  const value = new Map<string, Tree>([...read, ...entriesOf(child(service, 'labels'), 'labels')]);
  return withEntries(rest, [['labels', { at, value }]]);
}

/** Docker takes an empty string for these as no value, and `${NAME:-}` is the usual way to make one optional. */
const OPTIONAL = ['hostname', 'ipc', 'network_mode', 'pid', 'platform', 'restart', 'stop_signal'];

const withoutBlanks = (service: Tree): Tree =>
  OPTIONAL.filter((key) => child(service, key)?.value === '').reduce((rest, key) => without(rest, key), service);

function identify(options: ProjectOptions, sources: Sources) {
  const { paths, directory, variables } = locate(options, sources);
  const documents = paths.flatMap((path) => sources.yaml(path).map((tree) => ({ path, tree })));
  if (documents.length === 0) throw errorAt({ file: sources.shown(paths[0] ?? ''), line: 0 }, 'it is empty');
  const written = documents.flatMap(({ tree }) => child(tree, 'name') ?? []).at(-1);
  const inFile = written?.value
    ? interpolate(textOf(written, 'name'), written.at, { ...sources.scope(variables), warn: () => undefined })
    : '';
  const name = projectName(options.name ?? variables('COMPOSE_PROJECT_NAME'), inFile || posix.basename(directory));
  return { paths, directory, variables, documents, name };
}

/** The name of a project, which may be known although a variable or an `env_file` is missing. */
export const readName = (options: ProjectOptions, files: Files): string =>
  identify(options, new Sources(files, options.cwd, () => undefined)).name;

export function readProject(options: ProjectOptions, files: Files, warn: Warn): Project {
  const sources = new Sources(files, options.cwd, warn);
  const { paths, directory, variables, documents, name } = identify(options, sources);
  const lookup: Lookup = (key) => (key === 'COMPOSE_PROJECT_NAME' ? name : variables(key));
  const model = readModel(documents, { sources, homeDir: options.homeDir, directory, lookup, parents: [] });

  const profiles = options.profiles ?? (lookup('COMPOSE_PROFILES') ?? '').split(',').map((one) => one.trim());
  const resolved = (service: Tree) =>
    withLabelFiles(withEnvFiles(withoutBlanks(service), lookup, sources, options), sources);
  const enabled = new Map<string, Tree>();
  const disabled = new Map<string, Tree>();
  for (const [key, service] of entriesOf(child(model, 'services'), 'services')) {
    const own = itemsOf(child(service, 'profiles'), 'profiles').map((item) => textOf(item, 'a profile'));
    const isEnabled = own.length === 0 || profiles.includes('*') || own.some((one) => profiles.includes(one));
    if (isEnabled) enabled.set(key, resolved(service));
    else disabled.set(key, service);
  }
  const services = { at: child(model, 'services')?.at ?? model.at, value: enabled };
  return { name, directory, paths, model: withEntries(model, [['services', services]]), disabled, lookup };
}
