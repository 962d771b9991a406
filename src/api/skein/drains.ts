/** A drain as its Node shows it: an annotation asks for it, and a condition reports on it (ADR 94). Pure. */
import { controllerOf, keyOf } from '../object.js';
import { someOf } from '../problems/text.js';
import type { Node, NodeCondition, Pod } from '../types/core-v1.js';

/** A client writes `true` or `force` on a cordoned Node. Admission appends the time: `true since <RFC 3339>`. */
export const DRAIN = 'skein.dev/drain';
/** Admission adds this condition when it accepts the annotation. Its message has one line for each pod or claim. */
export const DRAINED = 'Drained';

/**
 * | reason | status | the lines |
 * |---|---|---|
 * | `Draining` | False | complete "waiting for" |
 * | `PodsCannotMove` | False | name the pods that are left, none of which this drain may evict |
 * | `PodsGone` | True | say what the cluster lacks while the machine is off |
 */
export interface DrainProgress {
  readonly reason: 'Draining' | 'PodsCannotMove' | 'PodsGone';
  readonly lines: readonly string[];
}

export interface NodeDrain extends DrainProgress {
  readonly sinceMs: number;
  /** Pods that would not continue elsewhere are evicted too. Disruption budgets still hold. */
  readonly isForced: boolean;
}

export const drainedCondition = ({ status }: Node): NodeCondition | undefined =>
  status?.conditions?.find(({ type }) => type === DRAINED);

/** Returns the drain that is in force. An annotation without the condition has not passed admission. */
export function drainOf(node: Node | undefined): NodeDrain | undefined {
  const [word, time = ''] = node?.metadata.annotations?.[DRAIN]?.split(' since ', 2) ?? [];
  const sinceMs = Date.parse(time);
  const condition = node?.spec?.unschedulable ? drainedCondition(node) : undefined;
  if (!condition || Number.isNaN(sinceMs)) return undefined;
  const { reason, message } = condition;
  return {
    sinceMs,
    isForced: word === 'force',
    reason: reason === 'PodsGone' || reason === 'PodsCannotMove' ? reason : 'Draining',
    lines: message ? message.split('\n') : [],
  };
}

/** The merge patches of a Node that begin a drain, end it and leave the cordon, and end both. */
export const drainPatch = (isForced: boolean) => ({
  metadata: { annotations: { [DRAIN]: isForced ? 'force' : 'true' } },
  spec: { unschedulable: true },
});
export const CANCEL_DRAIN = { metadata: { annotations: { [DRAIN]: null } } };
export const UNCORDON = { ...CANCEL_DRAIN, spec: { unschedulable: null } };

export const hasEnded = ({ status }: Pod): boolean => status?.phase === 'Succeeded' || status?.phase === 'Failed';

/** Whether the pod exists only for the sake of its node, so that no drain takes it away. */
export const belongsToNode = (pod: Pod): boolean => ['DaemonSet', 'Node'].includes(controllerOf(pod)?.kind ?? '');

export const isInTheWay = (pod: Pod): boolean => !belongsToNode(pod) && !hasEnded(pod);

/** Returns the sentences that a user confirms before a drain of a node with these pods. */
export function drainLosses(pods: readonly Pod[], isForced: boolean): string[] {
  const running = pods.filter((pod) => isInTheWay(pod) && !pod.metadata.deletionTimestamp);
  const bare = running.filter((pod) => !controllerOf(pod));
  const scratch = running.filter(
    (pod) => (isForced || controllerOf(pod)) && pod.spec?.volumes?.some(({ emptyDir }) => emptyDir),
  );
  const about = (some: readonly Pod[], text: string) =>
    some.length > 0 ? [`${text}: ${someOf(some.map(keyOf), 20)}.`] : [];
  return [
    ...(isForced && running.length > 0
      ? ['Pods that can run on no other node are stopped, and wait until this one is uncordoned.']
      : []),
    ...about(bare, `No controller would recreate these, so they ${isForced ? 'are deleted for good' : 'stay'}`),
    ...about(scratch, 'What these keep in emptyDir volumes is lost'),
  ];
}

/** Whether pods have come, while the user was asked, that the question would have named. */
export function hasUnseenLosses(seen: readonly Pod[], present: readonly Pod[], isForced: boolean): boolean {
  const uids = new Set(seen.map(({ metadata }) => metadata.uid));
  const unseen = present.filter(({ metadata }) => !uids.has(metadata.uid));
  return drainLosses(unseen, isForced).length > 0;
}
