/** cel-go's list extensions, version 3. Each function pays before it allocates. `sortBy` is a macro. */
import { equal } from '../equality.js';
import type { Evaluation } from '../evaluation.js';
import type { FunctionTable, Implementation } from '../functions.js';
import { CelError, CelList, typeNameOf, type Value } from '../values.js';
import { order } from './lists.js';

export const SORTABLE = ['int', 'uint', 'double', 'bool', 'string', 'bytes', 'timestamp', 'duration'];

function itemsOf(list: Value, evaluation: Evaluation): Value[] {
  evaluation.spend((list as CelList).size);
  return [...(list as CelList)];
}

/** The items in the order of their keys. */
export function sortedBy(items: readonly Value[], keys: readonly Value[], evaluation: Evaluation): CelList {
  if (keys.some((key) => typeNameOf(key) !== typeNameOf(keys[0]))) {
    throw new CelError('list elements must have the same type');
  }
  const indexes = [...keys.keys()].toSorted((a, b) => order(keys[a], keys[b], evaluation));
  return new CelList(indexes.map((index) => items[index]));
}

function flatten(list: Value, depth: bigint, evaluation: Evaluation): CelList {
  if (depth < 0n) throw new CelError('level must be non-negative');
  const flat: Value[] = [];
  const add = (from: Value, levels: bigint) => {
    for (const item of itemsOf(from, evaluation)) {
      if (item instanceof CelList && levels > 0n) add(item, levels - 1n);
      else flat.push(item);
    }
  };
  add(list, depth);
  return new CelList(flat);
}

const slice: Implementation = (args, evaluation) => {
  const [list, start, end] = args as [CelList, bigint, bigint];
  const refuse = (why: string) => new CelError(`cannot slice(${start}, ${end}), ${why}`);
  if (start < 0n || end < 0n) throw refuse('negative indexes not supported');
  if (start > end) throw refuse('start index must be less than or equal to end index');
  if (end > list.size) throw refuse(`list is length ${list.size}`);
  const length = Number(end - start);
  evaluation.spend(length);
  return new CelList(Array.from({ length }, (_, i) => list.get(Number(start) + i)));
};

const sort: Implementation = ([list], evaluation) => {
  const items = itemsOf(list, evaluation);
  return sortedBy(items, items, evaluation);
};

export const listExtensionsLibrary: FunctionTable = {
  'list<T>.slice(int, int): list<T>': slice,
  'list<list<T>>.flatten(): list<T>': ([list], evaluation) => flatten(list, 1n, evaluation),
  'list<dyn>.flatten(int): list<dyn>': ([list, depth], evaluation) => flatten(list, depth as bigint, evaluation),
  'list<T>.reverse(): list<T>': ([list], evaluation) => new CelList(itemsOf(list, evaluation).toReversed()),
  'list<T>.distinct(): list<T>': ([list], evaluation) => {
    const kept: Value[] = [];
    for (const item of list as CelList) if (!kept.some((other) => equal(item, other, evaluation))) kept.push(item);
    return new CelList(kept);
  },
  '@lists.range(int): list<int>': ([count], evaluation) => {
    const length = Math.max(0, Number(count));
    evaluation.spend(length);
    return new CelList(Array.from({ length }, (_, i) => BigInt(i)));
  },
  ...Object.fromEntries(SORTABLE.map((type) => [`list<${type}>.sort(): list<${type}>`, sort])),
};
