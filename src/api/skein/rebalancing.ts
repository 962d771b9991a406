/** The switch, the annotations and the status of rebalancing (ADR 63). Pure. */
import type { DeepReadonly, KubeObject } from '../object.js';
import type { ConfigMap } from '../types/core-v1.js';

export const REBALANCING_PATH = '/skein/v1/rebalancing';
export const SWITCH_NAMESPACE = 'kube-system';
export const SWITCH_NAME = 'skein-rebalancing';

export const switchConfigMap = (enabled: boolean): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { namespace: SWITCH_NAMESPACE, name: SWITCH_NAME },
  data: { enabled: String(enabled) },
});

/** Rebalancing is off in a cluster without the ConfigMap. */
export const isSwitchedOn = (map: ConfigMap | undefined): boolean => map?.data?.['enabled'] === 'true';

/** The value `false` on a Namespace, a Deployment or a pod exempts its pods. */
export const REBALANCE = 'skein.dev/rebalance';
/** When a move of this pod began. A move that succeeds deletes the pod, so the annotation marks a failure. */
export const MOVE_ATTEMPTED = 'skein.dev/move-attempted';
/** The {@link MoveMark} of a pod that was created to replace another. */
export const MOVE = 'skein.dev/move';

/** A mark that lies further in the future has no effect. */
const MAX_MOVE_MS = 15 * 60_000;
const PHASES = ['starting', 'draining', 'ready', 'abandoned'] as const;

/**
 * | phase | a ReplicaSet with one pod too many |
 * |---|---|
 * | `starting` | keeps both pods |
 * | `draining` | keeps both pods; the move belongs to a drain, which evicts the replaced pod |
 * | `ready` | deletes the replaced pod |
 * | `abandoned` | deletes the new pod |
 */
export interface MoveMark {
  readonly phase: (typeof PHASES)[number];
  /** The uid of the replaced pod. */
  readonly replaces: string;
  /** The time at which the mark loses its effect, in milliseconds since the epoch. */
  readonly until: number;
}

export const formatMove = ({ phase, replaces, until }: MoveMark): string =>
  `${phase} for ${replaces} until ${new Date(until).toISOString()}`;

/** Returns the pod's mark, also when it has expired. A malformed value counts as no mark. */
export function moveOf({ metadata }: Pick<DeepReadonly<KubeObject>, 'metadata'>): MoveMark | undefined {
  const text = metadata.annotations?.[MOVE];
  if (text === undefined) return undefined;
  const [word, , replaces, , time] = text.split(' ', 5);
  const phase = PHASES.find((known) => known === word);
  const until = Date.parse(time ?? '');
  return phase === undefined || !replaces || Number.isNaN(until) ? undefined : { phase, replaces, until };
}

export const isInForce = ({ until }: MoveMark, nowMs: number): boolean => until > nowMs && until - nowMs <= MAX_MOVE_MS;

export interface UnevenWorkload {
  readonly namespace: string;
  /** The Deployment's name. */
  readonly name: string;
  /** The number of replicas on each node that has any. */
  readonly replicas: Readonly<Record<string, number>>;
  /** What happens to the workload now, or why nothing does. */
  readonly state: string;
}

export interface RebalancingStatus {
  readonly enabled: boolean;
  /** Why no pod moves in the whole cluster. */
  readonly paused?: string;
  readonly uneven: readonly UnevenWorkload[];
  /** How many further uneven workloads are not listed. */
  readonly omitted: number;
}
