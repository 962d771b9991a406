/** The kubelet's pods as its servers see them. */
import type { Pod } from '../../../api/types/core-v1.js';
import type { ProbeCount } from '../../probes/prober.js';
import type { Observed } from '../pod-model.js';

/** What the server shows: the kubelet. */
export interface PodView {
  list(): Pod[];
  find(namespace: string, name: string): { readonly pod: Pod; readonly observed: Observed } | undefined;
  /** The probe results of running containers so far. */
  probeCounts?(): readonly ProbeCount[];
}
