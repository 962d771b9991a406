/** The kubelet's pods as its servers see them. */
import type { Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { ProbeCount } from '../../probes/prober.js';
import type { PodState } from '../pod-state.js';

export type FoundPod = Readonly<Pick<PodState, 'pod' | 'observed' | 'held'>>;

/** What the server shows: the kubelet. */
export interface PodView {
  list(): Stored<Pod>[];
  find(namespace: string, name: string): FoundPod | undefined;
  /** For a pod that may sleep: wakes it, and keeps it awake until the result is called. */
  keepAwake?(uid: string, cause: string): Promise<() => void> | undefined;
  /** The probe results of running containers so far. */
  probeCounts?(): readonly ProbeCount[];
}
