/** What the pods of an update show about its versions. Pure. */
import type { KubeObject, Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import type { ContainerStatus, Pod } from '../../../api/types/core-v1.js';
import { mayHoldData } from '../../translate/binds.js';
import { VERSION_ANNOTATION } from '../../translate/names.js';
import { serviceOf, storageOf, templateOf } from '../plans/changes.js';
import type { Step } from '../plans/plan.js';
import { statusesOf } from './progress.js';
import { isWorkload } from '../project-client.js';
import { isSameTemplate } from '../versions/versions.js';

/** The claims and paths of machines that these objects write to. */
export const dataOf = (objects: readonly KubeObject[]): string[] =>
  [...new Set(objects.filter(isWorkload).flatMap(storageOf))].filter(mayHoldData);

export const hasData = (objects: readonly KubeObject[]): boolean => dataOf(objects).length > 0;

const versionOf = (workload: KubeObject) => templateOf(workload)?.metadata?.annotations?.[VERSION_ANNOTATION];

const podsOf = (workload: KubeObject, pods: readonly Pod[]) =>
  pods.filter(
    (pod) =>
      serviceOf(pod) === serviceOf(workload) && pod.metadata.annotations?.[VERSION_ANNOTATION] === versionOf(workload),
  );

const hasNeverStarted = ({ state, lastState, restartCount }: ContainerStatus) =>
  state?.waiting !== undefined && !lastState?.terminated && restartCount === 0;

/** The deployed workloads with a new version that may have run. Only its pods can show that it has not. */
export function newCodeIn(
  rollouts: readonly Pick<Step, 'name' | 'workload' | 'mustFinish'>[],
  before: readonly Stored[],
  now: readonly Stored[],
  pods: readonly Pod[],
) {
  const fresh = rollouts.filter(({ workload }) => !before.some((one) => isSameTemplate(one, workload)));
  return fresh.flatMap(({ name, workload, mustFinish }) => {
    const live = now.find((one) => isWorkload(one) && isSameTemplate(one, workload));
    const own = podsOf(workload, pods);
    const isUnstarted =
      (own.length > 0 || workload.kind === 'CronJob') && own.flatMap(statusesOf).every(hasNeverStarted);
    const isMigrating = mustFinish && own.flatMap(statusesOf).some(({ state }) => state?.running);
    return live && !isUnstarted ? [{ name, live, isMigrating }] : [];
  });
}

/** The services that have a ready pod of the version that they had before. */
export const stillServing = (before: readonly Stored[], now: readonly Stored[], pods: readonly Pod[]): string[] =>
  before
    .filter((one) => isWorkload(one) && !now.some((other) => isSameTemplate(one, other)))
    .filter((one) => podsOf(one, pods).some((pod) => isReady(pod) && !pod.metadata.deletionTimestamp))
    .map(serviceOf);
