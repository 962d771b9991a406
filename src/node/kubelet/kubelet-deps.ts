/** What a kubelet is given: the parts that it works with, and its settings. */
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import type { Tracer } from '../../base/tracing.js';
import type { Supervisor } from '../../client/supervisor.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { ImageManager } from '../images/image-manager.js';
import type { Runtime } from '../runtime/runtime.js';
import type { ClaimMounter } from '../../volumes/claims/claim-volumes.js';
import type { PodFiles, PodVolumesDeps } from '../../volumes/mounts/pod-volumes.js';
import type { TokenKeys } from '../../volumes/mounts/service-account-tokens.js';
import type { BackoffRule } from './container-notes.js';
import type { NodeContext } from './container-starter.js';
import type { EndpointDrain } from './endpoint-drain.js';
import type { PodDevices } from './pod-devices.js';
import type { Verdict } from './plan.js';
import type { NodeView } from './pod-admitter.js';
import type { KeepData } from './leaving-data.js';

export interface KubeletDeps {
  readonly client: Client;
  readonly runtime: Runtime;
  readonly images: Pick<ImageManager, 'ensure' | 'portableId'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics?: Metrics;
  readonly supervisor?: Supervisor;
  /** Says when work on a pod is traced. */
  readonly tracer?: Tracer;
  /** This node's object, for the node's own admission; undefined while it is not registered. */
  readonly node?: NodeView;
  /** Why this node takes no such pod now, though it has room; undefined when it does. */
  readonly refusal?: (pod: Pod) => Verdict | undefined;
  /** False while this peer's copy of the cluster's state may lag behind what it ran before. True by default. */
  readonly isCurrent?: () => boolean;
  /** Makes what is behind claims usable for pods; without it, pods with claims wait. */
  readonly claims?: ClaimMounter;
  /** Without it, pods get no devices. */
  readonly devices?: PodDevices;
  /** Lets pods go on until Services send their requests elsewhere. */
  readonly endpointDrain?: Pick<EndpointDrain, 'of'>;
  readonly keepData?: KeepData | undefined;
  /** Without it, pods' tokens are refreshed only when they are due. */
  readonly tokenKeys?: TokenKeys;
  readonly view?: PodVolumesDeps['view'];
  /** Where pods' files are kept; on this machine's disk by default. */
  readonly files?: (sources: PodVolumesDeps) => PodFiles;
}

export interface KubeletOptions {
  readonly context: NodeContext;
  /** The node's data directory; pods' files are below `pods`. */
  readonly root: string;
  /** Mount tmpfs for `emptyDir` with `medium: Memory`. */
  readonly tmpfs?: boolean;
  /** Pods worked on at the same time; 10 by default. */
  readonly workers?: number;
  /** The interval at which each pod is synced again and its volumes refreshed, in milliseconds; 60,000 by default. */
  readonly resyncMs?: number;
  /** The interval between searches for orphans, in milliseconds; 60,000 by default. */
  readonly sweepMs?: number;
  /** Back-off of crashing containers; 10 s to 5 min, forgotten after 10 min, by default. */
  readonly backoff?: BackoffRule;
}
