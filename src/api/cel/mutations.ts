/** What the mutations of admission policies build: `Object{…}` and `JSONPatch{…}`, and their JSON. */
import { jsonInteger } from '../../base/json.js';
import { Evaluation, type CostBudget } from './evaluation.js';
import type { FunctionRegistry } from './functions.js';
import { kubernetesFunctionsWith } from './library/index.js';
import { DYN, listOf, objectType, STRING, type ObjectType } from './types.js';
import {
  CelDuration,
  CelError,
  CelList,
  CelObject,
  CelOptional,
  CelStruct,
  CelTimestamp,
  CelUint,
  formatDuration,
  formatTimestamp,
  isMap,
  typeNameOf,
  type Value,
} from './values.js';

const JSON_PATCH = objectType('JSONPatch', { op: STRING, path: STRING, from: STRING, value: DYN });
/** The kind is not known when a policy is compiled, so any field is taken. */
const openType = (name: string): ObjectType => ({ kind: 'object', name, fields: new Map(), open: true });

export const APPLY_CONFIGURATION = openType('Object');
export const JSON_PATCH_LIST = listOf(JSON_PATCH);

/** Nesting of what a mutation builds, as that of a request body. */
const MAX_DEPTH = 100;

let functions: FunctionRegistry | undefined;

/** Compile options for a policy that mutates. */
export const mutationOptions = () => ({
  functions: (functions ??= kubernetesFunctionsWith([
    { '@jsonpatch.escapeKey(string): string': ([key]) => (key as string).replaceAll('~', '~0').replaceAll('/', '~1') },
  ])),
  structs: (name: string): ObjectType | undefined =>
    name === 'JSONPatch' ? JSON_PATCH : name === 'Object' || name.startsWith('Object.') ? openType(name) : undefined,
});

/**
 * The value as JSON that shares nothing with it. A value can hold one part many times at no cost, so each part that is
 * written out is paid for here. Throws a `CelError`.
 */
export function toJson(value: Value, budget: CostBudget): unknown {
  const meter = new Evaluation(() => undefined, budget);
  /** `expected` is the name that an object at this place must have been built with. */
  const convert = (part: Value, expected: string | undefined, depth: number): unknown => {
    if (depth > MAX_DEPTH) throw new CelError(`the value is nested deeper than ${MAX_DEPTH} levels`);
    meter.spend(typeof part === 'string' || part instanceof Uint8Array ? 1 + part.length : 2);
    const record = (entries: readonly (readonly [Value, Value])[], nameOf: (key: string) => string | undefined) =>
      Object.fromEntries(
        entries.map(([key, inner]) => {
          if (typeof key !== 'string') throw new CelError(`map key "${typeNameOf(key)}" is not a string`);
          meter.spend(key.length);
          return [key, convert(inner, nameOf(key), depth + 1)];
        }),
      );
    if (part instanceof CelStruct) {
      const { name, open } = part.type;
      if (expected !== undefined && name !== expected) {
        const why = `unexpected type name "${name}", expected "${expected}"`;
        throw new CelError(`type mismatch: ${why}, which matches field name path from root Object type`);
      }
      return record(Object.entries(part.raw), (key) => (open ? `${name}.${key}` : undefined));
    }
    if (part instanceof CelObject) {
      const fields = [...part.type.fields].map(([name, { property }]) => [property, part.find(name)] as const);
      return record(
        fields.filter(([, inner]) => inner !== undefined),
        () => undefined,
      );
    }
    if (isMap(part)) {
      return record(
        Array.from(part.keys(), (key) => [key, part.find(key)] as const),
        () => expected,
      );
    }
    if (part instanceof CelList) return Array.from(part, (item) => convert(item, expected, depth + 1));
    return part instanceof CelOptional && part.present ? convert(part.value, expected, depth + 1) : scalarOf(part);
  };
  return convert(value, undefined, 0);
}

function scalarOf(value: Value): unknown {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value;
  if (typeof value === 'number' && Number.isFinite(value)) return value;
  if (typeof value === 'bigint') return jsonInteger(value);
  if (value instanceof CelUint) return jsonInteger(value.value);
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  if (value instanceof CelTimestamp) return formatTimestamp(value);
  if (value instanceof CelDuration) return formatDuration(value);
  throw new CelError(`a value of type ${typeNameOf(value)} cannot be written as JSON`);
}
