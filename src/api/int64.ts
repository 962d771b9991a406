/** 64-bit integers, which a JavaScript number cannot hold beyond 2^53. */

/**
 * The int64 fields of built-in kinds that keep any value, and are typed `number | bigint`. The others stay numbers:
 * validation limits them to 32 bits (user and group ids), or they are set by the server (`generation`) or are options
 * of a request.
 */
export const EXACT_FIELDS: ReadonlySet<string> = new Set([
  ...'activeDeadlineSeconds startingDeadlineSeconds terminationGracePeriodSeconds tolerationSeconds seconds'.split(' '),
  ...'observedGeneration revision sizeBytes'.split(' '),
  ...'maxItems maxLength maxProperties minItems minLength minProperties'.split(' '),
]);

export const isNumeric = (value: unknown): value is number | bigint =>
  typeof value === 'number' || typeof value === 'bigint';

/** Parses like Go's `strconv.ParseInt(text, 10, 64)`; undefined if the text is not such an integer. */
export function parseInt64(text: string | undefined): bigint | undefined {
  if (text === undefined || !/^[+-]?\d+$/.test(text)) return undefined;
  const value = BigInt(text.startsWith('+') ? text.slice(1) : text);
  return BigInt.asIntN(64, value) === value ? value : undefined;
}
