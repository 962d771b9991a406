/** The tokens of CEL, by the lexis of its language definition. One pass, in time linear in the source. */
import { CelUint, type Value } from './values.js';

export interface Token {
  /** A `symbol` is an operator, a bracket or the keyword `in`. */
  readonly kind: 'name' | 'literal' | 'symbol' | 'end';
  readonly text: string;
  readonly at: number;
  readonly value?: Value;
}

/** What is wrong with an expression's form, and where. */
export class CelSyntaxError extends Error {
  readonly code = 'ERR_CEL_SYNTAX';
  constructor(
    readonly at: number,
    message: string,
  ) {
    super(message);
  }
}

const BLANK = /[\t\n\f\r ]+|\/\/[^\n]*/y;
const QUOTE = /([bB]?)([rR]?)("""|'''|"|')/y;
const NAME = /[A-Za-z_]\w*/y;
const HEX = /0[xX][\dA-Fa-f]+[uU]?/y;
const DOUBLE = /\d+\.\d+(?:[eE][+-]?\d+)?|\d+[eE][+-]?\d+|\.\d+(?:[eE][+-]?\d+)?/y;
const INTEGER = /\d+[uU]?/y;
const SYMBOL = /==|!=|<=|>=|&&|\|\||[-+*/%!<>?:.,()[\]{}]/y;
const ESCAPE = /\\(?:[abfnrtv\\?"'`]|[0-3][0-7]{2}|[xX][\dA-Fa-f]{2}|u[\dA-Fa-f]{4}|U[\dA-Fa-f]{8})/y;

const CONSTANTS = new Map<string, Value>([
  ['true', true],
  ['false', false],
  ['null', null],
]);
const CONTROLS: Readonly<Record<string, number>> = { a: 7, b: 8, f: 12, n: 10, r: 13, t: 9, v: 11 };
/** No 64-bit number needs more, and converting digits takes quadratic time. */
const MAX_DIGITS = 100;

function matchAt(pattern: RegExp, source: string, at: number): RegExpExecArray | null {
  pattern.lastIndex = at;
  return pattern.exec(source);
}

const unrecognized = (at: number, text: string) =>
  new CelSyntaxError(at, `Syntax error: token recognition error at: '${text.slice(0, 100)}'`);

/** Ends with a token of the kind `end`. Throws {@link CelSyntaxError}. */
export function tokenize(source: string): Token[] {
  const tokens: Token[] = [];
  for (let at = 0; at < source.length;) {
    const blank = matchAt(BLANK, source, at);
    if (blank) {
      at += blank[0].length;
      continue;
    }
    const token = tokenAt(source, at);
    tokens.push(token);
    at += token.text.length;
  }
  tokens.push({ kind: 'end', text: '<EOF>', at: source.length });
  return tokens;
}

function tokenAt(source: string, at: number): Token {
  const quote = matchAt(QUOTE, source, at);
  if (quote) return quoted(source, at, quote);
  const name = matchAt(NAME, source, at)?.[0];
  if (name !== undefined) {
    if (CONSTANTS.has(name)) return { kind: 'literal', text: name, at, value: CONSTANTS.get(name) };
    return { kind: name === 'in' ? 'symbol' : 'name', text: name, at };
  }
  const hex = matchAt(HEX, source, at)?.[0];
  const double = hex === undefined ? matchAt(DOUBLE, source, at)?.[0] : undefined;
  if (double !== undefined) {
    if (!Number.isFinite(Number(double))) throw new CelSyntaxError(at, 'invalid double literal');
    return { kind: 'literal', text: double, at, value: Number(double) };
  }
  const integer = hex ?? matchAt(INTEGER, source, at)?.[0];
  if (integer !== undefined) return { kind: 'literal', text: integer, at, value: integerOf(integer, at) };
  const symbol = matchAt(SYMBOL, source, at)?.[0];
  if (symbol === undefined) throw unrecognized(at, String.fromCodePoint(source.codePointAt(at) ?? 0));
  return { kind: 'symbol', text: symbol, at };
}

/** The range of an int is checked later, with its sign. */
function integerOf(text: string, at: number): Value {
  if (text.length > MAX_DIGITS) throw new CelSyntaxError(at, 'invalid int literal');
  if (!/[uU]$/.test(text)) return BigInt(text);
  const value = BigInt(text.slice(0, -1));
  if (value >= 2n ** 64n) throw new CelSyntaxError(at, 'invalid uint literal');
  return new CelUint(value);
}

function quoted(source: string, start: number, [opening, bytes, raw, quote = '']: RegExpExecArray): Token {
  // Runs of plain text, and the numbers of escapes: bytes in a bytes literal, code points in a string.
  const parts: (string | number)[] = [];
  let from = start + opening.length;
  let at = from;
  while (!source.startsWith(quote, at)) {
    const character = source[at];
    if (character === undefined || (quote.length === 1 && (character === '\n' || character === '\r'))) {
      throw unrecognized(start, source.slice(start, at));
    }
    if (character !== '\\' || raw) {
      at++;
      continue;
    }
    const escape = matchAt(ESCAPE, source, at)?.[0];
    const code = escape === undefined ? undefined : codeOf(escape.slice(1), Boolean(bytes));
    if (escape === undefined || code === undefined) throw unrecognized(start, source.slice(start, at + 2));
    parts.push(source.slice(from, at), code);
    from = at += escape.length;
  }
  parts.push(source.slice(from, at));
  const value = bytes
    ? new Uint8Array(
        Buffer.concat(parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : Buffer.of(part)))),
      )
    : parts.map((part) => (typeof part === 'string' ? part : String.fromCodePoint(part))).join('');
  return { kind: 'literal', text: source.slice(start, at + quote.length), at: start, value };
}

/** Undefined for what is no Unicode scalar value, and for a Unicode escape in bytes. */
function codeOf(escape: string, inBytes: boolean): number | undefined {
  if (escape.length === 1) return CONTROLS[escape] ?? escape.charCodeAt(0);
  if (/^\d/.test(escape)) return Number.parseInt(escape, 8);
  if (inBytes && /^u/i.test(escape)) return undefined;
  const code = Number.parseInt(escape.slice(1), 16);
  return code > 0x10ffff || (code >= 0xd800 && code <= 0xdfff) ? undefined : code;
}
