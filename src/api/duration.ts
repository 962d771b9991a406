/** Durations in the syntax of Go's `time.ParseDuration`, such as `1h30m` and `-1.5s`. */

const UNIT_NANOS: Readonly<Record<string, number>> = { h: 3.6e12, m: 6e10, s: 1e9, ms: 1e6, us: 1e3, µs: 1e3, ns: 1 };

/** The length in nanoseconds; undefined if the text is not a duration. */
export function durationNanos(text: string): number | undefined {
  const body = text.replace(/^[+-]/, '');
  if (body === '0') return 0;
  const part = /(\d+(?:\.\d*)?|\.\d+)(h|ms|m|s|us|µs|ns)/y;
  let nanos = 0;
  do {
    const [, amount, unit = ''] = part.exec(body) ?? [];
    if (amount === undefined) return undefined;
    nanos += Number(amount) * (UNIT_NANOS[unit] ?? 0);
  } while (part.lastIndex < body.length);
  return Math.round(text.startsWith('-') ? -nanos : nanos);
}
