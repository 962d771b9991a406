/** A Compose file as values that remember their place. Trees are never changed, so they may share parts. */
import { errorAt, type Place } from '../problems.js';

export type Scalar = string | number | boolean | null;
export type Entries = ReadonlyMap<string, Tree>;

export interface Tree {
  /** The source location; for a mapping's value, that of its key. */
  readonly at: Place;
  readonly value: Scalar | readonly Tree[] | Entries;
  /** `!reset` and `!override`: how it merges with earlier files. */
  readonly tag?: 'reset' | 'override' | undefined;
  /** On the name of a variable in an included file: the value that it has there. */
  readonly variable?: string | undefined;
}

export const isEntries = (value: Tree['value'] | undefined): value is Entries => value instanceof Map;
export const isItems = (value: Tree['value'] | undefined): value is readonly Tree[] => Array.isArray(value);

export const child = (tree: Tree | undefined, key: string): Tree | undefined =>
  isEntries(tree?.value) ? tree.value.get(key) : undefined;

/** Null counts as empty. `what` names the value in the error. */
export function entriesOf(tree: Tree | undefined, what: string): Entries {
  if (tree === undefined || tree.value === null) return new Map();
  if (isEntries(tree.value)) return tree.value;
  throw errorAt(tree.at, `${what} must be a mapping`);
}

export function itemsOf(tree: Tree | undefined, what: string): readonly Tree[] {
  if (tree === undefined || tree.value === null) return [];
  if (isItems(tree.value)) return tree.value;
  throw errorAt(tree.at, `${what} must be a list`);
}

export function textOf({ at, value }: Tree, what: string): string {
  if (typeof value === 'object') throw errorAt(at, `${what} must be a string`);
  return String(value);
}

/** Empty where there is no such scalar. */
export function textAt(tree: Tree | undefined, key: string): string {
  const value = child(tree, key)?.value;
  return value === undefined || typeof value === 'object' ? '' : String(value);
}

type Fields = Readonly<Record<string, Scalar | undefined>>;

/** A mapping of scalars, all from one place. */
export function mappingAt(at: Place, fields: Fields): Tree {
  const value = new Map<string, Tree>();
  for (const [key, field] of Object.entries(fields)) if (field !== undefined) value.set(key, { at, value: field });
  return { at, value };
}

export const withEntries = (tree: Tree, entries: Iterable<readonly [string, Tree]>): Tree => ({
  ...tree,
  value: new Map([...(isEntries(tree.value) ? tree.value : []), ...entries]),
});

export const withFields = (tree: Tree, fields: Fields): Tree =>
  withEntries(tree, entriesOf(mappingAt(tree.at, fields), ''));

export const without = (tree: Tree, key: string): Tree =>
  isEntries(tree.value) ? { ...tree, value: new Map([...tree.value].filter(([name]) => name !== key)) } : tree;

export const mapEntries = (tree: Tree, what: string, change: (value: Tree, key: string) => Tree): Tree => ({
  ...tree,
  value: new Map(Array.from(entriesOf(tree, what), ([key, value]) => [key, change(value, key)])),
});

export function plain({ value }: Tree): unknown {
  if (isItems(value)) return value.map(plain);
  return isEntries(value) ? Object.fromEntries(Array.from(value, ([key, item]) => [key, plain(item)])) : value;
}
