/** What runs pods, whatever its kind: how many there should be, and how far it is. */
import type { DaemonSet, Deployment, StatefulSet } from '../types/apps-v1.js';
import type { CronJob, Job } from '../types/batch-v1.js';
import type { PodTemplateSpec } from '../types/core-v1.js';
import { STOPPED } from '../skein/compose-labels.js';

export type Tone = 'good' | 'busy' | 'bad' | 'idle';

export type WorkloadObject =
  | ({ readonly kind: 'Deployment' } & Omit<Deployment, 'kind'>)
  | ({ readonly kind: 'StatefulSet' } & Omit<StatefulSet, 'kind'>)
  | ({ readonly kind: 'DaemonSet' } & Omit<DaemonSet, 'kind'>)
  | ({ readonly kind: 'Job' } & Omit<Job, 'kind'>)
  | ({ readonly kind: 'CronJob' } & Omit<CronJob, 'kind'>);

export interface WorkloadState {
  readonly text: string;
  readonly tone: Tone;
  readonly wanted: number;
  readonly ready: number;
  /** Pods of the newest version. */
  readonly updated: number;
  /** Pods of versions before it. */
  readonly old: number;
}

interface Counts {
  readonly wanted: number;
  readonly ready: number;
  readonly updated: number;
  readonly old?: number;
  /** Whether the status reflects the newest spec. */
  readonly seen: boolean;
}

function stateOf({ wanted, ready, updated, old = 0, seen }: Counts, stuck = false): WorkloadState {
  const counts = { wanted, ready, updated, old };
  if (stuck) return { ...counts, text: 'Stuck', tone: 'bad' };
  // Old pods count as ready, also beside a new one that crashes.
  if (!seen || updated < wanted || old > 0) return { ...counts, text: 'Rolling out', tone: 'busy' };
  if (ready < wanted)
    return { ...counts, text: ready === 0 ? 'Not ready' : 'Partly ready', tone: ready === 0 ? 'bad' : 'busy' };
  return wanted === 0 ? { ...counts, text: 'Scaled to 0', tone: 'idle' } : { ...counts, text: 'Running', tone: 'good' };
}

export function workloadState(object: WorkloadObject): WorkloadState {
  const state = stateOfKind(object);
  const isStopped = object.metadata.annotations?.[STOPPED] !== undefined && state.tone === 'idle';
  return isStopped ? { ...state, text: 'Stopped' } : state;
}

function stateOfKind(object: WorkloadObject): WorkloadState {
  const { metadata } = object;
  const seen =
    ((object.status as { observedGeneration?: number })?.observedGeneration ?? 0) >= (metadata.generation ?? 0);
  switch (object.kind) {
    case 'Deployment': {
      const { spec, status } = object;
      const counts = {
        wanted: spec?.replicas ?? 1,
        ready: status?.readyReplicas ?? 0,
        updated: status?.updatedReplicas ?? 0,
        old: (status?.replicas ?? 0) - (status?.updatedReplicas ?? 0),
        seen,
      };
      if (spec?.paused) return { ...stateOf(counts), text: 'Paused', tone: 'idle' };
      return stateOf(
        counts,
        status?.conditions?.some(({ reason }) => reason === 'ProgressDeadlineExceeded'),
      );
    }
    case 'StatefulSet': {
      const { spec, status } = object;
      const wanted = spec?.replicas ?? 1;
      const partition = spec?.updateStrategy?.rollingUpdate?.partition ?? 0;
      const onDelete = spec?.updateStrategy?.type === 'OnDelete';
      const current = status?.updateRevision === status?.currentRevision;
      const updated = onDelete || current ? wanted : Math.min(wanted, (status?.updatedReplicas ?? 0) + partition);
      return stateOf({ wanted, ready: status?.readyReplicas ?? 0, updated, old: wanted - updated, seen });
    }
    case 'DaemonSet': {
      const { spec, status } = object;
      const wanted = status?.desiredNumberScheduled ?? 0;
      const updated = spec?.updateStrategy?.type === 'OnDelete' ? wanted : (status?.updatedNumberScheduled ?? 0);
      return stateOf({ wanted, ready: status?.numberReady ?? 0, updated, old: wanted - updated, seen });
    }
    case 'Job': {
      const { spec, status } = object;
      const counts = {
        wanted: spec?.completions ?? 1,
        ready: status?.succeeded ?? 0,
        updated: status?.active ?? 0,
        old: 0,
      };
      const is = (type: string) => status?.conditions?.some((one) => one.type === type && one.status === 'True');
      if (is('Complete')) return { ...counts, text: 'Complete', tone: 'idle' };
      if (is('Failed')) return { ...counts, text: 'Failed', tone: 'bad' };
      return spec?.suspend
        ? { ...counts, text: 'Suspended', tone: 'idle' }
        : { ...counts, text: 'Running', tone: 'good' };
    }
    case 'CronJob': {
      const { spec, status } = object;
      const active = status?.active?.length ?? 0;
      const counts = { wanted: active, ready: active, updated: active, old: 0 };
      if (spec?.suspend) return { ...counts, text: 'Suspended', tone: 'idle' };
      return {
        ...counts,
        text: active > 0 ? 'Running' : `At ${spec?.schedule ?? ''}`,
        tone: active > 0 ? 'good' : 'idle',
      };
    }
  }
}

export const templateOf = (object: WorkloadObject): PodTemplateSpec | undefined =>
  object.kind === 'CronJob' ? object.spec?.jobTemplate.spec?.template : object.spec?.template;

export const imagesOf = (template: PodTemplateSpec | undefined): string[] => [
  ...new Set((template?.spec?.containers ?? []).map(({ image }) => image ?? '')),
];
