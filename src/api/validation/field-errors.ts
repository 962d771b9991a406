/** Collects the errors of one validation, worded as apimachinery's `field.Error`. */
import { stringifyJson } from '../../base/json.js';
import type { FieldError } from '../errors.js';
import type { NameCheck } from '../names.js';

const quote = (text: string) => JSON.stringify(text);

/** A value as Go's error text shows it. */
function shown(value: unknown): string {
  if (typeof value === 'string') return quote(value);
  if (value === undefined || value === null) return 'null';
  return stringifyJson(value);
}

/** A rule may find fault with each part of a value. Quoting all of it each time would take quadratic memory. */
const MAX_QUOTES = 10;
const SHORT_VALUE = 64;

export class FieldErrors {
  readonly list: FieldError[] = [];
  private last: { readonly field: string; readonly value: unknown; readonly text: string; quotes: number } | undefined;
  private omitted = 0;

  /** Whether `check` adds no error. */
  passes(check: () => void): boolean {
    const before = this.list.length + this.omitted;
    check();
    return this.list.length + this.omitted === before;
  }

  required(field: string, detail = ''): void {
    this.list.push({ type: 'FieldValueRequired', field, message: `Required value${detail && `: ${detail}`}` });
  }

  invalid(field: string, value: unknown, detail: string): void {
    if (this.last?.field !== field || this.last.value !== value)
      this.last = { field, value, text: shown(value), quotes: 0 };
    if (++this.last.quotes > MAX_QUOTES && this.last.text.length > SHORT_VALUE) this.omitted++;
    else this.invalidText(field, this.last.text, detail);
  }

  /** Like `invalid`, with the value's text given. */
  invalidText(field: string, text: string, detail: string): void {
    this.list.push({ type: 'FieldValueInvalid', field, message: `Invalid value: ${text}: ${detail}` });
  }

  immutable(field: string, value: unknown): void {
    this.invalid(field, value, 'field is immutable');
  }

  notSupported(field: string, value: unknown, supported: readonly string[]): void {
    this.list.push({
      type: 'FieldValueNotSupported',
      field,
      message: `Unsupported value: ${shown(value)}: supported values: ${supported.map(quote).join(', ')}`,
    });
  }

  duplicate(field: string, value: unknown, detail = ''): void {
    const message = `Duplicate value: ${shown(value)}${detail && `: ${detail}`}`;
    this.list.push({ type: 'FieldValueDuplicate', field, message });
  }

  /** Reports every value that occurred before; `fieldOf` gets its index. */
  unique(values: readonly unknown[], fieldOf: (index: number) => string): void {
    const seen = new Set<unknown>();
    values.forEach((value, index) => {
      if (seen.has(value)) this.duplicate(fieldOf(index), value);
      seen.add(value);
    });
  }

  forbidden(field: string, detail: string): void {
    this.list.push({ type: 'FieldValueForbidden', field, message: `Forbidden: ${detail}` });
  }

  notFound(field: string, value: unknown): void {
    this.list.push({ type: 'FieldValueNotFound', field, message: `Not found: ${shown(value)}` });
  }

  tooLong(field: string, limit: number): void {
    this.list.push({ type: 'FieldValueTooLong', field, message: `Too long: may not be more than ${limit} bytes` });
  }

  tooMany(field: string, actual: number, limit: number): void {
    this.list.push({
      type: 'FieldValueTooMany',
      field,
      message: `Too many: ${actual}: must have at most ${limit} items`,
    });
  }

  /** Runs a syntax check of `names.ts`; one error for each complaint. */
  check(field: string, value: string, rule: NameCheck): void {
    for (const detail of rule(value)) this.invalid(field, value, detail);
  }

  nonNegative(field: string, value: number | bigint | undefined): void {
    if (value !== undefined && value < 0) this.invalid(field, value, 'must be greater than or equal to 0');
  }

  positive(field: string, value: number | bigint | undefined): void {
    if (value !== undefined && value <= 0) this.invalid(field, value, 'must be greater than 0');
  }

  /** Complains about a whole number outside of the bounds, both of which are allowed. */
  between(field: string, value: number | bigint | undefined, low: number, high: number): void {
    if (value !== undefined && (value < low || value > high)) {
      this.invalid(field, value, `must be between ${low} and ${high}, inclusive`);
    }
  }

  /** Reports an error for an absent or empty string; returns whether the string is present. */
  present(field: string, value: string | undefined, detail = ''): value is string {
    if (value) return true;
    this.required(field, detail);
    return false;
  }

  /** Checks a text that must be there. */
  requiredName(field: string, value: string | undefined, rule: NameCheck, detail = ''): void {
    if (this.present(field, value, detail)) this.check(field, value, rule);
  }

  /** Checks a text unless it is absent or empty. */
  optionalName(field: string, value: string | undefined, rule: NameCheck): void {
    if (value) this.check(field, value, rule);
  }

  /** Checks a text unless it is absent: an empty one is a value. */
  givenName(field: string, value: string | undefined, rule: NameCheck): void {
    if (value !== undefined) this.check(field, value, rule);
  }

  /** A text out of a set, which must be there. */
  requiredOneOf(field: string, value: string | undefined, supported: readonly string[]): void {
    if (this.present(field, value)) this.oneOf(field, value, supported);
  }

  oneOf(field: string, value: string | undefined, supported: readonly string[]): void {
    if (value !== undefined && !supported.includes(value)) this.notSupported(field, value, supported);
  }
}
