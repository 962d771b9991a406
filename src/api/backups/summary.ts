/** What `skein status`, the dashboard and the metrics say about backups. Pure. */
import { oneLine } from '../problems/text.js';
import {
  BACKUP_ANNOTATION,
  isFinished,
  type BackupRestore,
  type BackupSchedule,
  type BackupScheduleStatus,
  type Run,
  type SkippedClaims,
  type UnsavedData,
} from './resources.js';

export interface BackupHealth {
  readonly name: string;
  readonly suspended: boolean;
  /** When the last complete backup began. */
  readonly lastGoodTime?: string | undefined;
  /** The claims that this backup does not hold, although they existed. */
  readonly lastGoodSkipped?: SkippedClaims | undefined;
  readonly lastGoodTrialTime?: string | undefined;
  readonly nextTime?: string | undefined;
  readonly lastResult?: Run['result'] | undefined;
}

const OVERDUE_MS = 3_600_000;

const MAX_SKIPPED = 500;
const CLAIM = 'the claim ';

export const claimText = (name: string): string => `${CLAIM}${name}`;

export const pathText = (path: string): string => `the path ${path}`;

export function skippedClaims(backup: string, unsaved: readonly UnsavedData[]): SkippedClaims {
  const all = unsaved
    .filter((one) => one.isSkipped && one.what.startsWith(CLAIM))
    .map((one) => `${one.namespace}/${one.what.slice(CLAIM.length)}`);
  return { backup, claims: all.slice(0, MAX_SKIPPED), ...(all.length > MAX_SKIPPED && { isPartial: true }) };
}

/** Without a record for that backup, what the last run did not save is the best that is known. */
function skippedByLastGood({ lastGoodBackup = '', lastGoodSkipped, unsaved = [] }: BackupScheduleStatus) {
  return lastGoodSkipped?.backup === lastGoodBackup ? lastGoodSkipped : skippedClaims(lastGoodBackup, unsaved);
}

export const healthOf = ({ metadata, spec, status = {} }: BackupSchedule): BackupHealth => ({
  name: metadata.name ?? '',
  suspended: spec.suspend === true,
  lastGoodTime: status.lastGoodTime,
  lastGoodSkipped: skippedByLastGood(status),
  lastGoodTrialTime: status.lastGoodTrialTime,
  nextTime: status.nextTime,
  lastResult: status.lastRun?.result,
});

export const unsavedText = ({ namespace, what }: UnsavedData): string => `${oneLine(what, 300)} of ${namespace}`;

export const acceptedBy = ({ metadata }: BackupSchedule): string[] =>
  metadata.annotations?.[BACKUP_ANNOTATION.accepted]?.split('\n').filter(Boolean) ?? [];

export const unacceptedBy = (schedule: BackupSchedule, unsaved = schedule.status?.unsaved ?? []): UnsavedData[] =>
  unchosen(unsaved, acceptedBy(schedule));

/** What a backup lacks although nobody has chosen that. */
export function unchosen(unsaved: readonly UnsavedData[], acceptedTexts: readonly string[]): UnsavedData[] {
  const accepted = new Set(acceptedTexts);
  return unsaved.filter((one) => !one.isSkipped && !accepted.has(unsavedText(one)));
}

export function scheduleWarnings({ metadata, spec, status = {} }: BackupSchedule, nowMs: number): string[] {
  const { invalid, lastRun, lastTrial, nextTime, retentionFailure } = status;
  if (spec.suspend) return [`it is suspended: run \`skein backup schedule ${metadata.name} --resume\``];
  const isRunning = lastRun?.result === 'Running' || lastTrial?.result === 'Running';
  const dueTime = nextTime ?? metadata.creationTimestamp ?? '';
  return [
    invalid,
    lastRun?.result === 'Failed' && `the last backup failed: ${lastRun.message}`,
    // What it lacks without a failure is a problem of its own, which ends when it is accepted.
    lastRun?.result === 'Incomplete' && lastRun.failures !== 0 && `the last backup is incomplete: ${lastRun.message}`,
    Boolean(lastRun?.warnings) && `the last backup ${lastRun?.message}`,
    lastTrial?.result === 'Failed' && `the last trial restore failed: ${lastTrial.message}`,
    Boolean(lastTrial?.warnings) && `the last trial ${lastTrial?.message}`,
    retentionFailure && `old backups were not removed: ${retentionFailure}`,
    !invalid &&
      !isRunning &&
      nowMs - Date.parse(dueTime) > OVERDUE_MS &&
      `the backup due at ${dueTime} has not started`,
  ].filter((text): text is string => Boolean(text));
}

export function backupWarnings(
  schedules: readonly BackupSchedule[],
  restores: readonly BackupRestore[],
  nowMs: number,
): string[] {
  return [
    ...schedules.flatMap((schedule) =>
      scheduleWarnings(schedule, nowMs).map((text) => `backup schedule ${schedule.metadata.name}: ${text}`),
    ),
    ...restores
      .filter((restore) => !isFinished(restore))
      .map(({ metadata, status }) => `restore ${metadata.name} is not finished: ${status?.message ?? 'starting'}`),
  ];
}
