/**
 * The next step of a move whose new pod exists. The step follows from the objects alone, so another peer can continue
 * the move after a failover. Pure.
 */
import type { Stored } from '../../api/object.js';
import { isInForce, type MoveMark } from '../../api/skein/rebalancing.js';
import type { ReplicaSet } from '../../api/types/apps-v1.js';
import type { Pod } from '../../api/types/core-v1.js';
import { size } from '../../control/controllers/deployment/limits.js';
import { availableInMs, isPodActive, isPodTerminated, maxRestarts } from '../../control/controllers/pod-state.js';
import { objectionTo, reasonToStay, type Workload } from './workloads.js';

/** How long a new pod may take to become ready, in milliseconds. */
const START_MS = 5 * 60_000;
/** A new pod must stay ready for this long, so that every node routes to it and an early crash is noticed. */
const STEADY_SECONDS = 10;
/** The rebalancer gives up this long before the mark expires, in milliseconds, so that it decides which pod goes. */
const MARGIN_MS = 60_000;

const steadySeconds = ({ spec }: ReplicaSet) => Math.max(STEADY_SECONDS, spec?.minReadySeconds ?? 0);

export const firstMark = (replaced: Stored<Pod>, replicaSet: ReplicaSet, nowMs: number): MoveMark => ({
  phase: 'starting',
  replaces: replaced.metadata.uid,
  until: nowMs + START_MS + steadySeconds(replicaSet) * 1000 + MARGIN_MS,
});

export type Step =
  | { readonly type: 'wait' }
  /** The old pod may go, if its disruption budget agrees. */
  | { readonly type: 'finish'; readonly old: Stored<Pod> }
  /** The new pod must go. `retry` is the old pod if the failure says nothing about the workload. */
  | { readonly type: 'abandon'; readonly reason: string; readonly retry?: Stored<Pod> }
  /** The new pod has ended, and nothing else would delete it. */
  | { readonly type: 'delete'; readonly reason: string }
  /** The new pod is an ordinary replica now, because the ReplicaSet has grown or lost another pod. */
  | { readonly type: 'release'; readonly retry?: Stored<Pod> };

export interface Progress {
  readonly pod: Stored<Pod>;
  readonly mark: MoveMark;
  readonly workload: Workload | undefined;
  /** What has happened to the cluster or to the new pod's node that ends the move. */
  readonly interruption: string | undefined;
  readonly nowMs: number;
}

export function nextStep({ pod, mark, workload, interruption, nowMs }: Progress): Step {
  if (isPodTerminated(pod) && workload)
    return { type: 'delete', reason: `it ended: ${pod.status?.reason ?? pod.status?.phase}` };
  const old = workload?.pods.find(({ metadata }) => metadata.uid === mark.replaces);
  if (!workload || !old || old === pod || !isPodActive(pod) || !isInForce(mark, nowMs)) return { type: 'release' };
  if (workload.pods.length <= size(workload.replicaSet)) return { type: 'release', retry: old };
  if (interruption !== undefined) return { type: 'abandon', reason: interruption, retry: old };
  const objection = objectionTo(workload) ?? reasonToStay(old, nowMs);
  if (objection !== undefined) return { type: 'abandon', reason: `the Deployment has changed: ${objection}` };
  if (maxRestarts(pod) > 0) return { type: 'abandon', reason: 'a container of the new pod has crashed' };
  const isSteady = availableInMs(pod, steadySeconds(workload.replicaSet), nowMs) === 0;
  if (mark.until - nowMs <= MARGIN_MS)
    return {
      type: 'abandon',
      reason: isSteady ? 'the old pod could not be evicted' : 'the new pod was not ready in time',
    };
  return isSteady ? { type: 'finish', old } : { type: 'wait' };
}
