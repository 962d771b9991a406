/** A weekly time window, written as `[DAYS] HH:MM-HH:MM [ZONE]`, such as `Sat,Sun 02:00-05:00 Europe/Berlin`. Pure. */
import { isTimeZone } from '../cron.js';

export interface RebootWindow {
  /** The days on which the window opens; Sunday is 0. */
  readonly days: ReadonlySet<number>;
  /** Minutes after midnight. A window that ends before it starts goes on into the next day. */
  readonly start: number;
  readonly end: number;
  /** Undefined for the machine's own zone. */
  readonly timeZone: string | undefined;
}

const DAYS = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'];
const DAY_MINUTES = 24 * 60;
const TIMES = /^(\d{1,2}):([0-5]\d)-(\d{1,2}):([0-5]\d)$/;
const FORMAT = 'must be [DAYS] HH:MM-HH:MM [ZONE], such as "Sat,Sun 02:00-05:00 Europe/Berlin"';

function daysOf(text: string): Set<number> | undefined {
  const days = new Set<number>();
  for (const range of text.toLowerCase().split(',')) {
    const [first = -1, last = first, ...more] = range.split('-').map((name) => DAYS.indexOf(name));
    if (first < 0 || last < 0 || more.length > 0) return undefined;
    for (let offset = 0; offset <= (last - first + 7) % 7; offset++) days.add((first + offset) % 7);
  }
  return days;
}

/** Returns the window, or what is wrong with the text. */
export function parseRebootWindow(text: string): RebootWindow | string {
  const words = text.trim().split(/\s+/);
  if (TIMES.test(words[0] ?? '')) words.unshift('Sun-Sat');
  const [dayText = '', timeText = '', timeZone, ...more] = words;
  const [days, times] = [daysOf(dayText), TIMES.exec(timeText)];
  if (!days || !times || more.length > 0) return FORMAT;
  const [start, end] = [Number(times[1]) * 60 + Number(times[2]), Number(times[3]) * 60 + Number(times[4])];
  if (start >= DAY_MINUTES || end > DAY_MINUTES) return 'must have times from 00:00 to 24:00';
  if (start === end) return 'must not be empty; 00:00-24:00 is the whole day';
  if (timeZone !== undefined && !isTimeZone(timeZone)) return 'must name a known time zone, such as Europe/Berlin';
  return { days, start, end, timeZone };
}

export function isWindowOpen({ days, start, end, timeZone }: RebootWindow, nowMs: number): boolean {
  const options = { timeZone, weekday: 'short', hour: 'numeric', minute: 'numeric', hourCycle: 'h23' } as const;
  const parts = new Intl.DateTimeFormat('en-US', options).formatToParts(nowMs);
  const part = (name: string) => parts.find(({ type }) => type === name)?.value ?? '';
  const day = DAYS.indexOf(part('weekday').toLowerCase());
  const minute = Number(part('hour')) * 60 + Number(part('minute'));
  if (start < end) return days.has(day) && minute >= start && minute < end;
  return minute >= start ? days.has(day) : minute < end && days.has((day + 6) % 7);
}
