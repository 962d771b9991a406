/** OpenAPI v3 schemas and the Go field table from Go types, by the rules that kube-openapi documents for its markers. */
import { groupOf, schemaNameOf, versionOf, type GoField, type GoPackage, type GoType } from './go-source.js';

export type Schema = Record<string, unknown> & { properties?: Record<string, Schema> };

const PRIMITIVES: Readonly<Record<string, readonly [Schema, zero: unknown]>> = {
  string: [{ type: 'string' }, ''],
  bool: [{ type: 'boolean' }, false],
  int: [{ type: 'integer', format: 'int32' }, 0],
  int32: [{ type: 'integer', format: 'int32' }, 0],
  int64: [{ type: 'integer', format: 'int64' }, 0],
  float64: [{ type: 'number', format: 'double' }, 0],
  '[]byte': [{ type: 'string', format: 'byte' }, undefined],
  'interface{}': [{ type: 'object' }, undefined],
};

/** Named strings of packages that are not read. */
const FOREIGN_STRINGS = new Set(['k8s.io/apimachinery/pkg/types']);

interface Located {
  readonly home: GoPackage;
  readonly type: GoType;
}

export class SchemaBuilder {
  /** @param given Schemas of types that have their own JSON encoding. */
  constructor(
    private readonly packages: ReadonlyMap<string, GoPackage>,
    private readonly given: Readonly<Record<string, Schema>>,
  ) {}

  /** The schema of a struct. */
  schemaOf(at: Located): Schema {
    const properties: Record<string, Schema> = {};
    const required: string[] = [];
    for (const [field, owner] of this.flatFields(at)) {
      properties[field.json] = this.property(field, owner);
      const optional = field.markers.has('optional') || field.options.includes('omitempty');
      if (field.markers.has('required') || !optional) required.push(field.json);
    }
    const { home, type } = at;
    const isKind = 'kind' in properties && type.fields?.some(({ name }) => name === 'metav1.TypeMeta') === true;
    return {
      type: 'object',
      ...(Object.keys(properties).length > 0 && { properties }),
      ...(required.length > 0 && { required }),
      'x-kubernetes-map-type': type.markers.get('structType')?.[0],
      'x-kubernetes-group-version-kind': isKind
        ? [{ group: groupOf(home), kind: type.name, version: versionOf(home) }]
        : undefined,
    };
  }

  /** `*`: a pointer, `?`: omitempty, `z`: omitzero. `$inline` lists the embedded structs. */
  goFieldsOf({ home, type }: Located): Record<string, string | string[]> {
    const table: Record<string, string | string[]> = {};
    const inline: string[] = [];
    for (const field of type.fields ?? []) {
      if (field.json === '') {
        const embedded = this.locate(field.type, { home, type });
        inline.push(embedded.home === home ? field.type : schemaNameOf(embedded.home.path, embedded.type.name));
      } else {
        const [empty, zero] = [field.options.includes('omitempty'), field.options.includes('omitzero')];
        table[field.json] = `${field.type.startsWith('*') ? '*' : ''}${empty ? '?' : ''}${zero ? 'z' : ''}`;
      }
    }
    return inline.length > 0 ? { $inline: inline, ...table } : table;
  }

  /** The fields with those of embedded structs, each with the struct that declares it. */
  *flatFields(at: Located): Generator<readonly [GoField, Located]> {
    for (const field of at.type.fields ?? []) {
      if (field.json === '') yield* this.flatFields(this.locate(field.type, at));
      else yield [field, at];
    }
  }

  private property(field: GoField, owner: Located): Schema {
    const { markers, tags } = field;
    const declared = markers.get('default')?.[0];
    const schema = this.valueSchema(field.type, owner, field.options.includes('omitempty'));
    return {
      ...schema,
      ...(declared !== undefined && { default: defaultValue(declared, owner.home) }),
      'x-kubernetes-list-type': markers.get('listType')?.[0],
      'x-kubernetes-list-map-keys': markers.get('listMapKey'),
      'x-kubernetes-map-type': (markers.get('mapType') ?? markers.get('structType'))?.[0],
      'x-kubernetes-patch-merge-key': tags.get('patchMergeKey'),
      'x-kubernetes-patch-strategy': tags.get('patchStrategy'),
    };
  }

  /** With the zero value as its default where Go cannot tell that from an absent value. */
  private valueSchema(written: string, at: Located, omitEmpty = false): Schema {
    if (written.startsWith('*')) return { ...this.valueSchema(written.slice(1), at), default: undefined };
    const primitive = PRIMITIVES[written];
    if (primitive) return { ...primitive[0], default: omitEmpty ? undefined : primitive[1] };
    if (written.startsWith('[]')) return { type: 'array', items: this.valueSchema(written.slice(2), at) };
    if (written.startsWith('map[')) {
      return { type: 'object', additionalProperties: this.valueSchema(written.slice(written.indexOf(']') + 1), at) };
    }
    const [path, name] = split(written, at);
    if (FOREIGN_STRINGS.has(path)) return this.valueSchema('string', at, omitEmpty);
    const $ref = `#/components/schemas/${schemaNameOf(path, name)}`;
    if (schemaNameOf(path, name) in this.given) return { $ref };
    const target = this.locate(written, at);
    const { underlying, markers } = target.type;
    if (underlying === undefined) return { $ref, default: {} };
    const values = [...target.home.constants.values()].filter(({ type }) => type === name).map(({ value }) => value);
    const isEnum = markers.has('enum') && values.length > 0;
    return {
      ...this.valueSchema(underlying, target, omitEmpty),
      ...(isEnum && { enum: [...new Set(values)].toSorted() }),
    };
  }

  private locate(written: string, at: Located): Located {
    const [path, name] = split(written, at);
    const home = this.packages.get(path);
    const type = home?.types.get(name);
    if (!home || !type) throw new Error(`${at.home.path}.${at.type.name}: unknown type ${written}`);
    return { home, type };
  }
}

function split(written: string, { home, type }: Located): readonly [path: string, name: string] {
  const [first = '', name] = written.split('.');
  return name === undefined ? [home.path, first] : [type.imports.get(first) ?? first, name];
}

function defaultValue(text: string, home: GoPackage): unknown {
  const [, constant] = /^ref\((\w+)\)$/.exec(text) ?? [];
  return constant === undefined ? JSON.parse(text) : home.constants.get(constant)?.value;
}
