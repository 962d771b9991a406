/**
 * The patch of `kubectl apply`: what the manifest changes against the live object, and what it no longer says compared
 * with the manifest that was applied last. What others set and no manifest ever named is left alone.
 *
 * For kinds with a schema it is a strategic merge patch (lists merge by their keys); without one, a JSON merge patch in
 * which lists are whole values. Rules as documented under "Declarative Management of Kubernetes Objects".
 */
import { isDeepStrictEqual } from 'node:util';
import { targetOf, type Target } from '../../api/patch/strategic.js';
import type { FieldNode, SchemaNode } from '../../api/schema/schema.js';
import { isRecord } from '../../base/is-record.js';

type Fields = Readonly<Record<string, unknown>>;
type Patch = Record<string, unknown>;

/** `lastApplied` is undefined for an object that was never applied. An empty patch: nothing to do. */
export function threeWayMerge(
  lastApplied: Fields | undefined,
  manifest: Fields,
  live: Fields,
  schema: SchemaNode | undefined,
): Patch {
  return mergeFields(lastApplied ?? {}, manifest, live, schema);
}

function mergeFields(last: Fields, wanted: Fields, live: Fields, node: SchemaNode | undefined): Patch {
  const patch: Patch = {};
  for (const [key, value] of Object.entries(wanted)) {
    // A null means that the manifest leaves the field unspecified, or wants it removed.
    if (value === null) {
      if (live[key] !== undefined && live[key] !== null) patch[key] = null;
      continue;
    }
    const present = live[key];
    if (present === undefined || present === null) patch[key] = value;
    else mergeField(patch, key, { last: last[key], wanted: value, live: present }, targetOf(node, key));
  }
  for (const [key, value] of Object.entries(last)) {
    if (value === null || Object.hasOwn(wanted, key)) continue;
    if (live[key] !== undefined && live[key] !== null) patch[key] = null;
  }
  return patch;
}

interface Sides {
  readonly last: unknown;
  readonly wanted: unknown;
  readonly live: unknown;
}

function mergeField(patch: Patch, key: string, { last, wanted, live }: Sides, { node, field }: Target): void {
  const strategies = field?.patchStrategies ?? [];
  if (isRecord(wanted) && isRecord(live)) {
    if (strategies.includes('replace')) {
      if (!isDeepStrictEqual(wanted, live)) patch[key] = { $patch: 'replace', ...wanted };
      return;
    }
    const below = mergeFields(isRecord(last) ? last : {}, wanted, live, node);
    if (Object.keys(below).length > 0) patch[key] = retaining(below, wanted, strategies);
    return;
  }
  if (Array.isArray(wanted) && Array.isArray(live) && strategies.includes('merge')) {
    const sides = { last: Array.isArray(last) ? last : [], wanted, live };
    if (field?.patchMergeKey === undefined) mergePrimitives(patch, key, sides);
    else mergeByKey(patch, key, sides, field, field.patchMergeKey, node?.kind === 'list' ? node.items : undefined);
    return;
  }
  if (!isDeepStrictEqual(wanted, live)) patch[key] = wanted;
}

/** Unions (a volume has one source, a strategy one type): the server drops what the manifest does not name. */
const retaining = (change: Patch, wanted: Fields, strategies: readonly string[]): Patch =>
  strategies.includes('retainKeys') ? { $retainKeys: Object.keys(wanted).toSorted(), ...change } : change;

interface Lists {
  readonly last: readonly unknown[];
  readonly wanted: readonly unknown[];
  readonly live: readonly unknown[];
}

function mergePrimitives(patch: Patch, key: string, { last, wanted, live }: Lists): void {
  const added = wanted.filter((item) => !live.includes(item));
  const removed = last.filter((item) => !wanted.includes(item) && live.includes(item));
  const reordered = !sameOrder(wanted, live);
  if (added.length === 0 && removed.length === 0 && !reordered) return;
  if (removed.length > 0) patch[`$deleteFromPrimitiveList/${key}`] = removed;
  if (added.length > 0) patch[key] = added;
  patch[`$setElementOrder/${key}`] = wanted;
}

/** Items by the value of their merge key; undefined if a key is missing or repeated. */
function indexed(list: readonly unknown[], mergeKey: string): Map<unknown, Fields> | undefined {
  const items = new Map<unknown, Fields>();
  for (const item of list) {
    if (!isRecord(item) || item[mergeKey] === undefined || items.has(item[mergeKey])) return undefined;
    items.set(item[mergeKey], item);
  }
  return items;
}

function mergeByKey(
  patch: Patch,
  key: string,
  { last, wanted, live }: Lists,
  { patchStrategies }: FieldNode,
  mergeKey: string,
  node: SchemaNode | undefined,
): void {
  const wantedItems = indexed(wanted, mergeKey);
  const liveItems = indexed(live, mergeKey);
  if (!wantedItems || !liveItems) {
    // The key is ambiguous (one port for TCP and UDP, for example), and a merge would lose an item. The manifest's list
    // wins.
    if (!covers(live, wanted)) patch[key] = [...wanted, { $patch: 'replace' }];
    return;
  }
  const lastItems = indexed(last, mergeKey) ?? new Map<unknown, Fields>();
  const changes: Patch[] = [];
  for (const [id, item] of wantedItems) {
    const present = liveItems.get(id);
    if (!present) {
      changes.push(item);
      continue;
    }
    const change = mergeFields(lastItems.get(id) ?? {}, item, present, node);
    if (Object.keys(change).length > 0) changes.push({ [mergeKey]: id, ...retaining(change, item, patchStrategies) });
  }
  for (const id of lastItems.keys()) {
    if (!wantedItems.has(id) && liveItems.has(id)) changes.push({ $patch: 'delete', [mergeKey]: id });
  }
  if (changes.length === 0 && sameOrder([...wantedItems.keys()], [...liveItems.keys()])) return;
  if (changes.length > 0) patch[key] = changes;
  patch[`$setElementOrder/${key}`] = [...wantedItems.keys()].map((id) => ({ [mergeKey]: id }));
}

/** Whether the items that both lists have are in the same order. */
function sameOrder(wanted: readonly unknown[], live: readonly unknown[]): boolean {
  const common = live.filter((item) => wanted.includes(item));
  return isDeepStrictEqual(
    wanted.filter((item) => common.includes(item)),
    common,
  );
}

/** Whether `live` contains everything in `wanted`, item by item; defaults may have added fields. */
function covers(live: unknown, wanted: unknown): boolean {
  if (Array.isArray(wanted)) {
    return Array.isArray(live) && live.length === wanted.length && wanted.every((item, i) => covers(live[i], item));
  }
  if (!isRecord(wanted)) return isDeepStrictEqual(live, wanted);
  return isRecord(live) && Object.entries(wanted).every(([key, item]) => covers(live[key], item));
}
