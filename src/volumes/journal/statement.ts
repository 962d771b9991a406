/** What a claim that asks for a journal is told about it. Pure. */
import { markOf, REPLAY_DIFFERS } from '../../api/storage/journal.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Statement } from '../replicated/claim-conditions.js';
import { isUnfenced } from '../replicated/lease-plan.js';

export interface SyncFacts {
  /** The writer. */
  readonly node: string;
  readonly record: Lease | undefined;
  /** The node whose log is whole and advances. */
  readonly follower: string | undefined;
  readonly isManual: boolean;
  /** For how long the record has had no mark. */
  readonly behindMs: number;
  /** Set if a member has no daemon. */
  readonly lack: { readonly why: string | undefined } | undefined;
  readonly difference: string | undefined;
  /** Why the last log has ended, or none begins. */
  readonly why: string | undefined;
}

/** A start, or the restart of an agent, takes less. */
const SETTLING_MS = 10_000;

export function syncStatement(facts: SyncFacts): Statement | 'unchanged' {
  const { node, record, follower, isManual, behindMs, lack, difference, why } = facts;
  const marked = markOf(record)?.node;
  const alone = (reason: string, cause: string): Statement => ({
    status: 'False',
    reason,
    message: `only node ${node} has the latest writes, because ${cause}`,
  });
  if (difference !== undefined)
    return alone(REPLAY_DIFFERS, `a replay of its log has differed from the volume at ${difference}`);
  if (marked !== undefined)
    return { status: 'True', reason: 'InSync', message: `nodes ${node} and ${marked} have every acknowledged write` };
  if (follower !== undefined && (isManual || (record && isUnfenced(record)))) {
    const cause = isManual ? 'its class says so' : 'two peers need a witness for that';
    const message = `nodes ${node} and ${follower} have every acknowledged write. It does not fail over by itself, because ${cause}`;
    return { status: 'True', reason: 'ManualFailover', message };
  }
  if (behindMs < SETTLING_MS) return 'unchanged';
  if (lack?.why !== undefined) return alone('JournalUnavailable', lack.why);
  if (lack)
    return alone('RestartNeeded', 'its pods have started without a journal: stop them all, and start them again');
  return alone('CopyAway', why ?? 'its first round has yet to arrive');
}
