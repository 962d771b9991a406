/** Literals of lists, maps and objects: their types, and the closures that build them. */
import type { Builder, Code, Scope, Typed } from './builder.js';
import type { Element, Expr } from './syntax.js';
import { assignable, DYN, formatType, join, listOf, mapOf, type CelType, type ObjectType } from './types.js';
import { CelError, CelList, CelOptional, CelStruct, LiteralMap, typeNameOf, type Value } from './values.js';

interface Part extends Typed {
  readonly at: number;
}

/** The code of an optional element gives undefined when the element is to be left out. */
function buildElement(compiler: Builder, { value, optional }: Element, scope: Scope | undefined): Part {
  const { at } = value;
  const { type, code } = compiler.build(value, scope);
  if (!optional || type.kind === 'error') return { at, type, code };
  if (type.kind !== 'optional' && type.kind !== 'dyn') {
    const found = formatType(type);
    return { at, ...compiler.fail(at, `expected type 'optional_type(${found})' but found '${found}'`) };
  }
  const unwrapped: Code = (evaluation) => {
    const given = code(evaluation);
    if (given instanceof CelOptional) return given.value;
    throw new CelError(`cannot initialize optional element from non-optional value of type ${typeNameOf(given)}`);
  };
  return { at, type: type.kind === 'optional' ? type.element : DYN, code: unwrapped };
}

/** The common type of all parts. Lists and maps may not mix types unless `mixed` allows it. */
function commonType(compiler: Builder, parts: readonly Part[], mixed: boolean): CelType {
  let type: CelType | undefined;
  for (const part of parts) {
    const joined: CelType | undefined =
      type === undefined ? part.type : (join(type, part.type) ?? (mixed ? DYN : undefined));
    if (joined === undefined) {
      const message = `expected type '${formatType(type ?? DYN)}' but found '${formatType(part.type)}'`;
      return compiler.fail(part.at, message).type;
    }
    type = joined;
  }
  return type ?? { kind: 'param', name: 'T' };
}

export function buildList(
  compiler: Builder,
  { items }: Expr & { kind: 'list' },
  scope: Scope | undefined,
  mixed: boolean,
): Typed {
  const parts = items.map((item) => buildElement(compiler, item, scope));
  const code: Code = (evaluation) => {
    evaluation.spend(10 + parts.length * 0.1);
    return new CelList(parts.map((part) => part.code(evaluation)).filter((item) => item !== undefined));
  };
  return { type: listOf(commonType(compiler, parts, mixed)), code };
}

export function buildMap(
  compiler: Builder,
  { entries }: Expr & { kind: 'map' },
  scope: Scope | undefined,
  mixed: boolean,
): Typed {
  const keys = entries.map(({ key }) => ({ at: key.at, ...compiler.build(key, scope) }));
  const values = entries.map((entry) => buildElement(compiler, entry, scope));
  const code: Code = (evaluation) => {
    evaluation.spend(30 + keys.length * 0.1);
    const map = new LiteralMap();
    for (const [i, key] of keys.entries()) {
      const name = key.code(evaluation);
      const value = values[i]?.code(evaluation);
      if (value !== undefined && !map.add(name, value)) throw new CelError(`Failed with repeated key`);
    }
    return map;
  };
  return { type: mapOf(commonType(compiler, keys, mixed), commonType(compiler, values, mixed)), code };
}

export function buildStruct(
  compiler: Builder,
  { at, name, fields }: Expr & { kind: 'struct' },
  scope: Scope | undefined,
  type: ObjectType | undefined,
): Typed {
  if (type === undefined) return compiler.fail(at, `undeclared reference to '${name}' (in container '')`);
  const parts = fields.map((field) => {
    const part = buildElement(compiler, field, scope);
    const expected = compiler.fieldType(type, field.name, field.at);
    if (!assignable(expected, part.type, new Map())) {
      const [wanted, given] = [formatType(expected), formatType(part.type)];
      compiler.fail(field.at, `expected type of field '${field.name}' is '${wanted}' but provided type is '${given}'`);
    }
    return { name: field.name, code: part.code };
  });
  const code: Code = (evaluation) => {
    evaluation.spend(40 + parts.length * 0.1);
    const entries = parts.map((part): [string, Value] => [part.name, part.code(evaluation)]);
    return new CelStruct(Object.fromEntries(entries.filter(([, value]) => value !== undefined)), type);
  };
  return { type, code };
}
