/** What a schedule does next. Pure. */
import {
  BACKUP_ANNOTATION,
  DEFAULT_TRIAL_SCHEDULE,
  NEVER,
  type BackupSchedule,
  type Run,
} from '../../../api/backups/resources.js';
import { locationOf } from '../../../api/backups/target.js';
import { isTakenBack } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { scheduleOf, type Schedule } from '../../../api/cron-times.js';

export type RunKind = 'backup' | 'trial';

export type ScheduleStep =
  | { readonly type: 'invalid'; readonly message: string }
  /** The status shows the run as in progress, but this controller is not running it. */
  | { readonly type: 'interrupted'; readonly kind: RunKind; readonly run: Run }
  | { readonly type: 'start'; readonly kind: RunKind; readonly request: string | undefined }
  /** Infinity when nothing is planned. */
  | { readonly type: 'wait'; readonly backupAtMs: number; readonly untilMs: number };

/**
 * The retry delays after the first, second and third consecutive failure. Together they outlast the 30 minutes after
 * which a restic lock is stale.
 */
const RETRY_MS = [1, 10, 30].map((minutes) => minutes * 60_000);

function dueAt(schedule: Schedule, last: Run | undefined, nowMs: number): number {
  const startMs = Date.parse(last?.startTime ?? '');
  if (!last || Number.isNaN(startMs) || isTakenBack(startMs, nowMs)) return nowMs;
  const retryMs = Date.parse(last.endTime ?? '') + (RETRY_MS[(last.failures ?? 0) - 1] ?? Infinity);
  return Math.min(schedule.next(startMs) ?? Infinity, Number.isNaN(retryMs) ? Infinity : retryMs);
}

export function planSchedule({ metadata, spec, status = {} }: BackupSchedule, nowMs: number): ScheduleStep {
  const { lastRun, lastTrial } = status;
  if (lastRun?.result === 'Running') return { type: 'interrupted', kind: 'backup', run: lastRun };
  if (lastTrial?.result === 'Running') return { type: 'interrupted', kind: 'trial', run: lastTrial };
  const { trialSchedule = DEFAULT_TRIAL_SCHEDULE, timeZone, suspend } = spec;
  let backups: Schedule, trials: Schedule | undefined;
  try {
    locationOf(spec.target);
    backups = scheduleOf(spec.schedule, timeZone);
    trials = trialSchedule === NEVER ? undefined : scheduleOf(trialSchedule, timeZone);
  } catch (error) {
    return { type: 'invalid', message: errorText(error) };
  }
  if (backups.next(nowMs) === undefined) return { type: 'invalid', message: 'the schedule names no day that exists' };
  const { [BACKUP_ANNOTATION.run]: run, [BACKUP_ANNOTATION.trial]: trial } = metadata.annotations ?? {};
  const isNew = (request: string | undefined, last: Run | undefined) =>
    request !== undefined && request !== last?.request;
  const backupAtMs = suspend ? Infinity : dueAt(backups, lastRun, nowMs);
  const trialAtMs = suspend || !trials || !status.lastGoodBackup ? Infinity : dueAt(trials, lastTrial, nowMs);
  const isTrialDue = isNew(trial, lastTrial) || trialAtMs <= nowMs;
  // Backups that take longer than their interval are always due, and would leave no turn for a trial.
  const isTrialsTurn = lastRun !== undefined && lastRun.startTime >= (lastTrial?.endTime ?? '');
  if (isNew(run, lastRun) || (backupAtMs <= nowMs && !(isTrialDue && isTrialsTurn)))
    return { type: 'start', kind: 'backup', request: run };
  if (isTrialDue) return { type: 'start', kind: 'trial', request: trial };
  return { type: 'wait', backupAtMs, untilMs: Math.min(backupAtMs, trialAtMs) };
}
