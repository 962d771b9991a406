/** Everything that runs pods, whatever its kind, and what can be done with it. */
import { useMemo } from 'preact/hooks';
import type { KubeObject, Stored } from '../api/object.js';
import { rfc3339 } from './model/time.js';
import { useObjects, type App } from './app.js';
import { CRON_JOBS, DAEMON_SETS, DEPLOYMENTS, JOBS, STATEFUL_SETS } from './kinds.js';
import { pathOf, type KindOf } from './model/kinds.js';
import { templateOf, workloadState, type WorkloadObject, type WorkloadState } from '../api/summaries/workload-state.js';
import { subjectOf, type Problem } from '../api/problems/problem.js';
import { sameJson } from '../base/same-json.js';
import { patchSeen, type Patch } from './net/seen.js';
import { isFailing } from './problems.js';

export const WORKLOAD_KINDS: Readonly<Record<string, KindOf>> = {
  Deployment: DEPLOYMENTS,
  StatefulSet: STATEFUL_SETS,
  DaemonSet: DAEMON_SETS,
  Job: JOBS,
  CronJob: CRON_JOBS,
};

const withKind = (kind: string, objects: readonly Stored[]) =>
  objects.map((object) => ({ ...object, kind }) as Stored<WorkloadObject>);

export function useWorkloads(namespace?: string) {
  const options = namespace === undefined ? {} : { namespace };
  const deployments = useObjects(DEPLOYMENTS, options);
  const statefulSets = useObjects(STATEFUL_SETS, options);
  const daemonSets = useObjects(DAEMON_SETS, options);
  const jobs = useObjects(JOBS, options);
  const cronJobs = useObjects(CRON_JOBS, options);
  const all = [deployments, statefulSets, daemonSets, jobs, cronJobs];
  const objects = useMemo(
    () => [
      ...withKind('Deployment', deployments.all.value),
      ...withKind('StatefulSet', statefulSets.all.value),
      ...withKind('DaemonSet', daemonSets.all.value),
      ...withKind('Job', jobs.all.value),
      ...withKind('CronJob', cronJobs.all.value),
    ],
    all.map((one) => one.all.value),
  );
  return {
    objects,
    complete: all.every((one) => one.complete.value || one.failure.value !== undefined),
    failure: all.map((one) => one.failure.value).find((failure) => failure !== undefined),
  };
}

const pathTo = ({ kind, metadata }: Stored<WorkloadObject>, subresource?: string): string =>
  pathOf(WORKLOAD_KINDS[kind] as KindOf, metadata.namespace, metadata.name, subresource);

/** @param from the number that the user saw when they began to type */
export const scale = ({ api }: App, object: Stored<WorkloadObject>, from: number, replicas: number): Promise<void> =>
  patchSeen<KubeObject & { spec?: { replicas?: number } }>(api, pathTo(object, 'scale'), object, ({ spec }) => {
    const now = spec?.replicas ?? 0;
    if (now !== from && now !== replicas)
      throw new Error(`Someone else has scaled ${object.metadata.name} to ${now}. Press Scale again to override that.`);
    return { type: 'application/merge-patch+json', body: { spec: { replicas } } };
  });

/** Restarts a workload as `kubectl rollout restart` does. */
export function restart({ api, clock }: App, object: Stored<WorkloadObject>): Promise<void> {
  const annotations = { 'kubectl.kubernetes.io/restartedAt': rfc3339(clock.nowMs()) };
  const body = { spec: { template: { metadata: { annotations } } } };
  return patchSeen(api, pathTo(object), object, () => ({ type: 'application/strategic-merge-patch+json', body }));
}

/** Never undoes a version that has come since the user saw the object. */
export const rollBack = ({ api }: App, object: Stored<WorkloadObject>, undo: Patch): Promise<void> =>
  patchSeen<WorkloadObject>(api, pathTo(object), object, (live) => {
    if (sameJson(templateOf(live), templateOf(object))) return undo;
    throw new Error(`${object.metadata.name} has got a newer version since you were asked, so nothing was changed`);
  });

/** As {@link workloadState}, but a workload with a critical problem is not called running. */
export function judgedState(object: Stored<WorkloadObject>, problems: readonly Problem[] | undefined): WorkloadState {
  const state = workloadState(object);
  const fails = state.tone !== 'bad' && isFailing(problems, subjectOf(object.kind, object));
  return fails ? { ...state, text: 'Failing', tone: 'bad' } : state;
}
