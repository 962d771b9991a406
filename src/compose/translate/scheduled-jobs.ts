/** Scheduled jobs: services with `x-skein.schedule`, and commands inside a service, from `x-skein.jobs` or Ofelia. */
import {
  commandKey,
  IN_SERVICE,
  JOB_NAME,
  STARTING_DEADLINE_SECONDS,
  type JobCommand,
} from '../../api/skein/scheduled-jobs.js';
import type { CronJob } from '../../api/types/batch-v1.js';
import { quote } from '../problems.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';
import { objectName } from './names.js';
import { ofeliaJobs } from './ofelia.js';
import { timingOf, wordsIn, type CommandJob, type Timing } from './timing.js';

const MAX_JOBS = 50;
const KEPT_RUNS = 3;

interface Wish {
  readonly name: string;
  /** The name by which the user knows it. */
  readonly job: string;
  readonly schedule: Timing;
  readonly spec: object;
  readonly notes?: Record<string, string>;
}

export function cronJobOf(draft: Draft, { name, job, schedule, spec, notes }: Wish): CronJob {
  const { labels, annotations } = draft.metadata(name, { [JOB_NAME]: job });
  return {
    apiVersion: 'batch/v1',
    kind: 'CronJob',
    metadata: draft.metadata(name, { ...notes, ...annotations }),
    spec: {
      ...schedule,
      // A preview would repeat what production does, such as sending mail.
      ...(draft.context.project.isPreview && { suspend: true }),
      concurrencyPolicy: 'Forbid',
      startingDeadlineSeconds: STARTING_DEADLINE_SECONDS,
      successfulJobsHistoryLimit: KEPT_RUNS,
      failedJobsHistoryLimit: KEPT_RUNS,
      jobTemplate: { metadata: { labels, annotations }, spec },
    },
  } as CronJob;
}

function writtenJob([name, field]: [string, Field]): CommandJob {
  const [schedule, command] = [timingOf(field), field.get('command')];
  if (!schedule) throw field.error('it needs a schedule');
  const words = command.oneOrMore()[0] === command ? wordsIn(command) : command.texts();
  return { name, schedule, words, user: field.get('user').text(), field };
}

/**
 * The commands are among the container's hidden words. So whoever may create a Job can run only what the service's
 * own definition has, and a viewer sees no password. A scheduled job has them only from the service that it extends.
 */
export function addCommandJobs(draft: Draft): void {
  const written = draft.service.get('x-skein').get('jobs');
  if (draft.run.schedule) return written.skip();
  const jobs = [...written.entries().map(writtenJob), ...ofeliaJobs(draft)];
  if (jobs.length > MAX_JOBS) throw draft.service.error(`it has more than ${MAX_JOBS} scheduled commands`);
  for (const { name: key, schedule, words, user, field } of jobs) {
    const job = objectName(key);
    if (draft.run.isJob) throw field.error('the service runs to completion, so nothing can be scheduled inside it');
    if (words.length === 0) throw field.error('it needs a command');
    if (draft.words.has(commandKey(job))) throw field.error(`another job of the service is named ${quote(job)} too`);
    draft.words.set(commandKey(job), JSON.stringify({ words, user } satisfies JobCommand));
    const containers = [{ name: draft.name, image: 'none', args: [job] }];
    const spec = { managedBy: IN_SERVICE, template: { spec: { restartPolicy: 'Never', containers } } };
    draft.add(
      cronJobOf(draft, { name: objectName(`${draft.name}-${job}`), job: `${draft.key}/${job}`, schedule, spec }),
    );
  }
}
