/**
 * YAML text to {@link Tree}s, with plain scalars typed as Docker Compose types them. The `yaml` package only builds the
 * syntax tree; aliases and `<<` are resolved here, within the budget.
 */
import {
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  parseAllDocuments,
  type Scalar as YamlScalar,
  type YAMLMap,
} from 'yaml';
import { exceededYamlLimit } from '../../api/yaml-limits.js';
import { isMisindented, yamlFailure } from '../../base/pasted-yaml.js';
import { errorAt, quote, type Place } from '../problems.js';
import { MAX_DEPTH, type Budget } from './budget.js';
import { entriesOf, isEntries, isItems, type Entries, type Scalar, type Tree } from './tree.js';

const MAX_TOKENS = 250_000;
const TAGS: ReadonlyMap<string | undefined, Tree['tag']> = new Map([
  ['!reset', 'reset'],
  ['!override', 'override'],
]);

function numberOf(source: string): number | undefined {
  if (source.length > 64 || !/^[-+.\d]/.test(source)) return undefined;
  const digits = source.replaceAll('_', '').replace(/^[-+]/, '');
  const sign = source.startsWith('-') ? -1 : 1;
  if (/^0[0-7]+$/.test(digits)) return sign * Number.parseInt(digits, 8);
  if (!/^[\d.]/.test(digits)) return undefined;
  const value = Number(digits);
  // A long run of digits, such as an ID, must not be rounded.
  return Number.isFinite(value) && (Number.isSafeInteger(value) || !/^\d+$/.test(digits)) ? sign * value : undefined;
}

function scalarOf({ source = '', type, tag }: YamlScalar): Scalar {
  if (type !== 'PLAIN' || tag === 'tag:yaml.org,2002:str') return source;
  if (/^(|~|null|Null|NULL)$/.test(source)) return null;
  if (/^(true|True|TRUE|false|False|FALSE)$/.test(source)) return source.toLowerCase() === 'true';
  return numberOf(source) ?? source;
}

class Converter {
  /** An anchor has no tree while its node is still being read. */
  private readonly anchors = new Map<string, { tree?: Tree }>();

  constructor(
    private readonly placeAt: (offset: number) => Place,
    private readonly budget: Budget,
  ) {}

  convert(node: unknown, near: Place, depth: number): Tree {
    if (isAlias(node)) {
      const at = this.placeAt(node.range?.[0] ?? 0);
      const anchor = this.anchors.get(node.source);
      if (!anchor?.tree)
        throw errorAt(at, `the anchor ${quote(node.source)} ${anchor ? 'contains itself' : 'is not defined'}`);
      this.charge(anchor.tree, at, depth);
      return anchor.tree;
    }
    if (!isScalar(node) && !isMap(node) && !isSeq(node)) return { at: near, value: null };
    const at = this.placeAt(node.range?.[0] ?? 0);
    if (node.tag?.startsWith('!') && !TAGS.has(node.tag)) throw errorAt(at, `the tag ${quote(node.tag)} is not known`);
    this.budget.spend('values', 1, at);
    const anchor: { tree?: Tree } = {};
    if (node.anchor !== undefined) this.anchors.set(node.anchor, anchor);
    const value = isScalar(node)
      ? scalarOf(node)
      : isMap(node)
        ? this.mapping(node, at, depth + 1)
        : node.items.map((item) => this.convert(item, at, depth + 1));
    anchor.tree = { at, value, tag: TAGS.get(node.tag) };
    return anchor.tree;
  }

  private mapping({ items }: YAMLMap, near: Place, depth: number): Entries {
    const own = new Map<string, Tree>();
    const inherited = new Map<string, Tree>();
    for (const pair of items) {
      const key = this.convert(pair.key, near, depth);
      const value = { ...this.convert(pair.value, key.at, depth), at: key.at };
      if (typeof key.value === 'object') throw errorAt(key.at, 'a key must be a string');
      const name = isScalar(pair.key) ? (pair.key.source ?? '') : String(key.value);
      if (name === '<<') {
        for (const source of isItems(value.value) ? value.value : [value]) {
          for (const [other, tree] of entriesOf(source, 'the value of <<'))
            if (!inherited.has(other)) inherited.set(other, tree);
        }
      } else if (own.has(name))
        throw errorAt(key.at, `the key ${quote(name)} is already defined at line ${own.get(name)?.at.line}`);
      else own.set(name, value);
    }
    return new Map([...inherited, ...own]);
  }

  /** An alias shares its anchor's tree, but every later step walks it again. */
  private charge({ value }: Tree, at: Place, depth: number): void {
    if (depth > 2 * MAX_DEPTH) throw errorAt(at, 'aliases are nested too deeply');
    this.budget.spend('values', 1, at);
    if (typeof value === 'string') this.budget.spend('characters', value.length, at);
    if (isEntries(value)) for (const key of value.keys()) this.budget.spend('characters', key.length, at);
    if (isEntries(value) || isItems(value)) for (const item of value.values()) this.charge(item, at, depth + 1);
  }
}

/** One tree for each document that is not empty. */
export function readYaml(text: string, file: string, budget: Budget): Tree[] {
  const whole = { file, line: 0 };
  const exceeded = exceededYamlLimit(text, { depth: MAX_DEPTH, tokens: MAX_TOKENS });
  if (exceeded === 'depth') throw errorAt(whole, `it is nested deeper than ${MAX_DEPTH} levels`);
  if (exceeded === 'tokens') throw errorAt(whole, `it has more than ${MAX_TOKENS} YAML tokens`);
  const lineCounter = new LineCounter();
  const placeAt = (offset: number) => ({ file, line: lineCounter.linePos(offset).line });
  const options = {
    schema: 'failsafe',
    uniqueKeys: false,
    prettyErrors: false,
    logLevel: 'silent',
    lineCounter,
  } as const;
  return parseAllDocuments(text, options)
    .map(({ errors: [error], contents }) => {
      if (error) throw errorAt(placeAt(error.pos[0]), yamlFailure(text, error.message));
      if (isMap(contents) && contents.items.some(({ key }) => isScalar(key) && isMisindented(key.source)))
        throw errorAt(whole, yamlFailure(text, 'a top-level key begins with a space'));
      return new Converter(placeAt, budget).convert(contents, whole, 0);
    })
    .filter(({ value }) => value !== null);
}
