/**
 * Reads one YAML document as a JSON value by the rules of kubectl: YAML 1.1 booleans and octals; timestamps and
 * sexagesimals stay strings. Time and memory are linear in the text. The `yaml` package only builds the syntax tree:
 * its own check for duplicate keys and its alias resolution are quadratic, so both are done here in one pass over the
 * tree.
 */
import type { LineCounter, Scalar, YAMLMap } from 'yaml';
import { yaml } from '../base/yaml.js';
import { isRecord } from '../base/is-record.js';
import { badRequest } from './errors.js';
import { exceededYamlLimit } from './yaml-limits.js';

export interface YamlLimits {
  /** Size of the value once aliases are expanded, in characters. */
  readonly maxBytes: number;
  readonly maxDepth: number;
}

export interface YamlDocument {
  readonly value: unknown;
  /** Keys that occur again in their mapping, in upstream's words. The last value wins. */
  readonly duplicates: readonly string[];
}

/** Gives the value of a number, which also has its `source` text. */
export type ReadNumber = (value: number, source: string) => unknown;

/**
 * A syntax tree takes several hundred bytes for each token, so a document may have one token for every so many bytes of
 * the size limit: 262,144 in a request. A line `key: value` is five tokens.
 */
const BYTES_PER_TOKEN = 12;
const MAX_DUPLICATES = 100;
/** Aliases may multiply the nodes of a document by this factor, or produce `FREE_ALIAS_NODES` if that is more. */
const MAX_ALIAS_FACTOR = 100;
const FREE_ALIAS_NODES = 1000;

const TAG = 'tag:yaml.org,2002:';
const NOT_JSON = new Set([`${TAG}omap`, `${TAG}set`, `${TAG}pairs`]);

const syntaxError = (reason: string) => badRequest(`error converting YAML to JSON: yaml: ${reason}`);
const notJson = () => badRequest('yaml: the document has values that JSON cannot hold');

type JsonObject = Record<string, unknown>;

/** Plain assignment would let the key `__proto__` replace the prototype. */
function put(object: JsonObject, key: string, value: unknown): void {
  if (key !== '__proto__') object[key] = value;
  else Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
}

class Converter {
  readonly duplicates: string[] = [];
  /** Undefined while the anchored node is still being read. */
  private readonly anchors = new Map<string, { value: unknown }>();
  private writtenNodes = 0;
  private aliasNodes = 0;
  private aliasBytes = 0;

  constructor(
    private readonly limits: YamlLimits,
    private readonly lines: LineCounter,
    private readonly readNumber: ReadNumber,
  ) {}

  convert(node: unknown, depth: number): unknown {
    this.writtenNodes++;
    if (yaml().isAlias(node)) return this.copy(this.anchored(node.source), depth);
    if (!yaml().isScalar(node) && !yaml().isMap(node) && !yaml().isSeq(node)) return null;
    if (node.tag !== undefined && NOT_JSON.has(node.tag)) throw notJson();
    this.checkDepth(depth);
    const anchor = { value: undefined as unknown };
    if (node.anchor !== undefined) this.anchors.set(node.anchor, anchor);
    if (yaml().isScalar(node)) anchor.value = this.scalar(node);
    else if (yaml().isMap(node)) anchor.value = this.mapping(node, depth + 1);
    else anchor.value = node.items.map((item) => this.convert(item, depth + 1));
    return anchor.value;
  }

  private checkDepth(depth: number): void {
    if (depth > this.limits.maxDepth) throw badRequest('the request body is nested too deeply');
  }

  private scalar({ value, source = '', type, tag }: Scalar): unknown {
    // `<<` is special only as a key.
    if (typeof value === 'symbol') return source;
    if (value instanceof Uint8Array) return Buffer.from(value).toString();
    if (typeof value === 'object' && value !== null) throw notJson();
    // Go reads this form of YAML 1.2 too.
    if (type === 'PLAIN' && tag === undefined && /^0o[0-7]+$/.test(source))
      return this.readNumber(Number(source), source);
    if (typeof value !== 'number') return value;
    if (!Number.isFinite(value)) throw badRequest(`json: unsupported value: ${value}`);
    return this.readNumber(value, source);
  }

  private mapping({ items }: YAMLMap, depth: number): JsonObject {
    const object: JsonObject = {};
    const written = new Set<string>();
    for (const { key, value } of items) {
      if (yaml().isScalar(key) && typeof key.value === 'symbol') {
        this.merge(object, this.convert(value, depth - 1));
        continue;
      }
      const name = this.keyOf(key, depth);
      if (written.has(name)) this.reportDuplicate(name, key);
      written.add(name);
      put(object, name, this.convert(value, depth));
    }
    return object;
  }

  private keyOf(node: unknown, depth: number): string {
    const key = this.convert(node, depth);
    if (key === null) return '';
    if (typeof key === 'object') throw syntaxError('invalid map key: a key must be a scalar');
    return `${key as string | number | bigint | boolean}`;
  }

  /** `<<`: keys of the mapping itself, and of earlier sources, take precedence. */
  private merge(object: JsonObject, sources: unknown): void {
    for (const source of Array.isArray(sources) ? (sources as unknown[]) : [sources]) {
      if (!isRecord(source)) throw syntaxError('map merge requires map or sequence of maps as the value');
      for (const [key, value] of Object.entries(source)) if (!Object.hasOwn(object, key)) put(object, key, value);
    }
  }

  private reportDuplicate(name: string, key: unknown): void {
    if (this.duplicates.length >= MAX_DUPLICATES) return;
    const offset = yaml().isScalar(key) || yaml().isAlias(key) ? key.range?.[0] : undefined;
    const { line } = this.lines.linePos(offset ?? 0);
    this.duplicates.push(`yaml: unmarshal errors:\n  line ${line}: key ${JSON.stringify(name)} already set in map`);
  }

  private anchored(name: string): unknown {
    const anchor = this.anchors.get(name);
    if (!anchor) throw syntaxError(`unknown anchor '${name}' referenced`);
    if (anchor.value === undefined) throw syntaxError(`anchor '${name}' value contains itself`);
    return anchor.value;
  }

  /** Each alias gets its own copy, so that defaulting one place does not change another. */
  private copy(value: unknown, depth: number): unknown {
    this.checkDepth(depth);
    this.aliasNodes++;
    this.aliasBytes += typeof value === 'string' ? value.length + 2 : 2;
    const allowedNodes = Math.max(FREE_ALIAS_NODES, this.writtenNodes * MAX_ALIAS_FACTOR);
    if (this.aliasNodes > allowedNodes || this.aliasBytes > this.limits.maxBytes) {
      throw syntaxError('document contains excessive aliasing');
    }
    if (Array.isArray(value)) return value.map((item) => this.copy(item, depth + 1));
    if (!isRecord(value)) return value;
    const object: JsonObject = {};
    for (const [key, item] of Object.entries(value)) {
      this.aliasBytes += key.length;
      put(object, key, this.copy(item, depth + 1));
    }
    return object;
  }
}

function firstDocument(text: string, lines: LineCounter) {
  const composer = new (yaml().Composer)({
    version: '1.1',
    uniqueKeys: false,
    resolveKnownTags: false,
    logLevel: 'silent',
    customTags: (tags) =>
      tags.filter(
        (tag) =>
          typeof tag === 'string' ||
          !(NOT_JSON.has(tag.tag) || tag.tag === `${TAG}timestamp` || ('format' in tag && tag.format === 'TIME')),
      ),
  });
  // The package makes an Error for every mistake in the text, and stack traces are most of their cost.
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    const [document] = composer.compose(new (yaml().Parser)(lines.addNewLine).parse(text), true, text.length);
    return document;
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/** Documents after the first are ignored, as upstream does. Throws a 400. */
export function readYamlDocument(text: string, limits: YamlLimits, readNumber: ReadNumber): YamlDocument {
  const tokens = Math.ceil(limits.maxBytes / BYTES_PER_TOKEN);
  const exceeded = exceededYamlLimit(text, { depth: limits.maxDepth, tokens });
  if (exceeded === 'depth') throw badRequest(`the request body is nested deeper than ${limits.maxDepth} levels`);
  if (exceeded === 'tokens') {
    throw badRequest(`the request body has more than ${tokens} YAML tokens: send it as JSON`);
  }
  const lines = new (yaml().LineCounter)();
  const document = firstDocument(text, lines);
  const [error] = document?.errors ?? [];
  if (error) {
    const { line, col } = lines.linePos(error.pos[0]);
    throw syntaxError(`${error.message} at line ${line}, column ${col}`);
  }
  const converter = new Converter(limits, lines, readNumber);
  return { value: converter.convert(document?.contents, 0), duplicates: converter.duplicates };
}
