/** Changes of one field of an object, valid and invalid, derived from the real server's OpenAPI documents. */
import { isContainer, isDoc, json, textAt, valueAt, type Doc, type Path } from './documents.js';
import { rootOf, type Server } from './server.js';

export interface Mutation {
  readonly at: Path;
  /** Without it the field is left out. */
  readonly value?: unknown;
}

export const labelOf = ({ at, value }: Mutation): string =>
  `${at.join('.')} ${value === undefined ? 'left out' : `= ${json(value)}`}`;

interface Schema {
  readonly $ref?: string;
  readonly allOf?: readonly Schema[];
  readonly name?: string;
  readonly type?: string;
  readonly format?: string;
  readonly enum?: readonly string[];
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
  readonly 'x-kubernetes-group-version-kind'?: readonly { group: string; version: string; kind: string }[];
}

/** By type or format: the values that are always tried, and those for fields that a new object has. */
const SCALARS: Readonly<Record<string, readonly [unknown[], unknown[]]>> = {
  Quantity: [
    ['7', '-1'],
    ['0', '1500m', '0.0001', '1e3', '1.5Gi', 'x'],
  ],
  IntOrString: [
    [7, 0, '50%'],
    [-1, 65536, '', '0%', '101%', 'other', 'Bad_Name!', '80'],
  ],
  Time: [['2021-02-03T04:05:06Z'], ['2021-02-03T04:05:06.789+02:00', 'x']],
  MicroTime: [['2021-02-03T04:05:06.000007Z'], ['2021-02-03T04:05:06Z']],
  byte: [['eA==', '', '!'], []],
  string: [
    ['other', '', 'Bad_Name!'],
    ['a.b', 'a'.repeat(64), 'a'.repeat(254), '/x/../y', ' x'],
  ],
  integer: [
    [7, 0, -1],
    [1, 65536, 2147483647],
  ],
  number: [[7, 0, -1.5], []],
  boolean: [[true, false], []],
};

export class Mutator {
  private constructor(
    private readonly schemas: Readonly<Record<string, Schema>>,
    private readonly root: Schema,
  ) {}

  static async of(server: Server, object: Doc): Promise<Mutator> {
    const apiVersion = textAt(object, 'apiVersion');
    const { body } = await server.send('GET', `/openapi/v3${rootOf(apiVersion)}`);
    const schemas = valueAt(body, 'components', 'schemas') as Record<string, Schema>;
    const root = Object.values(schemas).find((schema) =>
      schema['x-kubernetes-group-version-kind']?.some(
        ({ group, version, kind }) =>
          kind === object['kind'] && (group ? `${group}/${version}` : version) === apiVersion,
      ),
    );
    if (!root) throw new Error(`no schema of ${textAt(object, 'kind')}`);
    return new Mutator(schemas, root);
  }

  /** What `base` has alike is left alone: the seed that is the base has tried it. */
  ofObject(object: Doc, base: Doc | undefined, few: boolean): Mutation[] {
    return [...this.mutations(this.root, object, base, few, [])];
  }

  ofStatus(status: Doc): Mutation[] {
    return [...this.mutations(this.root.properties?.['status'], status, undefined, true, ['status'])];
  }

  private resolve(schema: Schema | undefined): Schema {
    const ref = schema?.$ref ?? schema?.allOf?.[0]?.$ref;
    if (!ref) return schema ?? {};
    return { ...this.schemas[ref.split('/').pop() ?? ''], name: ref.split('.').pop() ?? '' };
  }

  /** The first value is likely to be valid. */
  private valuesFor(given: Schema | undefined, now: unknown, few: boolean): unknown[] {
    const schema = this.resolve(given);
    if (schema.enum) return [...schema.enum, '', 'Bad'];
    const scalar = SCALARS[schema.name ?? ''] ?? SCALARS[schema.format ?? ''] ?? SCALARS[schema.type ?? ''];
    if (scalar) return few ? scalar[0] : scalar.flat();
    if (schema.type === 'array') {
      if (Array.isArray(now) && now.length > 0) return [[], [...now, now[0]], few ? now.toReversed() : [...now, null]];
      const items = this.valuesFor(schema.items, undefined, true).slice(0, 3);
      return [...items.map((item) => [item]), []];
    }
    const valid = (child: Schema | undefined) => this.valuesFor(child, undefined, true)[0];
    if (typeof schema.additionalProperties === 'object') {
      const value = valid(schema.additionalProperties);
      const plus = (key: string, entry = value) => ({ ...(isDoc(now) ? now : {}), [key]: entry });
      return [
        plus('other'),
        {},
        plus('Bad Key!'),
        ...(few ? [] : [plus(''), plus('example.com/x'), plus('other', null)]),
      ];
    }
    if (now !== undefined || !schema.required) return [{}];
    return [Object.fromEntries(schema.required.map((key) => [key, valid(schema.properties?.[key])])), {}];
  }

  private *mutations(
    given: Schema | undefined,
    value: unknown,
    base: unknown,
    few: boolean,
    at: Path,
  ): Iterable<Mutation> {
    if (!isContainer(value) || json(value) === json(base)) return;
    const { items, properties, additionalProperties, name } = this.resolve(given);
    const isList = Array.isArray(value);
    for (const key of isList ? [...value.keys()] : Object.keys(properties ?? value)) {
      const child = isList ? items : properties ? properties[key] : additionalProperties;
      if (typeof child !== 'object') continue;
      if (at.length === 0 && (key === 'apiVersion' || key === 'kind')) continue;
      if (name === 'ObjectMeta' && (key === 'managedFields' || key === 'resourceVersion')) continue;
      const now = valueAt(value, key);
      if (now === undefined ? base !== undefined : json(now) === json(valueAt(base, key))) continue;
      const here = [...at, key];
      if (now !== undefined && !isList) yield { at: here };
      for (const other of this.valuesFor(child, now, few || now === undefined)) {
        if (json(other) !== json(now)) yield { at: here, value: other };
      }
      yield* this.mutations(child, now, valueAt(base, key), few, here);
    }
  }
}
