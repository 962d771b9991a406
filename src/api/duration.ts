/** Durations in the syntax of Go's `time.ParseDuration`, such as `1h30m` and `-1.5s`. */

const SECOND = 1_000_000_000n;
const UNITS: Readonly<Record<string, bigint>> = {
  d: 86_400n * SECOND,
  h: 3_600n * SECOND,
  m: 60n * SECOND,
  s: SECOND,
  ms: 1_000_000n,
  us: 1_000n,
  µs: 1_000n,
  μs: 1_000n,
  ns: 1n,
};
const MAX_PART_LENGTH = 40;

function lengthOf(text: string): bigint | undefined {
  if (text === '0') return 0n;
  const part = /(\d*)(?:\.(\d*))?(d|h|ms|m|s|us|µs|μs|ns)/y;
  let nanos = 0n;
  do {
    const [whole = '', digits = '', fraction = '', unit = ''] = part.exec(text) ?? [];
    if (digits + fraction === '' || whole.length > MAX_PART_LENGTH) return undefined;
    nanos += (BigInt(digits + fraction) * (UNITS[unit] ?? 0n)) / 10n ** BigInt(fraction.length);
  } while (part.lastIndex < text.length);
  return nanos < 2n ** 63n ? nanos : undefined;
}

/** As Kubernetes and Docker read it, in nanoseconds: it may have a sign, but no days. */
export function exactNanos(text: string): bigint | undefined {
  const nanos = text.includes('d') ? undefined : lengthOf(text.replace(/^[+-]/, ''));
  return nanos && text.startsWith('-') ? -nanos : nanos;
}

export function durationNanos(text: string): number | undefined {
  const nanos = exactNanos(text);
  return nanos === undefined ? undefined : Number(nanos);
}

/** As skein's own flags and settings read it, in milliseconds: it may have days, but no sign. */
export function parseDuration(text: string): number | undefined {
  const nanos = lengthOf(text);
  return nanos === undefined ? undefined : Number(nanos / 1_000n) / 1_000;
}
