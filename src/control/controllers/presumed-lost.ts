/** Pods whose fate a minority can only guess, because it cannot reach their node. */
import { rfc3339 } from '../../base/clock.js';
import { controllerOf, type DeepReadonly, type KubeObject, type Stored } from '../../api/object.js';
import { readyCondition } from '../../api/readiness.js';
import { JOBS } from '../../api/resource.js';
import type { Job } from '../../api/types/batch-v1.js';
import type { Node, Pod, PodCondition } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import { hasBackoffPerIndex, indexFailures, replacesOnlyFailed } from './job/pod-facts.js';
import type { Majority } from './majority.js';

/** Condition of a pod that a minority evicted. The pod may still be running, and a merge may restore it. */
export const PRESUMED_LOST = 'skein.dev/PresumedLost';

export const presumedLostCondition = (nowMs: number): PodCondition => ({
  type: PRESUMED_LOST,
  status: 'True',
  reason: 'NoMajority',
  message: 'Evicted by a partition without a majority, which cannot tell whether the pod still runs',
  lastTransitionTime: rfc3339(nowMs),
});

export const isPresumedLost = ({ metadata, status }: DeepReadonly<Pod>): boolean =>
  metadata.deletionTimestamp !== undefined && status?.conditions?.some(({ type }) => type === PRESUMED_LOST) === true;

/** Annotation of a pod that a minority created, perhaps in place of one that still runs. */
const STAND_IN = 'skein.dev/created-without-majority';

export const markedAsStandIn = <T extends KubeObject>(pod: T): T => ({
  ...pod,
  metadata: { ...pod.metadata, annotations: { ...pod.metadata.annotations, [STAND_IN]: 'true' } },
});

export const isStandIn = ({ metadata }: DeepReadonly<Pod>): boolean => metadata.annotations?.[STAND_IN] !== undefined;

/** Whether what this partition knows of the pod may be outdated. */
export function isOutOfReach({ spec }: Pod, nodes: Pick<Lister<Node>, 'get'>, majority: Majority): boolean {
  if (!spec?.nodeName) return false;
  const node = nodes.get('', spec.nodeName);
  return !node || readyCondition(node)?.status !== 'True' || majority.lacks(spec.nodeName);
}

/**
 * Whether its controller would start another pod in its place. A Job without a retry left must not run a second time.
 */
export function wouldBeReplaced(pod: Stored<Pod>, jobs: Pick<Lister<Job>, 'get'>): boolean {
  const owner = controllerOf(pod);
  if (owner?.kind !== JOBS.kind) return owner !== undefined;
  const job = jobs.get(pod.metadata.namespace, owner.name);
  if (!job || replacesOnlyFailed(job)) return false;
  if (hasBackoffPerIndex(job) && indexFailures(pod) >= (job.spec?.backoffLimitPerIndex ?? 0)) return false;
  return (job.status?.failed ?? 0) < (job.spec?.backoffLimit ?? 6);
}
