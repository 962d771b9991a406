/**
 * JSON that keeps every 64-bit integer exact.
 *
 * An integer is a `bigint` only if it fits in an int64 and a JavaScript number would be written back with other digits.
 * Every other number stays a `number`, so equal texts give equal values, and whatever `JSON.stringify` wrote reads back
 * without any bigint. Values without such integers go through the native parser and serializer alone.
 */

/** The largest number that is still written as an int64. */
const MAX_ROUNDED = 2 ** 63 - 1024;

/** The nearest number that Go's decoder accepts as an int64. */
export const roundedInt64 = (value: number | bigint): number =>
  Math.max(-MAX_ROUNDED, Math.min(MAX_ROUNDED, Number(value)));

/** The form that an integer has in a parsed value. Beyond 64 bits it is a float, as in Go. */
export function jsonInteger(value: bigint): number | bigint {
  const rounded = Number(value);
  return BigInt.asIntN(64, value) !== value || String(rounded) === String(value) ? rounded : value;
}

/** The integer that a parsed value represents: beyond 2^53 that is its decimal digits, not its binary value. */
export const exactInteger = (value: number | bigint): bigint =>
  typeof value === 'number' && !Number.isSafeInteger(value) && Math.abs(value) < 1e21
    ? BigInt(String(value))
    : BigInt(value);

/** Integers with fewer digits are always exact. */
const LONG_DIGITS = 16;
const isDigit = (code: number) => code >= 0x30 && code <= 0x39;

/** Whether the text may hold a long integer. Any run of 16 digits covers one of the characters that this samples. */
function mayHaveLongInteger(text: string): boolean {
  for (let at = LONG_DIGITS - 1; at < text.length; at += LONG_DIGITS) {
    if (!isDigit(text.charCodeAt(at))) continue;
    let start = at;
    while (isDigit(text.charCodeAt(start - 1))) start--;
    while (isDigit(text.charCodeAt(at + 1))) at++;
    if (at + 1 - start >= LONG_DIGITS && !/["\w.]/.test(text.charAt(start - 1))) return true;
  }
  return false;
}

/** Valid JSON with quotes around each integer that needs a bigint. */
function quoteLongIntegers(json: string): string {
  let inString = false;
  return json.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') inString = !inString;
    const isLong = !inString && /^-?\d{16,19}$/.test(token) && typeof jsonInteger(BigInt(token)) === 'bigint';
    return isLong ? `"${token}"` : token;
  });
}

/** Puts a bigint wherever `plain` has a number and `quoted` a string. */
function restoreIntegers(plain: unknown, quoted: unknown): unknown {
  const root = { value: plain };
  const pending = [[root, { value: quoted }]] as [Record<string, unknown>, Record<string, unknown>][];
  for (const [target, source] of pending) {
    for (const [key, value] of Object.entries(target)) {
      const other = source[key];
      if (typeof value === 'number' && typeof other === 'string') target[key] = BigInt(other);
      else if (typeof value === 'object' && value !== null) pending.push([value as never, other as never]);
    }
  }
  return root.value;
}

/** `JSON.parse` with exact integers. */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!mayHaveLongInteger(text)) return value;
  const quoted = quoteLongIntegers(text);
  return quoted.length === text.length ? value : restoreIntegers(value, JSON.parse(quoted));
}

let bigintsWritten = 0;

/**
 * `JSON.stringify` throws on a bigint, which would let one field of a user's object fail every log line, hash and cache
 * key made from that object. With this it writes the nearest number, and {@link stringifyJson} learns that it has to
 * take the exact path.
 */
Object.defineProperty(BigInt.prototype, 'toJSON', {
  configurable: true,
  writable: true,
  value(this: bigint) {
    bigintsWritten++;
    return roundedInt64(this);
  },
});

function writeExactly(value: unknown, indent: string, margin: string): string | undefined {
  if (typeof value === 'bigint') return String(value);
  if (typeof value !== 'object' || value === null || typeof (value as { toJSON?: unknown }).toJSON === 'function')
    return JSON.stringify(value);
  const inner = margin + indent;
  const isList = Array.isArray(value);
  const items = isList
    ? value.map((item) => writeExactly(item, indent, inner) ?? 'null')
    : Object.entries(value).flatMap(([key, item]) => {
        const text = writeExactly(item, indent, inner);
        return text === undefined ? [] : `${JSON.stringify(key)}:${indent && ' '}${text}`;
      });
  const body = items.length === 0 ? '' : `${inner}${items.join(`,${inner}`)}${margin}`;
  return isList ? `[${body}]` : `{${body}}`;
}

/** `JSON.stringify` with exact integers. */
export function stringifyJson(value: unknown, indent = 0): string {
  const before = bigintsWritten;
  const text = JSON.stringify(value, undefined, indent);
  return bigintsWritten === before ? text : (writeExactly(value, ' '.repeat(indent), indent > 0 ? '\n' : '') ?? text);
}
