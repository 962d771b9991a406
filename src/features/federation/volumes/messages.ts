/**
 * What two clusters say to each other about volumes. The standby pulls:
 *
 * | method | parameters | answer |
 * |---|---|---|
 * | request `volumes.v1.take` | namespace, claim, epoch, term, id, have, others | a `Difference`, and those of the others |
 * | stream `volumes.v1.send` | namespace, claim, epoch, id, base | a btrfs send stream |
 *
 * The snapshot is taken after the standby has asked for it. So the time since the question, on the standby's own
 * monotonic clock, is an upper bound for the age of the data, whatever the clocks say.
 */
import { isRecord } from '../../../base/is-record.js';
import { isSnapshotId, type Difference } from './node-protocol.js';

export const TAKE = 'volumes.v1.take';
export const SEND = 'volumes.v1.send';

const [MIN_SYNC_MS, MAX_SYNC_MS] = [1_000, 3_600_000];

/** The home controller's report on a volume. */
export interface Source {
  /** The home's node that has it. */
  readonly node: string;
  /**
   * The term of its write Lease. A peer that knows only an earlier one is cut off from the rest of the home, and may
   * have old data.
   */
  readonly term: number;
  readonly syncMs: number;
  /** The same for the claims of one pod, which are copied at one instant. */
  readonly group?: string | undefined;
  readonly final?: string | undefined;
}

export function sourceOf(value: unknown): Source | undefined {
  if (!isRecord(value)) return undefined;
  const { node, term, syncMs, final, group } = value;
  if (typeof node !== 'string' || typeof term !== 'number' || typeof syncMs !== 'number') return undefined;
  const bounded = Math.min(MAX_SYNC_MS, Math.max(MIN_SYNC_MS, syncMs));
  return {
    node,
    term,
    syncMs: bounded,
    final: isSnapshotId(final) ? final : undefined,
    ...(typeof group === 'string' && { group }),
  };
}

export function differenceOf(value: unknown): Difference | undefined {
  if (!isRecord(value)) return undefined;
  const { id, base } = value;
  return isSnapshotId(id) && (base === undefined || isSnapshotId(base)) ? { id, base } : undefined;
}
