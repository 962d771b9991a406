/**
 * Applies a schedule's retention after a backup. It removes nothing unless a majority confirms, and logs why it keeps
 * or removes each backup.
 */
import type { Stored } from '../../../api/object.js';
import { listed, type StoredBackup } from '../../../api/backups/catalog.js';
import {
  BACKUPRESTORES,
  BACKUPSCHEDULES,
  DEFAULT_RETENTION,
  isFinished,
  type BackupSchedule,
  type BackupScheduleStatus,
  type Run,
} from '../../../api/backups/resources.js';
import { PERSISTENTVOLUMECLAIMS } from '../../../api/resource.js';
import { errorText } from '../../../base/log.js';
import type { OpenTarget } from './actions.js';
import { lastBackups } from './last-backups.js';
import type { BackupControllerDeps } from './object-controller.js';
import { planRetention, type Verdict } from './retention.js';

const MAX_LISTED = 200;
const MAX_NAMED = 5;

export const firstFew = (texts: readonly string[], separator = '; '): string =>
  [...texts.slice(0, MAX_NAMED), ...(texts.length > MAX_NAMED ? [`and ${texts.length - MAX_NAMED} more`] : [])].join(
    separator,
  );

/** `id` and `result` are those of the backup that has just ended. Never rejects. */
export async function cleanUp(
  deps: BackupControllerDeps,
  schedule: Stored<BackupSchedule>,
  target: OpenTarget,
  id: string,
  result: Run['result'],
): Promise<BackupScheduleStatus> {
  const { actions, majority, events, log } = deps;
  const shown = (backups: readonly StoredBackup[]) => ({ backups: listed(backups).slice(0, MAX_LISTED) });
  let backups: StoredBackup[] | undefined;
  try {
    backups = await target.list();
    if (!actions.hasMajority()) return shown(backups);
    const verdicts = await judge(deps, schedule, target, backups, { id, result });
    for (const { backup, keep, reason } of verdicts)
      if (keep) log.info('keeping a backup', { backup: backup.id, reason });
    const expired = verdicts.filter(({ keep }) => !keep);
    // After a failure, the target may be full and holds unreferenced data.
    const isGood = result === 'Succeeded';
    const prunes = expired.length > 0 || !isGood || schedule.status?.retentionFailure !== undefined;
    // Last, so that it covers the claims and the policy that were just read.
    if (prunes && !(await majority.confirm())) return shown(backups);
    if (expired.length > 0) {
      await target.forget(expired.flatMap(({ backup }) => [backup.manifest ?? [], backup.parts].flat()));
      for (const { backup, reason } of expired) log.info('removed a backup', { backup: backup.id, reason });
      const reasons = expired.map(({ backup, reason }) => `${backup.id}: ${reason}`);
      events.event(schedule, 'Normal', 'BackupRemoved', firstFew(reasons));
      backups = backups.filter((one) => !expired.some(({ backup }) => backup === one));
    }
    if (prunes) await target.prune(isGood);
    return { ...shown(backups), retentionFailure: undefined };
  } catch (error) {
    events.event(schedule, 'Warning', 'RetentionFailed', errorText(error));
    return { ...(backups && shown(backups)), retentionFailure: errorText(error) };
  }
}

async function judge(
  { client, clock, actions, events, log }: BackupControllerDeps,
  schedule: Stored<BackupSchedule>,
  target: OpenTarget,
  backups: readonly StoredBackup[],
  { id, result }: { readonly id: string; readonly result: Run['result'] },
): Promise<Verdict[]> {
  const name = schedule.metadata.name;
  // The backup may have taken hours, in which the policy was changed.
  const { spec } = await client.get(BACKUPSCHEDULES, '', name);
  const restores = (await client.list(BACKUPRESTORES)).items.filter((one) => !isFinished(one));
  const inUse = restores.flatMap((restore) => restore.status?.backup ?? restore.spec.backup ?? []);
  const own = backups.filter((backup) => backup.cluster === actions.clusterId && backup.schedule === name);
  const verdicts = planRetention(own, {
    cluster: actions.clusterId,
    schedule: name,
    policy: spec.retention ?? DEFAULT_RETENTION,
    nowMs: clock.nowMs(),
    pinned: new Set(result === 'Failed' ? inUse : [...inUse, id]),
    failed: result === 'Failed' ? id : undefined,
  });
  const expired = verdicts.flatMap(({ backup, keep }) => (keep ? [] : [backup]));
  if (expired.length === 0) return verdicts;
  const manifestOf = (backup: StoredBackup) =>
    target.manifestOf(backup).catch((error: unknown) => {
      log.warn('failed to read the manifest of a backup', { backup: backup.id, error: errorText(error) });
      return undefined;
    });
  const spared = await lastBackups(
    own,
    new Set(expired),
    (await client.list(PERSISTENTVOLUMECLAIMS)).items,
    manifestOf,
  );
  const notes = [...spared].map(([backup, claims]) => `${backup.id} may be the last with ${firstFew(claims, ', ')}`);
  if (notes.length > 0) events.event(schedule, 'Normal', 'BackupKept', firstFew(notes));
  return verdicts.map((verdict) => {
    const claims = spared.get(verdict.backup);
    return claims ? { ...verdict, keep: true, reason: `it may be the last with ${firstFew(claims, ', ')}` } : verdict;
  });
}
