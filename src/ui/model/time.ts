/** Formats durations as kubectl formats ages. */

const UNITS = [
  ['y', 365 * 86_400],
  ['d', 86_400],
  ['h', 3_600],
  ['m', 60],
  ['s', 1],
] as const;

/** The largest unit, and the next one while the first is small: `45s`, `3m12s`, `5h`, `2d4h`. */
export function durationText(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 120) return `${seconds}s`;
  const i = UNITS.findIndex(([unit, size]) => seconds >= (unit === 'm' ? 1 : 2) * size && seconds >= size);
  const [unit, size] = UNITS[i] ?? UNITS[4];
  const count = Math.floor(seconds / size);
  const next = UNITS[i + 1];
  const rest = next ? Math.floor((seconds % size) / next[1]) : 0;
  return count < 10 && next && rest > 0 ? `${count}${unit}${rest}${next[0]}` : `${count}${unit}`;
}

/** RFC 3339 with whole seconds. */
export const rfc3339 = (ms: number): string => new Date(ms).toISOString().replace(/\.\d{3}Z$/, 'Z');
