/** Several Compose files as one tree: interpolated, with `extends` and `include` resolved, and merged in order. */
import { posix } from 'node:path';
import { errorAt, quote, type Place } from '../problems.js';
import { MAX_DEPTH } from './budget.js';
import { interpolateTree, type Lookup } from './interpolation.js';
import { absolutePath, isRemote, listed, longForms } from './long-forms.js';
import { merge, settle } from './merge.js';
import type { Sources } from './sources.js';
import {
  child,
  entriesOf,
  isEntries,
  isItems,
  itemsOf,
  mapEntries,
  textAt,
  textOf,
  withEntries,
  withFields,
  without,
  type Tree,
} from './tree.js';

export interface Setting {
  readonly sources: Sources;
  readonly homeDir: string;
  /** Relative paths start here. */
  readonly directory: string;
  readonly lookup: Lookup;
  /** The files that include this one. */
  readonly parents: readonly string[];
}

const SECTIONS = ['services', 'volumes', 'networks', 'secrets', 'configs'];

function prepare(document: Tree, { sources, lookup, directory, homeDir }: Setting): Tree {
  const { warn, budget } = sources;
  return longForms(interpolateTree(document, sources.scope(lookup)), { directory, homeDir, warn, budget });
}

const sizeOf = ({ value }: Tree): number =>
  isEntries(value) || isItems(value) ? [...value.values()].reduce((sum, item) => sum + sizeOf(item), 1) : 1;

function refuseOtherKeys(tree: Tree, what: string, known: readonly string[]): void {
  for (const [key, { at }] of entriesOf(tree, what))
    if (!known.includes(key)) throw errorAt(at, `${what}.${key} is not a known key`);
}

class Extensions {
  private readonly files = new Map<string, Tree>();

  constructor(private readonly setting: Setting) {}

  /** `chain` has the services that extend this one. */
  resolve(service: Tree, file: Tree, chain: readonly Tree[] = []): Tree {
    const reference = child(service, 'extends');
    if (!reference || reference.value === null) return service;
    const { at } = reference;
    if (chain.includes(service)) throw errorAt(at, 'extends forms a cycle');
    if (chain.length >= MAX_DEPTH) throw errorAt(at, `extends is nested deeper than ${MAX_DEPTH} levels`);
    refuseOtherKeys(reference, 'extends', ['file', 'service']);
    const [name, path] = [textAt(reference, 'service'), textAt(reference, 'file')];
    const other = path === '' ? file : this.load(path, at);
    const found = child(child(other, 'services'), name);
    if (!found) throw errorAt(at, `extends: ${other.at.file} has no service ${quote(name)}`);
    const base = settle(this.resolve(found, other, [...chain, service]));
    this.setting.sources.budget.spend('values', sizeOf(base), at);
    return { ...merge(base, { ...without(service, 'extends'), tag: undefined }), at: service.at, tag: service.tag };
  }

  private load(path: string, from: Place): Tree {
    let file = this.files.get(path);
    if (!file) {
      const setting = { ...this.setting, directory: posix.dirname(path) };
      const empty: Tree = { at: { file: setting.sources.shown(path), line: 0 }, value: new Map() };
      file = setting.sources.yaml(path, from).reduce((all, one) => merge(all, prepare(one, setting)), empty);
      this.files.set(path, file);
    }
    return file;
  }
}

/** The `environment` of a secret or a config is read later, when only the top project's variables are left. */
function withVariables(model: Tree, lookup: Lookup): Tree {
  const noted = (definition: Tree) => {
    const name = child(definition, 'environment');
    if (typeof name?.value !== 'string') return definition;
    return withEntries(definition, [['environment', { ...name, variable: name.variable ?? lookup(name.value) }]]);
  };
  const sections = ['secrets', 'configs'].flatMap((key) => {
    const section = child(model, key);
    return section ? [[key, mapEntries(section, key, noted)] as const] : [];
  });
  return withEntries(model, sections);
}

function included(entry: Tree, setting: Setting): Tree {
  const { sources, parents } = setting;
  const long = isEntries(entry.value) ? entry : withFields(entry, { path: textOf(entry, 'an item of include') });
  refuseOtherKeys(long, 'include', ['path', 'project_directory', 'env_file']);
  const pathsAt = (key: string) => {
    const tree = child(long, key);
    return (tree ? itemsOf(listed(tree), key) : []).map((item) => {
      const path = textOf(item, `include.${key}`);
      if (isRemote(path))
        throw errorAt(item.at, `include: ${quote(path)} is not fetched; only local files can be included`);
      return absolutePath(path, setting);
    });
  };
  const paths = pathsAt('path');
  const [first] = paths;
  if (first === undefined) throw errorAt(entry.at, 'include needs a path');
  if (paths.some((path) => parents.includes(path))) throw errorAt(entry.at, 'include forms a cycle');
  if (parents.length > MAX_DEPTH) throw errorAt(entry.at, `include is nested deeper than ${MAX_DEPTH} levels`);
  const directory = pathsAt('project_directory')[0] ?? posix.dirname(first);
  const named = pathsAt('env_file');
  const envFiles = named.length > 0 ? named : [posix.join(directory, '.env')].filter((path) => sources.isFile(path));
  const own = sources.variables(
    envFiles.map((path) => ({ path, from: entry.at })),
    setting.lookup,
  );
  const lookup = (name: string) => setting.lookup(name) ?? own.get(name);
  const documents = paths.flatMap((path) => sources.yaml(path, entry.at).map((tree) => ({ path, tree })));
  const model = withVariables(readModel(documents, { ...setting, directory, lookup }), lookup);
  sources.budget.spend('values', sizeOf(model), entry.at);
  return model;
}

/** The resources of all included projects; those of the same name are merged. */
function imports(file: Tree, setting: Setting): Tree {
  const sections = new Map(SECTIONS.map((name) => [name, new Map<string, Tree>()]));
  const others: [string, Tree][] = [];
  for (const entry of itemsOf(child(file, 'include'), 'include')) {
    for (const [key, tree] of entriesOf(included(entry, setting), 'a Compose file')) {
      const section = sections.get(key);
      if (!section && key !== 'name') others.push([key, tree]);
      for (const [name, resource] of section ? entriesOf(tree, key) : []) {
        const earlier = section?.get(name);
        section?.set(name, earlier ? merge(earlier, resource) : resource);
      }
    }
  }
  const found = [...sections]
    .filter(([, value]) => value.size > 0)
    .map(([key, value]) => [key, { at: file.at, value }] as const);
  return { at: file.at, value: new Map<string, Tree>([...others, ...found]) };
}

/** What only this project's variables and directory can fill in. */
function completed(model: Tree, { lookup, directory }: Setting): Tree {
  const filled = (tree: Tree, key: string): Tree => {
    const variables = child(tree, key);
    if (!variables) return tree;
    const fill = (item: Tree, name: string) => (item.value === null ? { ...item, value: lookup(name) ?? null } : item);
    return withEntries(tree, [[key, mapEntries(variables, key, fill)]]);
  };
  const services = child(model, 'services');
  if (!services) return model;
  const complete = (service: Tree) => {
    const build = child(service, 'build');
    if (!build || build.value === null) return filled(service, 'environment');
    const placed = withFields(filled(build, 'args'), { context: textAt(build, 'context') || directory });
    return withEntries(filled(service, 'environment'), [['build', placed]]);
  };
  return withEntries(model, [['services', mapEntries(services, 'services', complete)]]);
}

export function readModel(documents: readonly { path: string; tree: Tree }[], setting: Setting): Tree {
  const extensions = new Extensions(setting);
  let model: Tree = { at: { file: documents[0]?.tree.at.file ?? '', line: 0 }, value: new Map() };
  for (const { path, tree } of documents) {
    const own = prepare(tree, setting);
    const file = merge(imports(own, { ...setting, parents: [...setting.parents, path] }), without(own, 'include'));
    const services = child(file, 'services');
    const extended = services && mapEntries(services, 'services', (service) => extensions.resolve(service, file));
    model = merge(model, extended ? withEntries(file, [['services', extended]]) : file);
    setting.sources.budget.spend('values', sizeOf(model), tree.at);
  }
  return completed(settle(model), setting);
}
