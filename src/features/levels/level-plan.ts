/**
 * The next step from one level to the next (ADR 20). Pure.
 *
 * The store's format rises first, which shuts out the release before. Only then do the migrations of that level run,
 * and components learn of the level when all of them are done.
 */
import { rfc3339 } from '../../base/rfc3339.js';
import { ROLLBACK_MS, type LevelRecord } from '../../api/skein/cluster-level.js';
import type { Migration } from '../../migrations/migration.js';

export interface LevelFacts {
  readonly nowMs: number;
  readonly record: LevelRecord;
  /** The format in which the store writes. */
  readonly format: number;
  /** The newest levels that this release and the one before it know. */
  readonly newest: number;
  readonly previous: number;
  readonly migrations: readonly Migration[];
  /** Who has yet to be upgraded. */
  waitingFor(): readonly string[];
}

export type LevelStep =
  | { readonly do: 'migrate'; readonly migration: Migration }
  | { readonly do: 'record'; readonly record: LevelRecord }
  | { readonly do: 'raise'; readonly format: number }
  | { readonly do: 'wait' }
  | { readonly do: 'nothing' };

/** The first migration that has not run, if the store's format allows it. */
export const dueMigration = ({ migrations, record, format }: Pick<LevelFacts, 'migrations' | 'record' | 'format'>) =>
  migrations.find(({ number, level }) => number > record.migration && level <= format);

export function planLevel(facts: LevelFacts): LevelStep {
  const { nowMs, record, format, newest, previous } = facts;
  const migration = dueMigration(facts);
  if (migration) return { do: 'migrate', migration };
  if (record.level < format) return { do: 'record', record: { level: format, migration: record.migration } };
  if (format >= newest) return { do: 'nothing' };
  const until = (rollbackUntil?: string): LevelStep => ({ do: 'record', record: { ...record, rollbackUntil } });
  if (facts.waitingFor().length > 0) return record.rollbackUntil === undefined ? { do: 'wait' } : until(undefined);
  // Only the release before is a way back, so older data is brought up to its level at once.
  if (format < previous) return { do: 'raise', format: previous };
  const deadlineMs = Date.parse(record.rollbackUntil ?? '');
  if (Number.isNaN(deadlineMs)) return until(rfc3339(nowMs + ROLLBACK_MS));
  return nowMs < deadlineMs ? { do: 'wait' } : { do: 'raise', format: newest };
}
