/**
 * The replicated state of reboots: one object below no API kind, so that no RBAC rule lets anybody write it, and
 * changed only with a majority. It is one JSON text, so that a merge takes it whole.
 */
import { ApiError, conflict } from '../../api/errors.js';
import type { KubeObject } from '../../api/object.js';
import type { RebootFailure, RebootOutcome, RebootPhase } from '../../api/skein/reboots.js';
import { PARTITION_ANNOTATION } from '../../cluster/partitions.js';
import type { ObjectKey, ObjectReader, WriteExecutor } from '../../store/object-store.js';

export interface Target {
  readonly node: string;
  /** The boot that was running at the request. No other boot is ever ended. */
  readonly boot: string;
}

export interface ReadyPod {
  /** `namespace/name`. */
  readonly key: string;
  /** The uid of the pod's controller; empty if it has none. */
  readonly owner: string;
  /** How many ready pods that controller had on all nodes. */
  readonly readyOfOwner: number;
}

export interface Round {
  readonly id: string;
  readonly startedMs: number;
  readonly automatic: boolean;
  readonly allowDowntime: boolean;
  /** The machines that are not finished. It is the turn of the first. */
  readonly queue: readonly Target[];
  readonly rebooted: readonly string[];
  readonly phase: RebootPhase | RebootOutcome;
  /** When the phase began. */
  readonly sinceMs: number;
  /** When a final copy was last seen to advance. It may be from an earlier phase. */
  readonly advancedMs?: number;
  readonly waitingFor: readonly string[];
  /** The pods that were ready on the current machine at the beginning or the end of its drain. */
  readonly readyBefore?: readonly ReadyPod[];
  /** What kept the command from being sent when that was last considered. */
  readonly withheldFor?: readonly string[];
  /** No command is sent any more, and the round ends when the current machine is known to be up. */
  readonly isCancelled?: true;
  /** One entry for each node, including those from earlier rounds. */
  readonly failures: readonly RebootFailure[];
}

export const ROUND_OBJECT: ObjectKey = Object.freeze({
  group: 'internal.skein.dev',
  resource: 'rebootrounds',
  namespace: '',
  name: 'round',
});

const textOf = (object: KubeObject | undefined) => (object?.spec as { readonly state?: string } | undefined)?.state;

/** Returns the round in progress, or else the last one. */
export function readRound(store: Pick<ObjectReader, 'get'>): Round | undefined {
  const text = textOf(store.get(ROUND_OBJECT));
  return text === undefined ? undefined : (JSON.parse(text) as Round);
}

export const isActive = (round: Round | undefined): round is Round & { readonly phase: RebootPhase } =>
  round !== undefined && round.phase !== 'done' && round.phase !== 'failed' && round.phase !== 'cancelled';

/** A compare-and-swap, for `ObjectStore.write`. */
export const roundWrite = (before: Round | undefined, after: Round) => ({
  swapRebootRound: { before: before ? JSON.stringify(before) : '', after: JSON.stringify(after) },
  group: ROUND_OBJECT.group,
  version: 'v1',
  resource: ROUND_OBJECT.resource,
});

/** Executes a {@link roundWrite}, and passes other requests on. It belongs behind the majority guard. */
export function rebootExecutor(executor: WriteExecutor): WriteExecutor {
  return (transaction, request) => {
    const { swapRebootRound: swap } = request as Partial<ReturnType<typeof roundWrite>>;
    if (!swap) return executor(transaction, request);
    try {
      if ((textOf(transaction.get(ROUND_OBJECT)) ?? '') !== swap.before)
        throw conflict(ROUND_OBJECT, ROUND_OBJECT.name, 'the round has changed meanwhile');
      transaction.put(ROUND_OBJECT, {
        apiVersion: 'internal.skein.dev/v1',
        kind: 'RebootRound',
        metadata: { name: 'round', uid: 'round', annotations: { [PARTITION_ANNOTATION]: 'majority' } },
        spec: { state: swap.after },
      });
      return { code: 200, body: {}, warnings: [] };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      return { code: error.code, body: error.toStatus(), warnings: [] };
    }
  };
}
