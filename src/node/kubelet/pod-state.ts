/** What the kubelet keeps in memory about one pod between its syncs. */
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { PodStatus } from '../../api/types/core-v1.js';
import type { CgroupLimits } from '../runtime/runtime.js';
import type { Allocation, Granted } from './allocation.js';
import type { Failure } from './plan.js';
import type { Suspension, Verdict } from './plan.js';
import type { Observed } from './pod-model.js';
import type { Refusal } from './resize-plan.js';
import type { Sleep } from './sleep-record.js';

export interface ResizeState {
  /** What an earlier life of the agent left has been read. */
  adopted: boolean;
  /** The cgroups may differ from what is known of them. */
  unverified: boolean;
  /** The allocation is not in its file yet. */
  unsaved: boolean;
  /** A resize was granted, and its end has not been announced. */
  started: boolean;
  /** Why the desired resources are not allocated. */
  pending: Refusal | undefined;
  error: { readonly message: string; readonly retryAtMs: number } | undefined;
  /** The resources by container id, where they may differ from what the container was created with. */
  readonly actuated: Map<string, Granted>;
  /** The same by sandbox id. */
  readonly podLimits: Map<string, CgroupLimits>;
  /** Ids of containers that restart for a resize. */
  readonly restarting: Set<string>;
}

/** A container that was created, and whose start waits for a client to attach. */
export interface HeldStart {
  readonly id: string;
  readonly name: string;
  readonly release: () => void;
  /** Aborted if the container will not start. */
  readonly failed: AbortSignal;
}

/** What the kubelet knows of one pod beside the API and the runtime. */
export interface PodState {
  readonly uid: string;
  /** The pod with this node's newest status, which the API may not have yet, and with the allocated resources. */
  pod: Stored<Pod>;
  /** The newest version that the API has shown. */
  known: Stored<Pod>;
  /** The newest status that this node made. */
  reported: PodStatus | undefined;
  allocation: Allocation;
  readonly resize: ResizeState;
  removed: boolean;
  admitted: boolean;
  verdict: Verdict | undefined;
  suspension: Suspension | undefined;
  /** The ids of the containers that a shutdown has stopped; undefined until the pod's file has been read. */
  interrupted: readonly string[] | undefined;
  /** The pod's current or last sleep. */
  sleep?: Sleep | undefined;
  /** The pod is suspended, none of its containers runs, and its claims are released. */
  isAtRest: boolean;
  /** Whether the pod has ended and its volumes have been released. */
  freed: boolean;
  /** The containers whose data has been put into the trash. */
  keptData?: Set<string>;
  readonly failures: Map<string, Failure>;
  readonly killing: Map<string, number>;
  readonly condemned: Map<string, string>;
  /** Aborted when the pod begins to end: nothing new is started for it. Replaced if its deletion is undone. */
  ending: AbortController;
  /** The newest observation, for read-only callers. */
  observed: Observed;
  held?: HeldStart | undefined;
}
