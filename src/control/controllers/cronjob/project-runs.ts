/** What the scheduled jobs of Compose projects have beyond other CronJobs (ADR 90). Pure. */
import { rfc3339 } from '../../../base/clock.js';
import type { Stored } from '../../../api/object.js';
import { STOPPED } from '../../../api/skein/compose-labels.js';
import { QUEUED, SCHEDULED_SINCE, scheduledSinceMs, settingsOf, runOf } from '../../../api/skein/scheduled-jobs.js';
import type { CronJob, Job } from '../../../api/types/batch-v1.js';
import { isFinished } from '../job/conditions.js';

export const isQueued = ({ metadata, spec }: Job): boolean =>
  metadata.annotations?.[QUEUED] !== undefined && spec?.suspend === true;

/** The annotation to write if the schedule is new, changed or resumed. */
export function newSince(cronJob: Stored<CronJob>, nowMs: number): Record<string, string> | undefined {
  // A clock that was ahead must not hold the schedule back.
  const markMs = scheduledSinceMs({ ...cronJob, status: {} });
  if (markMs !== undefined && markMs <= nowMs) return undefined;
  return { [SCHEDULED_SINCE]: `${rfc3339(nowMs)} ${settingsOf(cronJob)}` };
}

export interface RunsPlan {
  /** `skein stop` ends them. */
  readonly ended: readonly Stored<Job>[];
  /** Those that are under way, including `resumed`. */
  readonly running: readonly Stored<Job>[];
  readonly resumed?: Stored<Job> | undefined;
}

/** `active` has the uids in the CronJob's status, which may name a Job that the cache lacks. */
export function planRuns(cronJob: Stored<CronJob>, jobs: readonly Stored<Job>[], active: readonly unknown[]): RunsPlan {
  const open = jobs.filter((job) => !isFinished(job));
  if (cronJob.metadata.annotations?.[STOPPED] !== undefined) return { ended: open, running: [] };
  const running = open.filter((job) => !isQueued(job));
  if (running.length > 0) return { ended: [], running };
  const queued = open.toSorted((a, b) => runOf(a).startedMs - runOf(b).startedMs);
  const resumed = active.length === 0 ? queued[0] : queued.find(({ metadata }) => active.includes(metadata.uid));
  return { ended: [], running: resumed ? [resumed] : [], resumed };
}
