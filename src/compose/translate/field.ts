/** Typed access to a project's tree that records which keys were read, so that none is silently ignored. */
import { durationNanos } from '../../api/duration.js';
import { errorAt, quote, type ComposeError, type Place, type Warn, type WarningKind } from '../problems.js';
import { child, entriesOf, isEntries, isItems, itemsOf, textOf, type Tree } from '../read/tree.js';

const BOOLEANS: ReadonlyMap<string, boolean> = new Map([
  ...['true', 'yes', 'y', 'on'].map((word) => [word, true] as const),
  ...['false', 'no', 'n', 'off'].map((word) => [word, false] as const),
]);

export class Field {
  private readonly children = new Map<string | number, Field>();
  private isSkipped = false;

  constructor(
    private readonly tree: Tree,
    readonly path: readonly (string | number)[],
    private readonly report: Warn,
  ) {}

  get at(): Place {
    return this.tree.at;
  }

  /** `services.web.ports[0]` */
  get name(): string {
    return this.path.map((part, i) => (typeof part === 'number' ? `[${part}]` : i > 0 ? `.${part}` : part)).join('');
  }

  get isSet(): boolean {
    return this.tree.value !== null;
  }

  get isMapping(): boolean {
    return isEntries(this.tree.value);
  }

  has(key: string): boolean {
    return child(this.tree, key) !== undefined;
  }

  /** A missing key reads as null. */
  get(key: string): Field {
    return this.below(key, entriesOf(this.tree, this.name).get(key) ?? { at: this.at, value: null });
  }

  entries(): [string, Field][] {
    return Array.from(entriesOf(this.tree, this.name), ([key, tree]) => [key, this.below(key, tree)]);
  }

  items(): Field[] {
    return itemsOf(this.tree, this.name).map((tree, index) => this.below(index, tree));
  }

  /** The items of a list, or the value itself. */
  oneOrMore(): Field[] {
    return isItems(this.tree.value) || !this.isSet ? this.items() : [this];
  }

  text(): string | undefined {
    return this.isSet ? textOf(this.tree, this.name) : undefined;
  }

  required(): string {
    const text = this.text();
    if (!text) throw this.error('a value is required');
    return text;
  }

  texts(): string[] {
    return this.items().map((item) => item.text() ?? '');
  }

  choice<const T extends string>(...choices: readonly T[]): T | undefined {
    return this.parsed(`one of ${choices.join(', ')}`, (text) => choices.find((one) => one === text));
  }

  flag(): boolean | undefined {
    return this.parsed('true or false', (text) => BOOLEANS.get(text.toLowerCase()));
  }

  number(): number | undefined {
    return this.parsed('a number', (text) =>
      /^[\d.]{1,20}$/.test(text) && Number(text) >= 0 ? Number(text) : undefined,
    );
  }

  integer(lowest = 0, highest = 2 ** 31 - 1): number | undefined {
    const fits = (text: string) => /^\d+$/.test(text) && Number(text) >= lowest && Number(text) <= highest;
    return this.parsed(`a whole number from ${lowest} to ${highest}`, (text) =>
      fits(text) ? Number(text) : undefined,
    );
  }

  /** Permission bits: a number, or octal digits in a string. */
  mode(highest = 0o777): number | undefined {
    if (typeof this.tree.value === 'number') return this.integer(0, highest);
    return this.parsed('a file mode such as 0440', (text) => {
      const bits = Number.parseInt(/^0?o?([0-7]{3,4})$/.exec(text)?.[1] ?? '', 8);
      return bits <= highest ? bits : undefined;
    });
  }

  /** Rounded up. */
  seconds(): number | undefined {
    return this.parsed('a duration such as 30s', (text) => {
      const nanos = durationNanos(text);
      return nanos === undefined || nanos < 0 ? undefined : Math.ceil(nanos / 1e9);
    });
  }

  bytes(): number | undefined {
    return this.parsed('a size such as 512m', bytesOf);
  }

  /** Everything below counts as read. */
  skip(): void {
    this.isSkipped = true;
  }

  warn(text: string, kind: WarningKind = 'difference'): void {
    this.report(this.at, `${this.name}: ${text}`, { key: this.name, kind });
  }

  warnOfData(text: string): void {
    this.warn(text, 'data');
  }

  error(text: string): ComposeError {
    return errorAt(this.at, `${this.name}: ${text}`);
  }

  /** The keys that were never read, except extensions of other tools. */
  unread(): Field[] {
    const { value } = this.tree;
    if (this.isSkipped || !(isEntries(value) || isItems(value))) return [];
    return [...value.entries()].flatMap(([key, tree]) => {
      const known = this.children.get(key);
      if (known) return known.unread();
      const isForeign = typeof key === 'string' && key.startsWith('x-') && key !== 'x-skein';
      return isForeign ? [] : [new Field(tree, [...this.path, key], this.report)];
    });
  }

  private parsed<T>(expected: string, parse: (text: string) => T | undefined): T | undefined {
    const text = this.text();
    if (text === undefined) return undefined;
    const value = parse(text);
    if (value === undefined) throw this.error(`${quote(text)} is not ${expected}`);
    return value;
  }

  private below(key: string | number, tree: Tree): Field {
    const field = this.children.get(key) ?? new Field(tree, [...this.path, key], this.report);
    this.children.set(key, field);
    return field;
  }
}

/** Docker's sizes, whose units are all powers of 1,024. */
export function bytesOf(text: string): number | undefined {
  const [, amount, unit = ''] = /^([\d.]{1,20}) ?([kmgt]?)i?b?$/.exec(text.toLowerCase()) ?? [];
  const bytes = Math.floor(Number(amount) * 1024 ** (unit === '' ? 0 : 'kmgt'.indexOf(unit) + 1));
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** Formats a size as a Kubernetes quantity. */
export function sizeText(bytes: number): string {
  const power = [4, 3, 2, 1].find((one) => bytes > 0 && bytes % 1024 ** one === 0);
  return power === undefined ? String(bytes) : `${bytes / 1024 ** power}${'KMGT'[power - 1]}i`;
}
