/**
 * Objects of every built-in kind for fuzzing: a valid object with a few fields, chosen from its schema, set to extreme values, removed
 * or repeated. Every value has the type that the schema asks for, so objects get past decoding, and about half pass validation.
 */
import type { Random } from '../../../src/base/random.js';
import type { KubeObject } from '../../../src/api/object.js';
import { apiVersionOf } from '../../../src/api/resource.js';
import type { KindRegistry, ResourceInfo } from '../../../src/api/schema/registry.js';
import type { FieldNode, ObjectNode, ScalarType, SchemaNode } from '../../../src/api/schema/schema.js';
import { FIXTURES } from '../../integration/apiserver/kind-fixtures.js';

type Fields = Record<string, unknown>;

const MAX_INT32 = 2 ** 31 - 1;
const INT32 = [0, 1, 2, -1, 100, 65_535, 65_536, 100_000, 2_000_000_000, MAX_INT32, -MAX_INT32 - 1];

export const EXTREME_TEXTS: readonly string[] = [
  '',
  ' ',
  'a',
  'web',
  'A',
  '0',
  '-1',
  '.',
  '..',
  '/',
  '/a/../..',
  '*',
  '%',
  '100%',
  '日本語',
  '\ud800',
  '\0',
  '__proto__',
  'constructor',
  'toString',
  'a\nb',
  'a b',
  '"\'\\',
  '$(A)$(',
  'a.b/c',
  'a/b/c',
  '[',
  '(a+)+$',
  '10.0.0.1',
  '0.0.0.0/0',
  '::',
  '::/0',
  '0-2000000000',
  '9223372036854775807',
  '1e999',
  '@every 1ns',
  '0 0 30 2 *',
  'a'.repeat(63),
  'a'.repeat(253),
  'a.'.repeat(5_000),
  '/'.repeat(20_000),
  `${'1'.repeat(20_000)}x`,
];

const TIMES = ['0001-01-01T00:00:00Z', '1969-12-31T23:59:59Z', '2024-02-29T12:00:00Z', '9999-12-31T23:59:59Z'];

const EXTREMES: Readonly<Record<ScalarType, readonly unknown[]>> = {
  string: EXTREME_TEXTS,
  bytes: ['', 'AA==', btoa('null'), btoa('{"auths":{"*":null}}'), btoa('x'.repeat(30_000))],
  boolean: [true, false],
  int32: INT32,
  int64: [...INT32, 10 ** 12, Number.MAX_SAFE_INTEGER, 2n ** 63n - 1n, -(2n ** 63n)],
  number: [0, -1, 5e-324, 1e308, 2n ** 63n - 1n],
  quantity: ['0', '1n', '1', '1Gi', '-1', '8Ei', '1e18', '1e999999999', '1e-999999999'],
  intOrString: [...INT32, '', 'a', '0%', '100%', '2000000000%', `${'9'.repeat(400)}%`],
  time: TIMES,
  microTime: TIMES,
  duration: ['', '0s', '-1ns', '2562047h', `${'11s'.repeat(1_000)}x`],
};

/** What fills the fields that an object on the way to an extreme value requires. */
const PLAIN: Readonly<Record<ScalarType, unknown>> = {
  string: 'web',
  bytes: 'AA==',
  boolean: true,
  int32: 1,
  int64: 600,
  number: 1,
  quantity: '1',
  intOrString: 80,
  time: TIMES[2],
  microTime: TIMES[2],
  duration: '1s',
};
const MAP_KEYS = ['app', 'cpu', 'memory', 'storage', 'pods', 'hugepages-2Mi', 'a.b/c', '', '__proto__', 'constructor'];
/** Set by the server, or what the object is found by. */
const FIXED = new Set(['namespace', 'resourceVersion', 'uid']);
const MAX_DEPTH = 14;

const weights = new WeakMap<SchemaNode, number>();

/** Larger subtrees are entered more often, but not so much that the numbers beside them are never reached. */
function weightOf(node: SchemaNode): number {
  if (node.kind === 'list' || node.kind === 'map') return 1 + weightOf(node.kind === 'list' ? node.items : node.values);
  if (node.kind !== 'object') return node.kind === 'scalar' && node.type !== 'string' ? 3 : 1;
  if (!weights.has(node)) {
    weights.set(node, 1);
    const sum = [...node.fields.values()].reduce((total, field) => total + weightOf(field.node), 0);
    weights.set(node, Math.max(1, sum ** 0.7));
  }
  return weights.get(node) ?? 1;
}

export interface ExtremeOptions {
  /** Names of fields that are never set, at any depth. */
  readonly without?: readonly string[];
  /** Other valid objects to start from, by `group/version/resource`, without `metadata`. */
  readonly bodies?: Readonly<Record<string, readonly object[]>>;
}

export class ExtremeObjects {
  /** Every kind that can be stored. */
  readonly kinds: readonly ResourceInfo[];

  constructor(
    registry: KindRegistry,
    private readonly random: Random,
    private readonly options: ExtremeOptions = {},
  ) {
    this.kinds = registry.all().filter((info) => keyOf(info) in FIXTURES);
  }

  pick<T>(from: readonly T[]): T {
    return from[this.random.int(from.length)] as T;
  }

  valid(info: ResourceInfo, name: string, namespace = 'default'): KubeObject {
    const fixture = FIXTURES[keyOf(info)];
    const body = this.pick([fixture?.body, ...(this.options.bodies?.[keyOf(info)] ?? [])]);
    const metadata = { name: fixture?.name ?? name, ...(info.namespaced ? { namespace } : {}) };
    return { apiVersion: apiVersionOf(info), kind: info.kind, metadata, ...structuredClone(body) };
  }

  /** A copy with one to three changes; below `part` alone if that is given. */
  mutated(info: ResourceInfo, object: KubeObject, part?: 'status'): KubeObject {
    // Through JSON's shape, so that no two fields share a value.
    const copy = copyOf(object) as Fields;
    const fields = [...info.schema.fields.values()].filter(({ name }) =>
      part ? name === part : !['apiVersion', 'kind', 'status'].includes(name),
    );
    for (let left = this.pick([1, 1, 1, 2, 3]); left > 0 && fields.length > 0; left--) {
      const field = this.weighted(fields);
      copy[field.name] = this.change(copy[field.name], field.node, 0, field.enum);
    }
    const { name, namespace, resourceVersion, uid } = object.metadata;
    const identity = Object.entries({ name, namespace, resourceVersion, uid }).filter(([, value]) => value);
    return { ...copy, metadata: { ...(copy['metadata'] as object), ...Object.fromEntries(identity) } };
  }

  private weighted(fields: readonly FieldNode[]): FieldNode {
    const weight = ({ name, node }: FieldNode) => (name === 'metadata' ? 2 : weightOf(node));
    let left = this.random.next() * fields.reduce((sum, field) => sum + weight(field), 0);
    return fields.find((field) => (left -= weight(field)) < 0) ?? (fields[0] as FieldNode);
  }

  private change(value: unknown, node: SchemaNode, depth: number, choices?: readonly string[]): unknown {
    const oneIn = (n: number) => this.random.int(n) === 0;
    switch (node.kind) {
      case 'scalar':
        return this.pick(choices && !oneIn(5) ? choices : EXTREMES[node.type]);
      case 'any':
        return this.pick<unknown>([{}, [], 'a', 2n ** 63n - 1n, { a: null }, { spec: { template: 1 } }]);
      case 'list': {
        const items = Array.isArray(value) && value.length > 0 ? value : [this.plain(node.items, depth)];
        if (oneIn(12)) return Array.from({ length: this.pick([0, 2, 200]) }, () => copyOf(items[0]));
        const at = this.random.int(items.length);
        return items.with(at, this.change(items[at], node.items, depth + 1));
      }
      case 'map':
        return { ...(value as object), [this.pick(MAP_KEYS)]: this.change(undefined, node.values, depth + 1) };
      case 'object':
        return depth > MAX_DEPTH || oneIn(30)
          ? {}
          : this.changeField((value ?? this.plain(node, depth)) as Fields, node, depth);
    }
  }

  private changeField(object: Fields, node: ObjectNode, depth: number): Fields {
    const present = Object.keys(object);
    if (present.length > 0 && this.random.int(15) === 0) {
      const { [this.pick(present)]: _removed, ...rest } = object;
      return rest;
    }
    const allowed = [...node.fields.values()].filter(
      ({ name }) => !this.options.without?.includes(name) && !(depth === 0 && FIXED.has(name)),
    );
    if (allowed.length === 0) return object;
    const field = this.weighted(allowed);
    return { ...object, [field.name]: this.change(object[field.name], field.node, depth + 1, field.enum) };
  }

  private plain(node: SchemaNode, depth: number, choices?: readonly string[]): unknown {
    if (node.kind === 'scalar') return choices ? this.pick(choices) : PLAIN[node.type];
    if (node.kind === 'list') return [this.plain(node.items, depth + 1)];
    if (node.kind !== 'object' || depth > MAX_DEPTH) return {};
    const wanted = [...node.fields.values()].filter(({ name }) => node.required.includes(name) || name === 'name');
    return Object.fromEntries(wanted.map((field) => [field.name, this.plain(field.node, depth + 1, field.enum)]));
  }
}

const keyOf = ({ group, version, resource }: ResourceInfo) => `${group}/${version}/${resource}`;

function copyOf(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyOf);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, copyOf(item)]));
}
