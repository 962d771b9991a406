/**
 * Reports backups in `skein status` and `/metrics`. The data comes from the objects, so that all peers report the same.
 */
import { BACKUPRESTORES, BACKUPSCHEDULES, type BackupSchedule } from '../../../api/backups/resources.js';
import { backupWarnings, healthOf, type BackupHealth } from '../../../api/backups/summary.js';
import { metricText } from '../../../node/kubelet/server/prometheus-text.js';
import type { ObjectReader } from '../../../store/object-store.js';

const schedulesIn = (store: ObjectReader) => store.list(BACKUPSCHEDULES);

export const backupHealth = (store: ObjectReader): BackupHealth[] => schedulesIn(store).map(healthOf);

export function backupWarningsIn(store: ObjectReader, nowMs: number): string[] {
  const restores = store.list(BACKUPRESTORES);
  return backupWarnings(schedulesIn(store), restores, nowMs);
}

export function backupMetrics(store: ObjectReader, nowMs: number): string {
  const gauge = (name: string, help: string, valueOf: (schedule: BackupSchedule) => number) =>
    metricText(
      name,
      'gauge',
      help,
      schedulesIn(store).map((one) => ({ labels: { schedule: one.metadata.name }, value: valueOf(one) })),
    );
  const ageOf = (time: string | undefined, { metadata }: BackupSchedule) =>
    Math.max(0, Math.round((nowMs - Date.parse(time ?? metadata.creationTimestamp ?? '')) / 1000));
  return [
    gauge('skein_backup_age_seconds', 'Age of the last complete backup, or of the schedule if it has none', (one) =>
      ageOf(one.status?.lastGoodTime, one),
    ),
    gauge(
      'skein_backup_trial_age_seconds',
      'Age of the last successful trial restore, or of the schedule if it has none',
      (one) => ageOf(one.status?.lastGoodTrialTime, one),
    ),
    gauge(
      'skein_backup_failures',
      'Backups in a row that failed or were incomplete',
      ({ status }) => status?.lastRun?.failures ?? 0,
    ),
    gauge(
      'skein_backup_warnings',
      'Claims whose command failed, or that were deleted, in a last backup that succeeded',
      ({ status }) => status?.lastRun?.warnings ?? 0,
    ),
  ].join('');
}
