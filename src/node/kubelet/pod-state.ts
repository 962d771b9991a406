/** What the kubelet keeps in memory about one pod between its syncs. */
import type { Pod } from '../../api/types/core-v1.js';
import type { PodStatus } from '../../api/types/core-v1.js';
import type { Failure } from './plan.js';
import type { Verdict } from './plan.js';
import type { Observed } from './pod-model.js';

/** What the kubelet knows of one pod beside the API and the runtime. */
export interface PodState {
  readonly uid: string;
  /** With this node's own newest status, which the API may not have yet. */
  pod: Pod;
  /** The newest version that the API has shown. */
  known: Pod;
  /** The newest status that this node made. */
  reported: PodStatus | undefined;
  removed: boolean;
  admitted: boolean;
  verdict: Verdict | undefined;
  /** It has ended and its volumes are given back. */
  freed: boolean;
  readonly failures: Map<string, Failure>;
  readonly killing: Map<string, number>;
  readonly condemned: Map<string, string>;
  /** Aborted when the pod begins to end: nothing new is started for it. */
  readonly ending: AbortController;
  /** Newest observation, for those who only look. */
  observed: Observed;
}
