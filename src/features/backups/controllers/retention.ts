/**
 * Which backups to keep and which to remove, with a reason for each. Pure.
 *
 * | backup | removed |
 * |---|---|
 * | of another cluster or schedule; a restored cluster is another cluster | never |
 * | in use by a restore, or just made | never |
 * | the last with the data of a claim that still exists | never; see last-backups.ts |
 * | complete | unless the policy keeps it; the newest always stays |
 * | with problems only in some namespaces | as a complete one, but the policy is also applied to each namespace's own good backups |
 * | otherwise incomplete | once a newer one is complete. Until then the policy thins them out among themselves |
 * | without a manifest | when it is known to have failed, or is too old to be still running on the other side of a partition |
 */
import type { StoredBackup } from '../../../api/backups/catalog.js';
import { RETENTION_PERIODS, type Retention } from '../../../api/backups/resources.js';

const DAY_MS = 86_400_000;
/** A run is interrupted when it has not moved {@link RENEWING_BYTES} in this time. */
export const RUN_DEADLINE_MS = DAY_MS;
/** A run, and a namespace in it, get their time again for each such amount. */
export const RENEWING_BYTES = 2 ** 30;

/** In UTC. Weeks begin on Monday; 1 January 1970 was a Thursday. */
const PERIOD_OF: Readonly<Record<keyof Retention, (backup: StoredBackup) => string | number>> = {
  last: ({ id }) => id,
  hourly: ({ timeMs }) => Math.floor(timeMs / 3_600_000),
  daily: ({ timeMs }) => Math.floor(timeMs / DAY_MS),
  weekly: ({ timeMs }) => Math.floor((timeMs / DAY_MS + 3) / 7),
  monthly: ({ id }) => id.slice(0, 6),
  yearly: ({ id }) => id.slice(0, 4),
};

/** Periods without a backup do not count, so neither a long outage nor a wrong clock empties the repository. */
function keptBy(policy: Retention, newestFirst: readonly StoredBackup[]): [StoredBackup, string][] {
  const kept = RETENTION_PERIODS.flatMap((period) => {
    const newest = new Map<string | number, StoredBackup>();
    for (const backup of newestFirst) {
      if (!newest.has(PERIOD_OF[period](backup))) newest.set(PERIOD_OF[period](backup), backup);
    }
    const count = policy[period] ?? 0;
    return [...newest.values()]
      .slice(0, count)
      .map((backup, i): [StoredBackup, string] => [backup, `${period} ${i + 1} of ${count}`]);
  });
  return newestFirst[0] ? [...kept, [newestFirst[0], 'the newest']] : [];
}

/** Whether it has all of at least the namespaces that it does not name. */
export const isUsable = (backup: StoredBackup): boolean => backup.complete || backup.affected.length > 0;

export interface RetentionScope {
  readonly cluster: string;
  readonly schedule: string;
  readonly policy: Retention;
  readonly nowMs: number;
  /** Ids. */
  readonly pinned: ReadonlySet<string>;
  readonly failed?: string | undefined;
}

export interface Verdict {
  readonly backup: StoredBackup;
  readonly keep: boolean;
  readonly reason: string;
}

/** Returns a verdict for each backup of the scope's cluster and schedule. `backups` has the newest first. */
export function planRetention(backups: readonly StoredBackup[], scope: RetentionScope): Verdict[] {
  const own = backups.filter(({ cluster, schedule }) => cluster === scope.cluster && schedule === scope.schedule);
  const complete = own.filter((backup) => backup.complete);
  const sinceMs = complete[0]?.timeMs ?? -Infinity;
  const usable = own.filter(isUsable);
  const others = own.filter((backup) => backup.manifest !== undefined && !isUsable(backup) && backup.timeMs >= sinceMs);
  const groups = new Map([
    ['complete backups', complete],
    ['usable backups', usable],
    ['incomplete backups', others],
  ]);
  // So no namespace's problems change which backups another one keeps.
  for (const namespace of new Set(usable.flatMap(({ affected }) => affected)))
    groups.set(
      `good backups of namespace ${namespace}`,
      usable.filter(({ affected }) => !affected.includes(namespace)),
    );
  const kept = new Map<StoredBackup, string>();
  for (const [name, group] of groups) {
    for (const [backup, rule] of keptBy(scope.policy, group))
      if (!kept.has(backup)) kept.set(backup, `it is ${rule} among the ${name}`);
  }
  return own.map((backup) => {
    const reason = kept.get(backup) ?? reasonToSpare(backup, scope);
    return { backup, keep: reason !== undefined, reason: reason ?? reasonToRemove(backup) };
  });
}

function reasonToSpare({ id, manifest, timeMs }: StoredBackup, scope: RetentionScope): string | undefined {
  if (scope.pinned.has(id)) return 'it was just made, or a restore uses it';
  const mayStillRun = manifest === undefined && id !== scope.failed && scope.nowMs - timeMs < 2 * RUN_DEADLINE_MS;
  return mayStillRun ? 'it may still be running' : undefined;
}

function reasonToRemove(backup: StoredBackup): string {
  if (backup.manifest === undefined) return 'it was never finished';
  return backup.complete ? 'the retention policy no longer keeps it' : 'it is incomplete, and newer ones replace it';
}
