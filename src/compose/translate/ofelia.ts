/** The labels of Ofelia, a scheduler for Docker: `ofelia.KIND.NAME.SETTING`. */
import { isTimeZone } from '../../api/cron.js';
import { quote } from '../problems.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';
import { parseNote } from './names.js';
import { scheduleFault, wordsIn, type CommandJob, type Timing } from './timing.js';

export const isOfelia = (service: Field): boolean => /(^|\/)ofelia([:@]|$)/.test(service.get('image').text() ?? '');

const TARGET = 'container';
const KNOWN = ['schedule', 'command', 'user', TARGET, 'no-overlap', 'tty', 'environment'];

function groupsOf(service: Field) {
  const labels = service
    .get('labels')
    .entries()
    .map(([key, field]) => ({ parts: key.split('.'), field }))
    .filter(({ parts }) => parts[0] === 'ofelia' && parts.length === 4);
  return Array.from(Map.groupBy(labels, ({ parts }) => `${parts[1]}.${parts[2]}`).values(), (own) => ({
    kind: own[0]?.parts[1],
    name: own[0]?.parts[2] ?? '',
    settings: new Map(own.map(({ parts, field }) => [parts[3] ?? '', field])),
  }));
}

/** Ofelia's schedules may begin with seconds. */
function timingIn(field: Field, timeZone: string | undefined): Timing | undefined {
  const words = field.required().trim().split(/\s+/);
  const schedule = (words.length === 6 && /^\d+$/.test(words[0] ?? '') ? words.slice(1) : words).join(' ');
  const fault = scheduleFault(schedule);
  if (fault === undefined) return { schedule, ...(timeZone && isTimeZone(timeZone) && { timeZone }) };
  field.warnOfData(
    `this job does not run: ${quote(words.join(' '))}: ${words.length === 6 ? 'it repeats within a minute' : fault}`,
  );
  return undefined;
}

/** One `NAME=VALUE`, or a list of them as JSON. */
function withVariables(field: Field | undefined, words: readonly string[]): string[] {
  if (!field) return [...words];
  const list = parseNote(field.required());
  const variables: unknown[] = Array.isArray(list) ? list : [field.required()];
  const isVariable = (one: unknown): one is string => typeof one === 'string' && /^\w+=/.test(one);
  if (!variables.every(isVariable)) throw field.error('it must be NAME=VALUE, or a list of them as JSON');
  return ['env', ...variables, ...words];
}

/** The commands that run inside this service: by its own labels, or by those of Ofelia's service that name it. */
export function ofeliaJobs(draft: Draft): CommandJob[] {
  const { service, key, context } = draft;
  const schedulers = context.root
    .get('services')
    .entries()
    .flatMap(([, one]) => (isOfelia(one) ? [one] : []));
  const timeZone = schedulers[0]?.get('environment').get('TZ').text();
  const namesOf = (name: string, one: Field) => [
    one.get('container_name').text(),
    name,
    `${context.project.name}-${name}-1`,
  ];
  const targetOf = (settings: ReadonlyMap<string, Field>) =>
    context.root
      .get('services')
      .entries()
      .find(([name, one]) => namesOf(name, one).includes(settings.get(TARGET)?.text() ?? ''))?.[0];
  if (isOfelia(service)) {
    service.warn("skein runs the job-exec jobs in this project's labels itself, so you can remove this service");
    for (const { kind, settings } of groupsOf(service).filter(
      (one) => one.kind !== 'job-exec' || !targetOf(one.settings),
    ))
      settings
        .get('schedule')
        ?.warnOfData(
          `this job does not run: ${kind === 'job-exec' ? 'it names no service' : 'make it a service with x-skein.schedule'}`,
        );
    return [];
  }
  const isEnabled = service.get('labels').get('ofelia.enabled').text() === 'true';
  const named = schedulers.flatMap(groupsOf).filter(({ settings }) => targetOf(settings) === key);
  return [...(isEnabled ? groupsOf(service) : []), ...named].flatMap(({ kind, name, settings }) => {
    const [field, command] = [settings.get('schedule'), settings.get('command')];
    const schedule = kind === 'job-exec' && field && timingIn(field, timeZone);
    if (!schedule || !command) return [];
    for (const [setting, other] of settings) if (!KNOWN.includes(setting)) other.warn('has no effect');
    // Ofelia runs commands as root, whoever runs the container. Here that has to be asked for.
    return [
      {
        name,
        schedule,
        words: withVariables(settings.get('environment'), wordsIn(command)),
        user: settings.get('user')?.text(),
        field,
      },
    ];
  });
}
