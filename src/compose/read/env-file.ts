/** `.env` and `env_file` in Docker Compose's syntax. Messages never show a value, which may be a password. */
import { errorAt, type Place } from '../problems.js';
import { interpolate, type Scope } from './interpolation.js';

const ESCAPES: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '\\': '\\',
  '"': '"',
  $: '$$',
};

const unescaped = (text: string) =>
  text.replaceAll(
    /\\(0[0-3][0-7]{2}|[abfnrtv\\"$])/g,
    (_, code: string) => ESCAPES[code] ?? String.fromCodePoint(Number.parseInt(code, 8)),
  );

class Reader {
  private offset = 0;
  private line = 1;

  constructor(
    private readonly text: string,
    private readonly file: string,
  ) {}

  get at(): Place {
    return { file: this.file, line: this.line };
  }

  get next(): string | undefined {
    return this.text[this.offset];
  }

  /** Consumes what a sticky pattern matches here. */
  take(pattern: RegExp): string {
    pattern.lastIndex = this.offset;
    const found = pattern.exec(this.text)?.[0] ?? '';
    this.offset += found.length;
    for (let i = found.indexOf('\n'); i >= 0; i = found.indexOf('\n', i + 1)) this.line++;
    return found;
  }

  /** Up to the closing quote, which may be on a later line. A backslash protects a quote. */
  quoted(): string {
    const { at } = this;
    const mark = this.take(/./y);
    let value = '';
    for (;;) {
      value += this.take(/[^\\'"]*/y);
      const token = this.take(/\\?[^]/y);
      if (token === '') throw errorAt(at, 'a quoted value has no closing quote');
      if (token === mark) return value;
      value += token === `\\${mark}` ? mark : token;
    }
  }
}

function readValue(reader: Reader, scope: Scope): string {
  const { at, next } = reader;
  if (next === "'") return reader.quoted();
  if (next === '"') return interpolate(unescaped(reader.quoted()), at, scope);
  const [value = ''] = reader.take(/[^\n]*/y).split(' #', 1);
  return interpolate(value.trimEnd(), at, scope);
}

/**
 * Variables in values come from the scope first, then from earlier lines. A name without a value is taken from the
 * scope.
 */
export function readEnvFile(text: string, file: string, scope: Scope): Map<string, string> {
  const found = new Map<string, string>();
  const inner = { ...scope, lookup: (name: string) => scope.lookup(name) ?? found.get(name) };
  const reader = new Reader(text, file);
  for (reader.take(/\s*/y); reader.next !== undefined; reader.take(/\s*/y)) {
    if (reader.take(/#[^\n]*/y) !== '') continue;
    const { at } = reader;
    reader.take(/export[ \t]+/y);
    const name = reader.take(/[\p{L}\p{N}_.[\]-]*/uy);
    reader.take(/[^\S\n]*/y);
    const separator = reader.take(/[^\n]/y);
    if (name === '' || !['', '=', ':'].includes(separator)) throw errorAt(at, 'expected NAME=VALUE');
    reader.take(/[^\S\n]*/y);
    const value = separator === '' ? scope.lookup(name) : readValue(reader, inner);
    if (value !== undefined) found.set(name, value);
  }
  return found;
}

/** `format: raw`: everything after the first `=` is the value. */
export function readRawEnvFile(text: string, { lookup }: Scope): Map<string, string> {
  const found = new Map<string, string>();
  for (const line of text.split('\n').map((one) => one.trimStart())) {
    if (line === '' || line.startsWith('#')) continue;
    const equals = line.indexOf('=');
    const value = equals < 0 ? lookup(line) : line.slice(equals + 1);
    if (value !== undefined) found.set(equals < 0 ? line : line.slice(0, equals), value);
  }
  return found;
}
