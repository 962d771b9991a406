/** Scheduled jobs of projects whose last run has failed, or whose time has passed without a run. Pure. */
import { rfc3339 } from '../../base/clock.js';
import { controllerOf, type Stored } from '../object.js';
import { PROJECT_ANNOTATION, SERVICE_LABEL } from '../skein/compose-labels.js';
import { dueMs, isInService, jobNameOf, runsOf, STARTING_DEADLINE_SECONDS } from '../skein/scheduled-jobs.js';
import type { CronJob, Job } from '../types/batch-v1.js';
import { problem, subjectOf, type Problem } from './problem.js';
import { projectFlags } from '../skein/compose-names.js';

export function scheduledJobProblems(cronJobs: readonly Stored<CronJob>[], all: readonly Stored<Job>[], nowMs: number) {
  const jobs = Map.groupBy(all, (job) => controllerOf(job)?.uid);
  return cronJobs.flatMap((cronJob): Problem[] => {
    const { uid, namespace, annotations, labels } = cronJob.metadata;
    const runs = runsOf(cronJob, jobs.get(uid) ?? []);
    const skein = `skein ${projectFlags(annotations?.[PROJECT_ANNOTATION] ?? '', namespace)}`;
    const [name, service] = [jobNameOf(cronJob), labels?.[SERVICE_LABEL]];
    // Waiting does not help: the next run may be a day away.
    const common = { about: subjectOf('CronJob', cronJob), severity: 'critical', afterMs: 0 } as const;
    const found: Problem[] = [];
    const last = runs.find(({ endedMs }) => endedMs !== undefined);
    if (last?.state === 'failed')
      found.push(
        problem({
          ...common,
          rule: 'ScheduledRunFailed',
          summary: 'has failed in its last run',
          cause: `The run of ${rfc3339(last.startedMs)} ended with an error.`,
          message: isInService(cronJob) ? last.message : undefined,
          remedy: `See \`${skein} logs ${service}\`. After a fix, \`${skein} run ${name}\` runs it now.`,
          sinceMs: last.endedMs,
        }),
      );
    const due = dueMs(cronJob, nowMs) ?? Infinity;
    const isMadeUp = runs.some(({ startedMs }) => startedMs >= due) && !runs.some(({ state }) => state === 'running');
    if (nowMs - due > STARTING_DEADLINE_SECONDS * 1000 && !isMadeUp) {
      const running = runs.find(({ state }) => state === 'running');
      found.push(
        problem({
          ...common,
          rule: 'ScheduledRunMissed',
          summary: 'has missed a run',
          cause: `It was due at ${rfc3339(due)}. ${running ? `The run of ${rfc3339(running.startedMs)} has not ended.` : 'The cluster was down, an earlier run had not ended, or its Job was refused.'}`,
          remedy: running
            ? `See \`${skein} logs ${service}\`. If that run hangs, \`${skein} restart ${service}\` ends it.`
            : `\`${skein} run ${name}\` runs it now.`,
          sinceMs: due,
        }),
      );
    }
    return found;
  });
}
