/** The YAML and JSON formats, as SOPS writes them. One parser reads both, and keeps the order of keys. */
import { isMap, isScalar, isSeq, parseAllDocuments, stringify, type Scalar, type ScalarTag } from 'yaml';
import { exceededYamlLimit } from '../../api/yaml-limits.js';
import { DecryptionError, Leaf, tampered, type Branch, type Encrypted, type Format, type Value } from './values.js';

const LIMITS = { depth: 64, tokens: 250_000 };

/** Go's format `f`, which has no exponent. */
function withoutExponent(text: string): string {
  const [mantissa = '', exponent] = text.split('e');
  if (exponent === undefined) return text;
  const sign = mantissa.startsWith('-') ? '-' : '';
  const digits = mantissa.replaceAll(/[-.]/g, '');
  const point = Number(exponent) + 1;
  if (point <= 0) return `${sign}0.${'0'.repeat(-point)}${digits}`;
  return sign + digits.slice(0, point).padEnd(point, '0') + (digits.length > point ? `.${digits.slice(point)}` : '');
}

/** Numbers without digits, as YAML and as Go write them. */
const SPECIAL = new Map([
  ['.inf', '+Inf'],
  ['-.inf', '-Inf'],
  ['.nan', 'NaN'],
]);

/** A value with the bytes that it adds to the MAC. SOPS quotes a string that looks like another type. */
function leafOf({ source = '', type }: Scalar): Leaf | null {
  if (type !== 'PLAIN') return Leaf.of(source);
  if (source === 'null' || source === '') return null;
  if (source === 'true' || source === 'false') return Leaf.of(source === 'true' ? 'True' : 'False', 'bool');
  const special = SPECIAL.get(source);
  if (special) return Leaf.of(special, 'float');
  if (/^-?\d{1,30}$/.test(source)) return Leaf.of(source, 'int');
  if (/^-?\d{1,30}(\.\d{1,30})?(e[-+]\d{1,3})?$/.test(source)) return Leaf.of(withoutExponent(source), 'float');
  return Leaf.of(source, /^\d{4}-\d\d-\d\dT[\d:.]{8,18}(Z|[-+]\d\d:\d\d)$/.test(source) ? 'time' : 'str');
}

/** SOPS resolves aliases before it encrypts. */
function valueOf(node: unknown): Value {
  if (isScalar(node)) return leafOf(node);
  if (isSeq(node)) return node.items.map(valueOf);
  if (!isMap(node)) throw tampered();
  const branch: Branch = new Map();
  for (const { key, value } of node.items) {
    if (!isScalar(key)) throw tampered();
    branch.set(key.source ?? '', valueOf(value));
  }
  return branch;
}

function flattened(value: Value | undefined, key: string): [string, string][] {
  if (value instanceof Leaf) return [[key, value.type === 'bool' ? value.text.toLowerCase() : value.text]];
  if (Array.isArray(value)) return value.flatMap((item, index) => flattened(item, `${key}__list_${index}`));
  return [...(value ?? [])].flatMap(([name, item]) => flattened(item, key ? `${key}__map_${name}` : name));
}

function read(text: string): Encrypted {
  if (exceededYamlLimit(text, LIMITS)) throw new DecryptionError('it has too many values, or is nested too deeply');
  const options = { schema: 'failsafe', uniqueKeys: false, logLevel: 'silent' } as const;
  const documents = parseAllDocuments(text, options).map(({ errors, contents }) => {
    const value = errors.length === 0 && valueOf(contents);
    if (!(value instanceof Map)) throw tampered();
    return value;
  });
  // Every document has the same metadata.
  const metadata = new Map(flattened(documents[0]?.get('sops'), ''));
  for (const document of documents) document.delete('sops');
  return { documents, metadata };
}

function literalOf({ type, text }: Leaf): string {
  if (type === 'bool') return text.toLowerCase();
  if (type !== 'float') return text;
  return Number.isFinite(Number(text))
    ? String(Number(text))
    : ([...SPECIAL].find(([, go]) => go === text)?.[0] ?? text);
}

/** Writes a scalar that is no string as it is, so that no digit or time zone is lost. */
const LITERAL: ScalarTag = {
  tag: '!literal',
  default: true,
  identify: (value) => value instanceof Leaf,
  resolve: (text) => text,
  stringify: ({ value }) => literalOf(value as Leaf),
};

/** SOPS keeps this key, which must not get quotes. */
const MERGE = Leaf.of('<<', 'merge');

function plainOf(value: Value): unknown {
  if (value instanceof Leaf) return value.type === 'str' ? value.text : value;
  if (Array.isArray(value)) return value.map(plainOf);
  return value && new Map(Array.from(value, ([key, item]) => [key === MERGE.text ? MERGE : key, plainOf(item)]));
}

const YAML_STYLE = { compat: 'yaml-1.1', customTags: [LITERAL], indent: 4, lineWidth: 0 };

export const yaml: Format = {
  read,
  write: (documents) => documents.map((one) => stringify(plainOf(one), YAML_STYLE)).join('---\n'),
};

function jsonOf(value: Value, indent: string): string {
  if (value === null) return 'null';
  if (value instanceof Leaf)
    return ['str', 'time'].includes(value.type) ? JSON.stringify(value.text) : literalOf(value);
  const inner = `${indent}\t`;
  const isList = Array.isArray(value);
  const items = isList
    ? value.map((item) => jsonOf(item, inner))
    : Array.from(value, ([key, item]) => `${JSON.stringify(key)}: ${jsonOf(item, inner)}`);
  const body = items.length > 0 ? `\n${inner}${items.join(`,\n${inner}`)}\n${indent}` : '';
  return isList ? `[${body}]` : `{${body}}`;
}

export const json: Format = { read, write: ([document = null]) => `${jsonOf(document, '')}\n` };
