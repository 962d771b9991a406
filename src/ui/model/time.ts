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

/** The date and time in the browser's language and time zone. */
export const localTime = (time: string): string => new Date(time).toLocaleString();

/** Peers write the times in their messages in UTC. The value of a command's flag stays, so that it can be typed. */
export const withLocalTimes = (text: string): string =>
  text.replaceAll(/(?<!--[a-z]{2,10}[ =])\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?Z\b/g, (time) =>
    Number.isNaN(Date.parse(time)) ? time : localTime(time),
  );

/** `HH:MM:SS.mmm` in the browser's time zone. A log has too many lines for `toLocaleTimeString`. */
export function timeOfDay(time: string): string {
  const date = new Date(time);
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toJSON()?.slice(11, 23) ?? '';
}
