/**
 * Rewrites one file so that each key has a single form and each path is absolute. Files can then be merged without
 * regard to how or where they were written.
 */
import { posix } from 'node:path';
import { errorAt, type Warn } from '../problems.js';
import { pathWrittenIn } from '../windows-paths.js';
import type { Budget } from './budget.js';
import { commandWords, shortDevice, shortMount, shortPorts } from './short-forms.js';
import {
  child,
  isEntries,
  isItems,
  itemsOf,
  mapEntries,
  mappingAt,
  textAt,
  textOf,
  withFields,
  type Tree,
} from './tree.js';

export interface Origin {
  /** Relative paths start here. */
  readonly directory: string;
  readonly homeDir: string;
  readonly warn: Warn;
  readonly budget: Budget;
}

/** Marks a bind mount whose source was written as a relative path. */
export const RELATIVE = 'x-relative';

type Rewrite = (tree: Tree, key: string, origin: Origin) => Tree;
type Rewrites = Readonly<Record<string, Rewrite>>;

export function absolutePath(written: string, { directory, homeDir }: Pick<Origin, 'directory' | 'homeDir'>): string {
  const path = pathWrittenIn(directory, written);
  return path.startsWith('~') ? posix.join(homeDir, path.slice(1)) : posix.resolve(directory, path);
}

export const isRemote = (path: string): boolean => /^([a-z][a-z-]*:\/\/|git@|github\.com\/|service:)/.test(path);

const fields =
  (rewrites: Rewrites): Rewrite =>
  (tree, key, origin) =>
    mapEntries(tree, key, (value, name) => {
      const rewrite = Object.hasOwn(rewrites, name) ? rewrites[name] : undefined;
      return rewrite && value.value !== null && value.tag !== 'reset' ? rewrite(value, name, origin) : value;
    });

const eachValue =
  (rewrite: Rewrite): Rewrite =>
  (tree, key, origin) =>
    mapEntries(tree, key, (value, name) => (value.tag === 'reset' ? value : rewrite(value, `${key}.${name}`, origin)));

export const listed = (tree: Tree): Tree =>
  isItems(tree.value) ? tree : { ...tree, value: [{ ...tree, tag: undefined }] };

const eachItem =
  (rewrite: (item: Tree, key: string, origin: Origin) => Tree | Tree[]): Rewrite =>
  (tree, key, origin) => ({
    ...tree,
    value: itemsOf(tree, key).flatMap((item) => rewrite(item, `an item of ${key}`, origin)),
  });

/** A scalar is shorthand for a mapping with this one key. */
const expanded = (tree: Tree, name: string, key: string): Tree =>
  isEntries(tree.value) ? tree : withFields(tree, { [name]: textOf(tree, key) });

const path: Rewrite = (tree, key, origin) => ({ ...tree, value: absolutePath(textOf(tree, key), origin) });
const pathOrUrl: Rewrite = (tree, key, origin) => (isRemote(textOf(tree, key)) ? tree : path(tree, key, origin));

/** A list of `NAME=VALUE`, or a mapping; values become strings or null. */
const pairs: Rewrite = (tree, key) => {
  if (!isItems(tree.value)) {
    return mapEntries(tree, key, (item, name) =>
      item.value === null ? item : { ...item, value: textOf(item, `${key}.${name}`) },
    );
  }
  const entries = tree.value.map((item): [string, Tree] => {
    const [name = '', ...rest] = textOf(item, `an item of ${key}`).split('=');
    return [name, { ...item, value: rest.length > 0 ? rest.join('=') : null }];
  });
  return { ...tree, value: new Map(entries) };
};

/** A list of names, or a mapping by name. */
const byName: Rewrite = (tree, key) =>
  isItems(tree.value)
    ? {
        ...tree,
        value: new Map(tree.value.map((item) => [textOf(item, `an item of ${key}`), { ...item, value: null }])),
      }
    : tree;

const command: Rewrite = (tree, key, { warn }) =>
  isItems(tree.value)
    ? tree
    : { ...tree, value: commandWords(textOf(tree, key), tree.at, warn).map((value) => ({ at: tree.at, value })) };

const test: Rewrite = (tree, key) =>
  isItems(tree.value)
    ? tree
    : { ...tree, value: ['CMD-SHELL', textOf(tree, key)].map((value) => ({ at: tree.at, value })) };

/** `HOST=IP` or `HOST:IP`, or a mapping to one address or several. */
const extraHosts: Rewrite = (tree, key) => {
  const entry = (item: Tree, host: string, ip: string) => ({
    at: item.at,
    value: `${host}=${ip.replace(/^\[(.*)\]$/, '$1')}`,
  });
  if (isEntries(tree.value)) {
    const hosts = [...tree.value].flatMap(([host, ips]) =>
      itemsOf(listed(ips), key).map((ip) => entry(ip, host, textOf(ip, key))),
    );
    return { ...tree, value: hosts };
  }
  const value = itemsOf(tree, key).map((item) => {
    const text = textOf(item, `an item of ${key}`);
    const end = text.indexOf(text.includes('=') ? '=' : ':');
    if (end < 1) throw errorAt(item.at, 'an item of extra_hosts must be HOST=IP');
    return entry(item, text.slice(0, end), text.slice(end + 1));
  });
  return { ...tree, value };
};

function port(item: Tree, key: string, { budget }: Origin): Tree[] {
  if (isEntries(item.value)) return [withFields(item, { protocol: textAt(item, 'protocol') || 'tcp' })];
  const ports = shortPorts(textOf(item, key), item.at);
  budget.spend('values', 5 * ports.length, item.at);
  return ports;
}

const mount: Rewrite = (item, key, origin) => {
  const long = isEntries(item.value) ? item : shortMount(textOf(item, key), item.at, origin.warn);
  const source = textAt(long, 'source');
  const target = textAt(long, 'target');
  const clean = withFields(long, {
    target: target === '' ? undefined : posix.join(target, '.').replace(/(?<=.)\/$/, ''),
  });
  if (textAt(long, 'type') !== 'bind' || source === '') return clean;
  return withFields(clean, {
    source: absolutePath(source, origin),
    [RELATIVE]: !/^[/~]/.test(pathWrittenIn(origin.directory, source)),
  });
};

const dependsOn: Rewrite = (tree, key, origin) =>
  isItems(tree.value)
    ? mapEntries(byName(tree, key, origin), key, ({ at }) =>
        mappingAt(at, { condition: 'service_started', required: true }),
      )
    : tree;

const buildFields = fields({
  context: pathOrUrl,
  args: pairs,
  labels: pairs,
  extra_hosts: extraHosts,
  additional_contexts: (tree, key, origin) => eachValue(pathOrUrl)(pairs(tree, key, origin), key, origin),
  secrets: eachItem((item, key) => expanded(item, 'source', key)),
});

const envFile: Rewrite = (item, key, origin) => fields({ path })(expanded(item, 'path', key), key, origin);

const service = fields({
  annotations: pairs,
  build: (tree, key, origin) => buildFields(expanded(tree, 'context', key), key, origin),
  command,
  configs: eachItem((item, key) => expanded(item, 'source', key)),
  depends_on: dependsOn,
  deploy: fields({ labels: pairs }),
  devices: eachItem((item, key) => (isEntries(item.value) ? item : shortDevice(textOf(item, key), item.at))),
  dns: listed,
  dns_search: listed,
  entrypoint: command,
  env_file: (tree, key, origin) => eachItem(envFile)(listed(tree), key, origin),
  environment: pairs,
  extends: (tree, key, origin) => fields({ file: path })(expanded(tree, 'service', key), key, origin),
  extra_hosts: extraHosts,
  healthcheck: fields({ test }),
  label_file: (tree, key, origin) => eachItem(path)(listed(tree), key, origin),
  labels: pairs,
  networks: byName,
  ports: eachItem(port),
  post_start: eachItem(fields({ command })),
  pre_stop: eachItem(fields({ command })),
  secrets: eachItem((item, key) => expanded(item, 'source', key)),
  sysctls: pairs,
  tmpfs: listed,
  volumes: eachItem(mount),
});

/** `external: {name: x}` is the old way to write `name: x`. */
const resource: Rewrite = (tree, key, origin) => {
  const long = fields({ file: path, labels: pairs })(tree, key, origin);
  const external = child(long, 'external');
  return isEntries(external?.value)
    ? withFields(long, { external: true, name: textAt(external, 'name') || undefined })
    : long;
};

const file = fields({
  services: eachValue(service),
  volumes: eachValue(resource),
  networks: eachValue(resource),
  secrets: eachValue(resource),
  configs: eachValue(resource),
});

export const longForms = (tree: Tree, origin: Origin): Tree => file(tree, 'a Compose file', origin);
