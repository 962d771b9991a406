/**
 * Parses expressions into trees, by the grammar of CEL's language definition, with positions as cel-go reports them.
 */
import { CelSyntaxError, tokenize, type Token } from './tokens.js';
import type { Value } from './values.js';

/**
 * An item of a list, or a value of a map or an object. Written with `?` it is an optional, left out when it is empty.
 */
export interface Element {
  readonly value: Expr;
  readonly optional: boolean;
}

export type Expr = { readonly at: number } & (
  | { readonly kind: 'literal'; readonly value: Value }
  | { readonly kind: 'ident'; readonly name: string }
  | { readonly kind: 'select'; readonly operand: Expr; readonly field: string; readonly optional: boolean }
  | { readonly kind: 'index'; readonly operand: Expr; readonly index: Expr; readonly optional: boolean }
  | { readonly kind: 'call'; readonly name: string; readonly target: Expr | undefined; readonly args: readonly Expr[] }
  | { readonly kind: 'list'; readonly items: readonly Element[] }
  | { readonly kind: 'map'; readonly entries: readonly (Element & { readonly key: Expr })[] }
  | {
      readonly kind: 'struct';
      readonly name: string;
      readonly fields: readonly (Element & { readonly name: string; readonly at: number })[];
    }
  | { readonly kind: 'and' | 'or'; readonly left: Expr; readonly right: Expr }
  | { readonly kind: 'ternary'; readonly test: Expr; readonly yes: Expr; readonly no: Expr }
);

/** One finding of the parser or the checker; `at` is an offset into the expression. */
export interface Issue {
  readonly at: number;
  readonly message: string;
}

/** Characters of one expression; nodes and nesting are limited beside it. */
export const MAX_EXPRESSION_LENGTH = 100_000;
const LIMITS = { nodes: 20_000, depth: 250, elements: 2_000, callArguments: 32, nameParts: 32 };

/** Throws nothing: a wrong expression gives its first issue. */
export function parseExpression(source: string): { expr: Expr } | { issue: Issue } {
  if (source.length > MAX_EXPRESSION_LENGTH) {
    const message = `expression code point size exceeds limit: size: ${source.length}, limit ${MAX_EXPRESSION_LENGTH}`;
    return { issue: { at: 0, message } };
  }
  try {
    return { expr: new Parser(tokenize(source)).whole() };
  } catch (error) {
    if (!(error instanceof CelSyntaxError)) throw error;
    return { issue: { at: error.at, message: error.message } };
  }
}

export function childrenOf(expr: Expr): readonly Expr[] {
  switch (expr.kind) {
    case 'ident':
    case 'literal':
      return [];
    case 'select':
      return [expr.operand];
    case 'index':
      return [expr.operand, expr.index];
    case 'call':
      return expr.target === undefined ? expr.args : [expr.target, ...expr.args];
    case 'list':
      return expr.items.map(({ value }) => value);
    case 'map':
      return expr.entries.flatMap(({ key, value }) => [key, value]);
    case 'struct':
      return expr.fields.map(({ value }) => value);
    case 'and':
    case 'or':
      return [expr.left, expr.right];
    case 'ternary':
      return [expr.test, expr.yes, expr.no];
  }
}

/** Whether any part of the expression passes the test; false for what cannot be parsed. */
export function hasPart(source: string, test: (part: Expr) => boolean): boolean {
  const parsed = parseExpression(source);
  const waiting = 'expr' in parsed ? [parsed.expr] : [];
  for (let part = waiting.pop(); part !== undefined; part = waiting.pop()) {
    if (test(part)) return true;
    waiting.push(...childrenOf(part));
  }
  return false;
}

/**
 * The name `a.b.c` of a chain of plain selections. This is called at each link, so it does not follow a long chain to
 * its end.
 */
export function qualifiedName(expr: Expr): string | undefined {
  const fields: string[] = [];
  let part = expr;
  for (; part.kind === 'select' && !part.optional; part = part.operand) {
    if (fields.push(part.field) === LIMITS.nameParts) return undefined;
  }
  return part.kind === 'ident' ? [part.name, ...fields.toReversed()].join('.') : undefined;
}

/** Binary operators, those that bind least first. All associate to the left. */
const PRECEDENCE = new Map(
  [['||'], ['&&'], ['<', '<=', '>', '>=', '==', '!=', 'in'], ['+', '-'], ['*', '/', '%']].flatMap((operators, level) =>
    operators.map((operator) => [operator, level] as const),
  ),
);
const RESERVED = new Set(
  'as break const continue else for function if import let loop package namespace return var void while'.split(' '),
);
const OPERAND =
  "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}";

class Parser {
  private next = 0;
  private depth = 0;
  private nodes = 0;

  constructor(private readonly tokens: readonly Token[]) {}

  whole(): Expr {
    const expr = this.expression();
    if (this.token.kind !== 'end') throw this.unexpected('<EOF>');
    return expr;
  }

  private get token(): Token {
    return this.tokens[this.next] as Token;
  }

  private isAt(symbol: string): boolean {
    return this.token.kind === 'symbol' && this.token.text === symbol;
  }

  private accept(symbol: string): boolean {
    if (!this.isAt(symbol)) return false;
    this.next++;
    return true;
  }

  private expect(symbol: string): void {
    if (!this.accept(symbol)) throw this.unexpected(`'${symbol}'`);
  }

  private unexpected(expected: string): CelSyntaxError {
    const { at, text, kind } = this.token;
    const isLast = kind !== 'end' && this.tokens[this.next + 1]?.kind === 'end';
    const what = isLast && expected === '<EOF>' ? 'extraneous' : 'mismatched';
    return new CelSyntaxError(at, `Syntax error: ${what} input '${text.slice(0, 100)}' expecting ${expected}`);
  }

  private node(expr: Expr): Expr {
    if (++this.nodes <= LIMITS.nodes) return expr;
    throw new CelSyntaxError(expr.at, `expression has more than ${LIMITS.nodes} nodes`);
  }

  private nested(parse: () => Expr): Expr {
    if (++this.depth > LIMITS.depth) {
      throw new CelSyntaxError(this.token.at, `expression recursion limit exceeded: ${LIMITS.depth}`);
    }
    const expr = parse();
    this.depth--;
    return expr;
  }

  private expression(): Expr {
    return this.nested(() => {
      const test = this.binary(0);
      const { at } = this.token;
      if (!this.accept('?')) return test;
      const yes = this.expression();
      this.expect(':');
      return this.node({ kind: 'ternary', at, test, yes, no: this.expression() });
    });
  }

  private binary(lowest: number): Expr {
    let left = this.unary();
    for (;;) {
      const { kind, text, at } = this.token;
      const level = kind === 'symbol' ? PRECEDENCE.get(text) : undefined;
      if (level === undefined || level < lowest) return left;
      this.next++;
      const right = this.binary(level + 1);
      left = this.node(
        text === '&&' || text === '||'
          ? { kind: text === '&&' ? 'and' : 'or', at, left, right }
          : { kind: 'call', at, name: text === 'in' ? '@in' : `_${text}_`, target: undefined, args: [left, right] },
      );
    }
  }

  private unary(): Expr {
    const { text, at } = this.token;
    if (!this.accept('!') && !this.accept('-')) return this.member();
    const operand = this.nested(() => this.unary());
    // Negative numbers are literals, so that the smallest int can be written.
    if (text === '-' && operand.kind === 'literal') {
      const { value } = operand;
      if (typeof value === 'bigint' || typeof value === 'number') return { kind: 'literal', at, value: -value };
    }
    return this.node({ kind: 'call', at, name: `${text}_`, target: undefined, args: [operand] });
  }

  private member(): Expr {
    let operand = this.primary();
    for (;;) {
      const { at } = this.token;
      const type = this.isAt('{') ? qualifiedName(operand) : undefined;
      if (type !== undefined) operand = this.struct(type);
      else if (this.accept('.')) operand = this.selection(operand, at);
      else if (this.accept('[')) {
        const { optional, value: index } = this.element();
        this.expect(']');
        operand = this.node({ kind: 'index', at, operand, index, optional });
      } else return operand;
    }
  }

  private selection(operand: Expr, at: number): Expr {
    const optional = this.accept('?');
    const field = this.fieldName();
    if (!optional && this.isAt('(')) return this.call(field, operand);
    return this.node({ kind: 'select', at, operand, field, optional });
  }

  /** Reserved words are good names for fields. */
  private fieldName(): string {
    const { kind, text } = this.token;
    if (kind !== 'name' && !['in', 'true', 'false', 'null'].includes(text)) throw this.unexpected('IDENTIFIER');
    this.next++;
    return text;
  }

  private call(name: string, target: Expr | undefined): Expr {
    const { at } = this.token;
    const args = this.sequence(')', LIMITS.callArguments, () => this.expression());
    return this.node({ kind: 'call', at, name, target, args });
  }

  private primary(): Expr {
    const { kind, at, value } = this.token;
    if (kind === 'literal') {
      this.next++;
      return this.node({ kind: 'literal', at, value });
    }
    if (this.accept('(')) {
      const inner = this.expression();
      this.expect(')');
      return inner;
    }
    if (this.isAt('[')) {
      return this.node({ kind: 'list', at, items: this.sequence(']', LIMITS.elements, () => this.element()) });
    }
    if (this.isAt('{')) return this.map();
    // A leading dot means that the name is not relative to a container; there are no containers here.
    const expected = this.accept('.') ? 'IDENTIFIER' : OPERAND;
    if (this.token.kind !== 'name') throw this.unexpected(expected);
    const name = this.fieldName();
    if (RESERVED.has(name)) throw new CelSyntaxError(at, `reserved identifier: ${name}`);
    return this.isAt('(') ? this.call(name, undefined) : this.node({ kind: 'ident', at, name });
  }

  private element(): Element {
    const optional = this.accept('?');
    return { optional, value: this.expression() };
  }

  private map(): Expr {
    const { at } = this.token;
    const entries = this.sequence('}', LIMITS.elements, () => {
      const { optional, value: key } = this.element();
      this.expect(':');
      return { optional, key, value: this.expression() };
    });
    return this.node({ kind: 'map', at, entries });
  }

  private struct(name: string): Expr {
    const { at } = this.token;
    const fields = this.sequence('}', LIMITS.elements, () => {
      const optional = this.accept('?');
      const field = { optional, name: this.fieldName(), at: this.token.at };
      this.expect(':');
      return { ...field, value: this.expression() };
    });
    return this.node({ kind: 'struct', at, name, fields });
  }

  /** Parses from the opening bracket to the closing one. A trailing comma is allowed. */
  private sequence<T>(closing: string, limit: number, item: () => T): T[] {
    const items: T[] = [];
    this.next++;
    while (!this.accept(closing)) {
      if (items.length === limit) throw new CelSyntaxError(this.token.at, `more than ${limit} items in brackets`);
      items.push(item());
      if (!this.accept(',') && !this.isAt(closing)) throw this.unexpected(`{'${closing}', ','}`);
    }
    return items;
  }
}
