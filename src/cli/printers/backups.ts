/** Backups and their schedules as tables. */
import type { ListedBackup } from '../../api/backups/resources.js';
import type { BackupHealth } from '../../api/backups/summary.js';
import { shortDuration } from '../duration.js';
import { columns } from './columns.js';

const ago = (time: string | undefined, nowMs: number) =>
  time === undefined ? '<none>' : `${shortDuration(nowMs - Date.parse(time))} ago`;

export const scheduleTable = (schedules: readonly BackupHealth[], nowMs: number): string =>
  columns([
    ['BACKUP SCHEDULE', 'LAST GOOD BACKUP', 'LAST GOOD TRIAL', 'LAST RUN', 'NEXT'],
    ...schedules.map(({ name, lastGoodTime, lastGoodTrialTime, lastResult = '<none>', nextTime, suspended }) => [
      name,
      ago(lastGoodTime, nowMs),
      ago(lastGoodTrialTime, nowMs),
      lastResult,
      suspended
        ? '<suspended>'
        : nextTime === undefined
          ? '<unknown>'
          : `in ${shortDuration(Date.parse(nextTime) - nowMs)}`,
    ]),
  ]);

export const backupTable = (backups: readonly ListedBackup[], nowMs: number): string =>
  columns([
    ['BACKUP', 'TAKEN', 'STATE', 'SCHEDULE', 'CLUSTER', 'PROBLEMS IN'],
    ...backups.map(({ id, time, complete, schedule, cluster, problemsIn = complete ? '<none>' : '<all>' }) => [
      id,
      ago(time, nowMs),
      complete ? 'complete' : 'incomplete',
      schedule,
      cluster,
      problemsIn,
    ]),
  ]);
