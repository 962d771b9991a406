/** What a node's liveness and conditions mean for its status and taints. Pure. */
import { rfc3339 } from '../../../base/clock.js';
import type { Node, NodeCondition, NodeStatus, Pod, PodStatus, Taint } from '../../../api/types/core-v1.js';
import { NOT_ANSWERING, readyCondition } from '../../../api/readiness.js';

export const UNREACHABLE = 'node.kubernetes.io/unreachable';
export const NOT_READY = 'node.kubernetes.io/not-ready';
/** The reason in a pod's `DisruptionTarget` condition when the pod stays with its lost node. */
export const KEPT = 'NodeLost';
const UNSCHEDULABLE = 'node.kubernetes.io/unschedulable';
const DISK_PRESSURE = 'node.kubernetes.io/disk-pressure';

/** Taints that follow from a condition being True. */
const PRESSURE: readonly (readonly [condition: string, taint: string])[] = [
  ['MemoryPressure', 'node.kubernetes.io/memory-pressure'],
  ['DiskPressure', DISK_PRESSURE],
  ['PIDPressure', 'node.kubernetes.io/pid-pressure'],
  ['NetworkUnavailable', 'node.kubernetes.io/network-unavailable'],
];

/** Conditions that are no longer reported once the kubelet is gone. */
const REPORTED_BY_KUBELET = ['Ready', 'MemoryPressure', 'DiskPressure', 'PIDPressure'] as const;

export const readyOf = (node: Node) => readyCondition(node)?.status;

/** Returns the status for a node that does not respond; undefined if it is already set. */
export function unknownStatus({ status }: Node, nowMs: number): NodeStatus | undefined {
  const now = rfc3339(nowMs);
  const present = status?.conditions ?? [];
  if (REPORTED_BY_KUBELET.every((type) => present.find((c) => c.type === type)?.status === 'Unknown')) return undefined;
  const unknown = REPORTED_BY_KUBELET.map((type): NodeCondition => {
    const before = present.find((condition) => condition.type === type);
    if (before?.status === 'Unknown') return before;
    return {
      type,
      status: 'Unknown',
      reason: before ? 'NodeStatusUnknown' : 'NodeStatusNeverUpdated',
      message: before ? 'Kubelet stopped posting node status.' : 'Kubelet never posted node status.',
      ...(before?.lastHeartbeatTime ? { lastHeartbeatTime: before.lastHeartbeatTime } : {}),
      lastTransitionTime: now,
    };
  });
  const others = present.filter(({ type }) => !REPORTED_BY_KUBELET.some((reported) => reported === type));
  return { ...status, conditions: [...others, ...unknown] };
}

/** A node that is not there for its pods. */
export interface Absence {
  readonly taint: typeof UNREACHABLE | typeof NOT_READY;
  /** Whether the node's pods are evicted, unless they tolerate the taint. */
  readonly evicts: boolean;
  readonly forMs: number;
}

/**
 * Returns the taint for an absent node, based on its agent's report or silence; undefined if the node is present or has
 * never reported.
 */
export function absenceTaint(node: Node, alive: boolean): Absence['taint'] | undefined {
  const ready = readyOf(node);
  // Alive but still Unknown: its kubelet is back and has not reported yet.
  return !alive || ready === 'Unknown' ? UNREACHABLE : ready === 'False' ? NOT_READY : undefined;
}

/** The taints a node should have; undefined when it has them. */
export function plannedTaints(
  node: Node,
  absence: Absence | undefined,
  nowMs: number,
  hasDiskFault = false,
): Taint[] | undefined {
  const present = node.spec?.taints ?? [];
  const wanted = new Map<string, Taint>();
  const want = (key: string, effect: Taint['effect'], sinceMs = nowMs) =>
    wanted.set(`${key}:${effect}`, { key, effect, timeAdded: rfc3339(sinceMs) });
  if (absence) {
    want(absence.taint, 'NoSchedule');
    // What pods tolerate counts from when the node left, however long it took to be sure.
    if (absence.evicts) want(absence.taint, 'NoExecute', nowMs - absence.forMs);
  } else if (readyOf(node) === undefined) {
    // The node has never reported, so it keeps the taints that it was registered with.
    for (const { key, effect } of present) if (key === NOT_READY || key === UNREACHABLE) want(key, effect);
  }
  if (node.spec?.unschedulable === true) want(UNSCHEDULABLE, 'NoSchedule');
  if (hasDiskFault) want(DISK_PRESSURE, 'NoSchedule');
  for (const [condition, taint] of PRESSURE) {
    if (node.status?.conditions?.some(({ type, status }) => type === condition && status === 'True')) {
      want(taint, 'NoSchedule');
    }
  }
  const kept = present.filter(({ key, effect }) => !isManaged(key) || wanted.delete(`${key}:${effect}`));
  if (wanted.size === 0 && kept.length === present.length) return undefined;
  return [...kept, ...wanted.values()];
}

export const hasNoExecute = (node: Node, taint: Absence['taint']): boolean =>
  node.spec?.taints?.some(({ key, effect }) => key === taint && effect === 'NoExecute') === true;

function isManaged(key: string): boolean {
  return (
    key === UNREACHABLE || key === NOT_READY || key === UNSCHEDULABLE || PRESSURE.some(([, taint]) => taint === key)
  );
}

/**
 * Returns the status of a pod whose kubelet is not reporting, based on whether the pod responds; undefined if it is
 * already set. A pod that its kubelet reported as not ready stays so.
 */
export function readinessStatus({ status }: Pod, answers: boolean, nowMs: number): PodStatus | undefined {
  const ready = status?.conditions?.find(({ type }) => type === 'Ready');
  if (!ready || (answers ? ready.reason !== NOT_ANSWERING : ready.status !== 'True')) return undefined;
  const judged = answers
    ? { type: ready.type, status: 'True' }
    : {
        ...ready,
        status: 'False',
        reason: NOT_ANSWERING,
        message: "the pod's node does not report, and the pod does not answer",
      };
  const conditions = (status?.conditions ?? []).map((condition) =>
    condition === ready ? { ...judged, lastTransitionTime: rfc3339(nowMs) } : condition,
  );
  return { ...status, conditions };
}
