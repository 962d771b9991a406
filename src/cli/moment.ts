/** The times that `--since` and `--until` take. Those without an offset are local. */
import { parseDuration } from '../api/duration.js';
import { UsageError } from './failure.js';
import { printable } from './printers/printable.js';

const DAYS_BACK: Readonly<Record<string, number>> = { today: 0, yesterday: 1 };

function localMs(text: string, nowMs: number): number {
  const [, day, time] =
    /^(today|yesterday|\d{4}-\d\d-\d\d)?[T ]?(\d\d?:\d\d(?::\d\d(?:\.\d{1,9})?)?)?$/.exec(text) ?? [];
  if ((day ?? time) === undefined) return NaN;
  const [hours = 0, minutes = 0, seconds = 0] = time?.split(':').map(Number) ?? [];
  const back = day === undefined ? 0 : DAYS_BACK[day];
  const date = new Date(back === undefined ? `${day}T12:00` : nowMs);
  if (hours > 23 || minutes > 59 || seconds >= 60 || (back === undefined && date.getDate() !== Number(day?.slice(8))))
    return NaN;
  const on = (days: number) =>
    new Date(date.getFullYear(), date.getMonth(), date.getDate() - days, hours, minutes).getTime() + seconds * 1000;
  // A time alone is the last one that has passed.
  return on(back ?? 0) > nowMs && day === undefined ? on(1) : on(back ?? 0);
}

export function momentOf(flag: string, text: string, nowMs: number): number {
  const agoMs = parseDuration(text);
  if (agoMs !== undefined) return Math.max(0, nowMs - agoMs);
  // Docker takes seconds since 1970.
  if (/^\d{9,11}(?:\.\d{1,9})?$/.test(text)) return Number(text) * 1000;
  const hasOffset = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?(?:Z|[+-]\d\d:\d\d)$/.test(text);
  const atMs = hasOffset ? Date.parse(text.replace(' ', 'T')) : localMs(text, nowMs);
  if (atMs >= 0) return atMs;
  throw new UsageError(
    `${flag}: "${printable(text)}" is not a duration such as 5m or 2d, or a time such as 03:00, yesterday or "2027-01-31 03:00"`,
  );
}

/** `2027-01-31 03:00`, in the local time zone. */
export const localText = (ms: number): string =>
  new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 16).replace('T', ' ');
