/** The replica's settings as the configuration has them. */
import { shareOf } from '../base/memory-budget.js';
import { HISTORY_LIMITS } from '../store/object-history.js';
import { DEFAULT_REPLICA_OPTIONS } from '../store/replication/context.js';
import type { ReplicaSettings } from '../store/replication/replica.js';
import type { AgentConfig } from './config.js';

/** Frames kept for peers that catch up; the limit in bytes is usually reached first. */
const LOG_FRAMES = 100_000;
/** Answers remembered for requests that are tried again. */
const REPLIES = 10_000;
/**
 * The delay before changed records are written, in milliseconds, because a starting pod changes several times. The
 * changes are already in the log.
 */
const FLUSH_DELAY_MS = 500;
/** Events expire as in Kubernetes, unless the administrator has asked for more of them than the default. */
const EXPIRING_HISTORY = { events: 10_000, ms: 5 * 60_000 };

export type ReplicaConfig = Pick<
  AgentConfig,
  | 'ack'
  | 'fsync'
  | 'minorityHoldSeconds'
  | 'historyEvents'
  | 'changesPerObject'
  | 'changesMegabytes'
  | 'conflictsKept'
  | 'conflictsMegabytes'
  | 'logMegabytes'
  | 'tombstoneRetentionHours'
> &
  Partial<Pick<AgentConfig, 'safeMode'>>;

export const replicaSettings = (config: ReplicaConfig, mayFound: boolean): ReplicaSettings => ({
  ...DEFAULT_REPLICA_OPTIONS,
  ack: config.ack,
  fsync: config.fsync,
  holdMs: config.minorityHoldSeconds * 1000,
  cancelsLeaving: config.safeMode === true,
  historyEvents: config.historyEvents,
  historyBytes: shareOf('watch_history'),
  ...(config.historyEvents <= EXPIRING_HISTORY.events ? { historyMs: EXPIRING_HISTORY.ms } : {}),
  objectHistory: {
    ...HISTORY_LIMITS,
    changes: config.changesPerObject,
    totalBytes: config.changesMegabytes * 2 ** 20,
  },
  conflicts: { values: config.conflictsKept, bytes: config.conflictsMegabytes * 2 ** 20 },
  logBytes: config.logMegabytes * 2 ** 20,
  logFrames: LOG_FRAMES,
  replies: REPLIES,
  tombstoneRetentionMs: config.tombstoneRetentionHours * 3_600_000,
  flushDelayMs: FLUSH_DELAY_MS,
  mayFound,
});
