/** Everything that runs pods, whatever its kind, and what can be done with it. */
import { useMemo } from 'preact/hooks';
import type { Stored } from '../api/object.js';
import { rfc3339 } from './model/time.js';
import { useObjects, type App } from './app.js';
import { CRON_JOBS, DAEMON_SETS, DEPLOYMENTS, JOBS, STATEFUL_SETS } from './kinds.js';
import { pathOf, type KindOf } from './model/kinds.js';
import type { WorkloadObject } from '../api/summaries/workload-state.js';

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

export const scale = ({ api }: App, object: Stored<WorkloadObject>, replicas: number): Promise<unknown> =>
  api.json(pathTo(object, 'scale'), {
    method: 'PATCH',
    type: 'application/merge-patch+json',
    body: { spec: { replicas } },
  });

/** Restarts a workload as `kubectl rollout restart` does. */
export const restart = ({ api, clock }: App, object: Stored<WorkloadObject>): Promise<unknown> => {
  const annotations = { 'kubectl.kubernetes.io/restartedAt': rfc3339(clock.nowMs()) };
  return api.json(pathTo(object), {
    method: 'PATCH',
    type: 'application/strategic-merge-patch+json',
    body: { spec: { template: { metadata: { annotations } } } },
  });
};

export const change = ({ api }: App, object: Stored<WorkloadObject>, { type, body }: { type: string; body: unknown }) =>
  api.json(pathTo(object), { method: 'PATCH', type, body });
