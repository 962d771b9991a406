/**
 * The scheduled jobs of a Compose project (ADR 90). Each is a CronJob with the project's label. Its runs are pods, or
 * commands inside a service's running container. Pure.
 */
import { scheduleOf } from '../cron-times.js';
import { controllerOf, type DeepReadonly, type KubeObject, type Stored } from '../object.js';
import type { CronJob, Job } from '../types/batch-v1.js';
import { PROJECT_LABEL } from './compose-labels.js';

/** The `managedBy` of a Job that is a command inside a service. Its one container names that of the service. */
export const IN_SERVICE = 'compose.skein.dev/in-service';
/** On a CronJob and its Jobs: the name by which the user knows it. */
export const JOB_NAME = 'compose.skein.dev/job';
/** On a suspended Job of `skein run`: the CronJob's controller resumes it when no other run is under way. */
export const QUEUED = 'compose.skein.dev/queued';
/** On a finished command inside a service: the end of its output, with a time before each line. */
export const OUTPUT = 'compose.skein.dev/output';
/** On a CronJob: `TIME SETTINGS`. Times before its schedule was changed or resumed are neither run nor missed. */
export const SCHEDULED_SINCE = 'compose.skein.dev/scheduled-since';
/** A run that cannot begin within this time is missed. */
export const STARTING_DEADLINE_SECONDS = 600;

/** The key of a command among the hidden words of its service's container. The value is a {@link JobCommand}. */
export const commandKey = (job: string): string => `job.${job}`;

export interface JobCommand {
  readonly words: readonly string[];
  readonly user?: string | undefined;
}

export const isScheduledJob = (object: KubeObject): boolean => object.metadata.labels?.[PROJECT_LABEL] !== undefined;

export const isInService = ({ kind, spec }: KubeObject): boolean =>
  kind === 'CronJob' && (spec as CronJob['spec'])?.jobTemplate.spec?.managedBy === IN_SERVICE;

export const jobNameOf = ({ metadata }: KubeObject): string => metadata.annotations?.[JOB_NAME] ?? metadata.name ?? '';

export const settingsOf = ({ spec }: DeepReadonly<CronJob>): string =>
  [spec?.suspend ? 'suspended' : 'active', spec?.timeZone ?? 'UTC', spec?.schedule].join(' ');

/** Undefined until the controller has seen these settings. */
export function scheduledSinceMs(cronJob: DeepReadonly<CronJob>): number | undefined {
  const [time = '', ...settings] = (cronJob.metadata.annotations?.[SCHEDULED_SINCE] ?? '').split(' ');
  const sinceMs = settings.join(' ') === settingsOf(cronJob) ? Date.parse(time) : NaN;
  return Number.isNaN(sinceMs) ? undefined : Math.max(sinceMs, Date.parse(cronJob.status?.lastScheduleTime ?? '') || 0);
}

/** The first time of the schedule after this one. Undefined if there is none, or the CronJob is suspended. */
export function runAfter({ spec }: DeepReadonly<CronJob>, ms: number): number | undefined {
  if (!spec || spec.suspend) return undefined;
  try {
    return scheduleOf(spec.schedule, spec.timeZone).next(ms);
  } catch {
    // The controller reports a schedule or a time zone that it cannot read.
    return undefined;
  }
}

/** The time of the next run, which is in the past if that is late. */
export const dueMs = (cronJob: DeepReadonly<CronJob>, nowMs: number): number | undefined =>
  runAfter(cronJob, scheduledSinceMs(cronJob) ?? nowMs);

export function nextRunMs(cronJob: DeepReadonly<CronJob>, nowMs: number): number | undefined {
  const due = dueMs(cronJob, nowMs);
  return due !== undefined && due <= nowMs ? runAfter(cronJob, nowMs) : due;
}

export interface JobRun {
  readonly name: string;
  readonly state: 'queued' | 'running' | 'succeeded' | 'failed';
  readonly startedMs: number;
  readonly endedMs: number | undefined;
  readonly message: string | undefined;
}

export function runOf({ metadata, spec, status }: DeepReadonly<Job>): JobRun {
  const end = status?.conditions?.find((one) => ['Complete', 'Failed'].includes(one.type) && one.status === 'True');
  return {
    name: metadata.name ?? '',
    state: end ? (end.type === 'Failed' ? 'failed' : 'succeeded') : spec?.suspend ? 'queued' : 'running',
    startedMs: Date.parse(status?.startTime ?? metadata.creationTimestamp ?? ''),
    endedMs: end && Date.parse(end.lastTransitionTime ?? ''),
    message: end?.message,
  };
}

/** The runs that are kept, the newest first. */
export const runsOf = ({ metadata }: KubeObject, jobs: readonly Job[]): JobRun[] =>
  jobs
    .filter((job) => controllerOf(job)?.uid === metadata.uid)
    .map(runOf)
    .toSorted((a, b) => b.startedMs - a.startedMs || (b.endedMs ?? Infinity) - (a.endedMs ?? Infinity) || 0);

/** A run outside the schedule. */
export function manualRun({ metadata: { namespace, name, uid }, spec }: Stored<CronJob>, suffix: string): Job {
  const { metadata: { labels = {}, annotations } = {}, spec: own } = spec?.jobTemplate ?? {};
  const owner = { apiVersion: 'batch/v1', kind: 'CronJob', name, uid, controller: true, blockOwnerDeletion: true };
  return {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: {
      namespace,
      name: `${name}-run-${suffix}`,
      labels,
      annotations: { ...annotations, [QUEUED]: 'true' },
      ownerReferences: [owner],
    },
    ...(own && { spec: { ...own, suspend: true } }),
  };
}
