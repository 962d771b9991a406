/** How Go prints values in field errors. */
import { stringifyJson } from '../../base/json.js';

/** `%v` of a number: large ones with an exponent. */
export function goNumber(value: number | bigint): string {
  if (typeof value === 'bigint') return String(value);
  if (Number.isInteger(value) && Math.abs(value) < 1e21) return String(value);
  return String(value).replace(/e([+-])(\d)$/, 'e$10$2');
}

/** `%v` of any JSON value. */
export function goPlain(value: unknown): string {
  if (value === null || value === undefined) return '<nil>';
  if (typeof value === 'number') return goNumber(value);
  if (Array.isArray(value)) return `[${value.map(goPlain).join(' ')}]`;
  if (typeof value !== 'object') return String(value as string | boolean);
  const record = value as Record<string, unknown>;
  const entries = Object.keys(record).toSorted();
  return `map[${entries.map((key) => `${key}:${goPlain(record[key])}`).join(' ')}]`;
}

/** A value behind `Invalid value: `. */
export const goValue = (value: unknown): string =>
  typeof value === 'number' ? goNumber(value) : stringifyJson(value ?? null);
