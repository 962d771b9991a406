/**
 * Go cannot distinguish an unset non-pointer field from its zero value, and writes most such fields even when they were
 * never set. Clients rely on that. Stored objects have only what was sent, so the zero values are
 * added to responses and are ignored when they come back.
 */
import { isRecord } from '../../base/is-record.js';
import { sameJson } from '../../base/same-json.js';
import { builtInSchemaOf } from './built-in.js';
import type { FieldNode, ObjectNode, ScalarType, SchemaNode } from './schema.js';

type Fields = Record<string, unknown>;

const ZEROS: Readonly<Record<ScalarType, unknown>> = {
  string: '',
  bytes: null,
  boolean: false,
  int32: 0,
  int64: 0,
  number: 0,
  quantity: '0',
  intOrString: 0,
  time: null,
  microTime: null,
  duration: '0s',
};

/** Structs in Go, to which `omitempty` does not apply. */
const STRUCT_SCALARS = new Set<ScalarType>(['quantity', 'intOrString', 'time', 'microTime', 'duration']);
const isStruct = (node: SchemaNode) =>
  node.kind === 'object' || node.kind === 'any' || (node.kind === 'scalar' && STRUCT_SCALARS.has(node.type));

/** What Go writes for a field that is not set; undefined if it writes nothing. Frozen. */
export function writtenZeroOf({ go, node }: FieldNode): unknown {
  if (go.omitZero || (go.omitEmpty && (go.pointer || !isStruct(node)))) return undefined;
  if (go.pointer) return null;
  if (node.kind === 'object') return Object.freeze(completerOf(node)?.({}) ?? {});
  return node.kind === 'scalar' ? ZEROS[node.type] : null;
}

/** Gives the value itself if nothing is missing, else a copy that shares what is complete. */
type Completer = (value: unknown) => unknown;

const completers = new Map<ObjectNode, Completer | undefined>();

/** Undefined where nothing can be missing. */
function completerOf(node: SchemaNode): Completer | undefined {
  switch (node.kind) {
    case 'object':
      if (!completers.has(node)) {
        // Only schemas of custom resources contain themselves, and validation requires what Go always writes in those.
        completers.set(node, undefined);
        completers.set(node, structCompleter(node));
      }
      return completers.get(node);
    case 'list': {
      const item = completerOf(node.items);
      return item && ((value) => (Array.isArray(value) ? completeItems(value, item) : value));
    }
    case 'map': {
      const item = completerOf(node.values);
      if (!item) return undefined;
      return (value) =>
        isRecord(value) ? Object.fromEntries(Object.entries(value).map(([key, one]) => [key, item(one)])) : value;
    }
    case 'scalar':
    case 'any':
      return undefined;
  }
}

function completeItems(items: readonly unknown[], complete: Completer): readonly unknown[] {
  let copy: unknown[] | undefined;
  for (let index = 0; index < items.length; index++) {
    const whole = complete(items[index]);
    if (whole !== items[index]) (copy ??= [...items])[index] = whole;
  }
  return copy ?? items;
}

/** Unlike a spread, this gives an object to which V8 adds fields quickly: it halves the time for a pod. */
const copyOf = (value: object): Fields => Object.assign<Fields, object>({}, value);

function structCompleter(node: ObjectNode): Completer | undefined {
  const steps = [...node.fields.values()]
    .map((field) => ({ name: field.name, zero: writtenZeroOf(field), complete: completerOf(field.node) }))
    .filter(({ zero, complete }) => zero !== undefined || complete !== undefined);
  if (steps.length === 0) return undefined;
  const byName = new Map(steps.map((step) => [step.name, step]));
  const always = steps.filter(({ zero }) => zero !== undefined);
  return (value) => {
    if (!isRecord(value)) return value;
    let copy: Fields | undefined;
    let present = 0;
    // Objects have few of their type's fields, and going through those is much faster than asking for each.
    for (const name in value) {
      const step = byName.get(name);
      const child = step && value[name];
      if (step === undefined || child === undefined) continue;
      if (step.zero !== undefined) present++;
      const whole = step.complete ? step.complete(child) : child;
      if (whole !== child) (copy ??= copyOf(value))[name] = whole;
    }
    if (present === always.length) return copy ?? value;
    copy ??= copyOf(value);
    for (const { name, zero } of always) if (copy[name] === undefined) copy[name] = zero;
    return copy;
  };
}

/** A value as Go writes it. The value is not changed. `node` must be of a built-in kind. */
export const completed = <T>(node: SchemaNode, value: T): T => (completerOf(node)?.(value) ?? value) as T;

/** An object of a built-in kind as Go writes it; any other object as it is. */
export function withZeroValues<T extends object>(object: T): T {
  const node = builtInSchemaOf(object);
  return node ? completed(node, object) : object;
}

function isZero({ go, node }: FieldNode, value: unknown): boolean {
  if (value === undefined || value === null) return true;
  if (go.pointer) return false;
  switch (node.kind) {
    case 'scalar':
      return value === '' || value === ZEROS[node.type];
    case 'list':
      return Array.isArray(value) && value.length === 0;
    case 'map':
      return isRecord(value) && Object.keys(value).length === 0;
    case 'object':
      return isRecord(value) && sameInGo(node, value, {});
    case 'any':
      return false;
  }
}

/**
 * Whether Go takes two values for equal: a zero value is the same as none, but an empty struct behind a pointer is not.
 */
export function sameInGo(node: SchemaNode, a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (node.kind === 'list' && Array.isArray(a) && Array.isArray(b)) {
    return a.length === b.length && a.every((item, index) => sameInGo(node.items, item, b[index]));
  }
  if (node.kind !== 'object' || !isRecord(a) || !isRecord(b)) return sameJson(a, b);
  const same = (name: string) => {
    const field = node.fields.get(name);
    if (field === undefined) return sameJson(a[name], b[name]);
    if (a[name] === undefined || b[name] === undefined) return isZero(field, a[name] ?? b[name]);
    return sameInGo(field.node, a[name], b[name]);
  };
  for (const name in a) if (!same(name)) return false;
  for (const name in b) if (a[name] === undefined && !same(name)) return false;
  return true;
}

/**
 * Gives `next`, in place, the zero values that `stored` has and no others. A client that writes back what it read then
 * changes nothing: no revision, no generation, no immutable field, no rollout. Frozen parts are the stored ones
 * already.
 */
export function alignZeroValues(node: SchemaNode, next: unknown, stored: unknown): void {
  if (next === stored || Object.isFrozen(next)) return;
  if (node.kind === 'list' && node.items.kind === 'object' && Array.isArray(next) && Array.isArray(stored)) {
    for (const [index, item] of next.entries()) alignZeroValues(node.items, item, stored[index]);
  }
  if (node.kind !== 'object' || !isRecord(next) || !isRecord(stored)) return;
  for (const name in next) {
    const field = next[name] === stored[name] ? undefined : node.fields.get(name);
    if (field === undefined) continue;
    if (stored[name] !== undefined) alignZeroValues(field.node, next[name], stored[name]);
    else if (isZero(field, next[name])) delete next[name];
    else if (!field.go.pointer) alignZeroValues(field.node, next[name], {});
  }
  for (const name in stored) {
    const field = next[name] === undefined ? node.fields.get(name) : undefined;
    if (field !== undefined && isZero(field, stored[name])) next[name] = structuredClone(stored[name]);
  }
}
