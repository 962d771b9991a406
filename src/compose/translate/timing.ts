/** When a scheduled job runs, and what it runs. */
import { CronError, isTimeZone, parseCron } from '../../api/cron.js';
import { scheduleOf } from '../../api/cron-times.js';
import { quote } from '../problems.js';
import type { Field } from './field.js';
import { commandWords } from '../read/short-forms.js';
import { type JobCommand } from '../../api/skein/scheduled-jobs.js';

export interface Timing {
  readonly schedule: string;
  readonly timeZone?: string;
}

/** Why the text cannot be a schedule; undefined if it can. */
export function scheduleFault(text: string): string | undefined {
  try {
    const cron = parseCron(text);
    if (cron.kind === 'every' && cron.seconds < 60) return 'runs must be at least a minute apart';
    return scheduleOf(text).next(0) === undefined ? 'there is no such day' : undefined;
  } catch (error) {
    if (error instanceof CronError) return error.message;
    throw error;
  }
}

/** Undefined without a schedule. */
export function timingOf(options: Field, key = 'schedule'): Timing | undefined {
  const [field, zone] = [options.get(key), options.get('timezone')];
  const [schedule, timeZone] = [field.text()?.trim().split(/\s+/).join(' '), zone.text()];
  if (timeZone && (!isTimeZone(timeZone) || /^(?:[+-]|local$)/i.test(timeZone)))
    throw zone.error(`${quote(timeZone)} is not a time zone such as Europe/Berlin`);
  if (!field.isSet) return undefined;
  const fault = scheduleFault(schedule ?? '');
  if (!schedule || fault) throw field.error(`${quote(schedule ?? '')} is not a schedule such as "0 3 * * *": ${fault}`);
  return { schedule, ...(timeZone && { timeZone }) };
}

export interface CommandJob extends JobCommand {
  readonly name: string;
  readonly schedule: Timing;
  readonly field: Field;
}

export const wordsIn = (field: Field): string[] =>
  commandWords(field.required(), field.at, () =>
    field.warn("no shell runs it, so it ends at a shell's operator; write sh -c '…'"),
  );
