/**
 * How a later file, or a service that extends another, changes what came before (Compose Specification, "Merge and
 * override").
 */
import { posix } from 'node:path';
import { isEntries, isItems, textAt, type Entries, type Tree } from './tree.js';

/** Lists that are replaced; all others are appended to. */
const REPLACED = new Set(['command', 'entrypoint', 'test']);

/** Items with the same identity replace each other. */
function identityOf(key: string, item: Tree): string | undefined {
  if (typeof item.value !== 'object') return key === 'tmpfs' ? String(item.value).split(':', 1)[0] : String(item.value);
  const field = (name: string) => textAt(item, name);
  switch (key) {
    case 'ports':
      return [field('host_ip') || '0.0.0.0', field('published'), field('target'), field('protocol')].join(' ');
    case 'volumes':
      return field('target');
    case 'devices':
      // Reserved devices have neither.
      return field('target') || field('source') || undefined;
    case 'secrets':
      return posix.resolve('/run/secrets', field('target') || field('source'));
    case 'configs':
      return posix.resolve('/', field('target') || field('source'));
    case 'env_file':
      return field('path');
    default:
      return undefined;
  }
}

const distinct = (key: string, items: readonly Tree[]): Tree[] => [
  ...new Map(items.map((item) => [identityOf(key, item) ?? item, item])).values(),
];

function mergeEntries(base: Entries, later: Entries, key: string): Entries {
  const merged = new Map(base);
  for (const [name, tree] of later) {
    const earlier = merged.get(name);
    // A name without a value is a value of its own: a variable is taken from the environment, and a label is empty.
    const replaces = tree.value === null && ['environment', 'args', 'labels', 'annotations'].includes(key);
    merged.set(name, earlier && !replaces ? merge(earlier, tree, name) : tree);
  }
  return merged;
}

/** Tags stay in the result, so that it can be merged onto something else; {@link settle} removes them. */
export function merge(base: Tree, later: Tree, key = ''): Tree {
  if (later.tag !== undefined) return later;
  if (later.value === null) return REPLACED.has(key) && isItems(base.value) ? later : base;
  if (base.tag === 'reset') return { ...later, tag: 'override' };
  if (isEntries(base.value) && isEntries(later.value))
    return { ...base, value: mergeEntries(base.value, later.value, key) };
  if (isItems(base.value) && isItems(later.value) && !REPLACED.has(key)) {
    return { ...base, value: distinct(key, [...base.value, ...later.value]) };
  }
  // A file may repeat the secret of one that it includes.
  return base.variable !== undefined && base.value === later.value ? base : later;
}

/** Removes reset values and duplicate items. */
export function settle({ at, value, variable }: Tree, key = ''): Tree {
  if (isEntries(value)) {
    const kept = [...value].filter(([, tree]) => tree.tag !== 'reset');
    return { at, value: new Map(kept.map(([name, tree]) => [name, settle(tree, name)])) };
  }
  if (!isItems(value)) return variable === undefined ? { at, value } : { at, value, variable };
  const items = value.filter(({ tag }) => tag !== 'reset').map((item) => settle(item));
  return { at, value: REPLACED.has(key) ? items : distinct(key, items) };
}
