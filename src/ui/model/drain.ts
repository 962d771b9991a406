/**
 * Which pods a drain moves off a node, and what it loses: as `kubectl drain --ignore-daemonsets --delete-emptydir-data
 * --force`.
 */
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';

export interface DrainPlan {
  readonly evict: readonly Stored<Pod>[];
  /** The number of DaemonSet pods. They stay, because each node has its own. */
  readonly daemons: number;
  /** The pods that no controller recreates. */
  readonly lost: readonly Pod[];
  /** What these keep in emptyDir volumes is gone. */
  readonly scratch: readonly Pod[];
}

const MIRROR = 'kubernetes.io/config.mirror';

export function drainPlan(pods: readonly Stored<Pod>[]): DrainPlan {
  const owner = ({ metadata }: Pod) => metadata.ownerReferences?.find(({ controller }) => controller)?.kind;
  const done = ({ status }: Pod) => status?.phase === 'Succeeded' || status?.phase === 'Failed';
  const own = pods.filter(({ metadata }) => metadata.annotations?.[MIRROR] === undefined);
  const evict = own.filter((pod) => owner(pod) !== 'DaemonSet' && !pod.metadata.deletionTimestamp);
  return {
    evict,
    daemons: own.filter((pod) => owner(pod) === 'DaemonSet').length,
    lost: evict.filter((pod) => owner(pod) === undefined && !done(pod)),
    scratch: evict.filter(({ spec }) => spec?.volumes?.some(({ emptyDir }) => emptyDir)),
  };
}
