/**
 * How far one workload is, judged from its status and its pods. Durations are measured on the caller's clock, not by
 * the nodes' timestamps.
 */
import { hasStopped } from '../../../api/skein/docker-annotations.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import { MERGE_REFUSED } from '../../../api/skein/merged-files.js';
import { moveOf } from '../../../api/skein/rebalancing.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { isUp, lastExitOf } from '../../../api/skein/sleep.js';
import { VERSION_ANNOTATION } from '../../translate/names.js';
import type { ServicePlan } from '../../translate/translate.js';
import { hasFailed, serviceOf, templateOf } from '../plans/changes.js';

/** Each stage includes those before it. `finished`: a container that Docker would leave stopped has exited with 0. */
export type Stage = 'waiting' | 'started' | 'healthy' | 'done' | 'finished' | 'failed';

export interface Progress {
  readonly stage: Stage;
  readonly text: string;
  /** The pod that holds it up. */
  readonly pod?: Stored<Pod> | undefined;
  /** Its containers have exited with 0, so it will not be healthy any more. */
  readonly hasExited?: boolean;
  /** Docker would call it unhealthy by now. */
  readonly isUnhealthy?: boolean;
}

export interface Expectation extends Pick<ServicePlan, 'mayFinish' | 'mustFinish' | 'unhealthySeconds'> {
  readonly maxRestarts: number;
  /** The pods that were there before are being replaced, and do not count. */
  readonly isRestart?: boolean;
  readonly isTrusted?: boolean | undefined;
  /** Restart counts of the pods that were there before, by uid. */
  readonly earlier: ReadonlyMap<string, number>;
  /** Those of them that {@link isShaky}. Absent if the caller does not wait to see a pod stay up. */
  readonly shaky?: ReadonlySet<string>;
}

/** A pull or a mount may fail once and then work. */
export const STUCK_MS = 20_000;
/** A Job that nothing waits for is left to run after this. */
const BACKGROUND_MS = 10_000;
/** A container counts as up when it has run this long, and longer than its last run if that has failed. */
const STEADY_MS = 2_000;
const MAX_STEADY_MS = 10_000;
export const STUCK = /^(ErrImage|ImagePull|InvalidImageName|CreateContainer|RunContainerError)/;

export const statusesOf = ({ status }: Pod) => [
  ...(status?.initContainerStatuses ?? []),
  ...(status?.containerStatuses ?? []),
];
/** The status of the container that blocks the pod. */
export const statusOf = (pod: Pod) => statusesOf(pod).find(({ ready }) => !ready) ?? statusesOf(pod)[0];
export const restartsOf = (pod: Pod): number => Math.max(0, ...statusesOf(pod).map(({ restartCount }) => restartCount));
/** Whether the pod has exited with 0 or used up its restarts, and the kubelet does not restart it. */
export function isStopped(pod: Pod): boolean {
  const status = statusOf(pod);
  return status !== undefined && hasStopped(pod, status);
}
const exitOf = (pod: Pod) => lastExitOf(statusOf(pod));
export const hasStarted = (pod: Pod) => isUp(statusOf(pod)) || exitOf(pod) !== undefined;

/** Why a machine refused a pod, or ended it. */
export function rejectionText({ spec, status }: Pod): string {
  const text = status?.message ?? 'it failed';
  if (status?.reason !== 'SysctlForbidden') return text;
  const names = spec?.securityContext?.sysctls?.map(({ name }) => name).join(',');
  return `${text}; start the agent of ${spec?.nodeName} with --allowed-unsafe-sysctls ${names}, and those of all machines that its placement allows`;
}

/** Whether the pod may be in a crash loop, even if it is ready at this moment. */
export const isShaky = (pod: Pod, nowMs: number): boolean =>
  !isReady(pod) ||
  statusesOf(pod).some(
    ({ state }) => nowMs - Date.parse(state?.running?.startedAt ?? '') < MAX_STEADY_MS && restartsOf(pod) > 0,
  );

export function exitText(pod: Pod | undefined): string {
  const exit = pod && exitOf(pod);
  if (!exit) return pod ? rejectionText(pod) : 'it failed';
  return exit.reason === 'OOMKilled'
    ? 'it ran out of memory'
    : `it exited with ${exit.exitCode}${exit.message ? `: ${exit.message}` : ''}`;
}

export function waitingText(pod: Pod): string {
  const { waiting, running } = statusOf(pod)?.state ?? {};
  const containers = [...(pod.spec?.initContainers ?? []), ...(pod.spec?.containers ?? [])];
  const probe = containers.find(({ name }) => name === statusOf(pod)?.name)?.startupProbe;
  if (running)
    return probe?.tcpSocket
      ? `waiting for port ${probe.tcpSocket.port}`
      : probe
        ? 'waiting for its health check'
        : 'starting';
  if (waiting?.reason && STUCK.test(waiting.reason)) return `${waiting.reason}: ${waiting.message ?? ''}`;
  if (exitOf(pod)) return exitText(pod);
  return pod.status?.conditions?.find(({ reason }) => reason === 'Unschedulable')?.message ?? 'starting';
}

export class ProgressJudge {
  private readonly firstSeenMs = new Map<string, number>();

  constructor(private readonly expected: Expectation) {}

  judge(workload: KubeObject, allPods: readonly Stored<Pod>[], nowMs: number): Progress {
    if (workload.kind === 'CronJob') return { stage: 'done', text: 'scheduled' };
    const version = templateOf(workload)?.metadata?.annotations?.[VERSION_ANNOTATION];
    const ofService = allPods.filter(
      (pod) =>
        serviceOf(pod) === serviceOf(workload) &&
        !pod.metadata.deletionTimestamp &&
        (!this.expected.isRestart || this.isNew(pod)),
    );
    const pods = ofService.filter(({ metadata }) => metadata.annotations?.[VERSION_ANNOTATION] === version);
    // The failure of a pod that rebalancing has added only ends that move.
    for (const pod of pods.filter((one) => moveOf(one)?.phase !== 'starting')) {
      const text = this.failureOf(pod, workload.kind === 'Job', nowMs);
      if (text !== undefined) return { stage: 'failed', text, pod };
    }
    return workload.kind === 'Job' ? this.ofJob(workload, pods, nowMs) : this.ofReplicas(workload, pods, nowMs);
  }

  private ofJob(job: KubeObject, pods: readonly Stored<Pod>[], nowMs: number): Progress {
    const failed = pods.findLast(({ status }) => status?.phase === 'Failed');
    if (hasFailed(job)) return { stage: 'failed', text: exitText(failed), pod: failed };
    const { succeeded = 0 } = (job.status ?? {}) as { succeeded?: number };
    if (succeeded >= ((job.spec as { completions?: number }).completions ?? 1))
      return { stage: 'done', text: 'completed', hasExited: true };
    const pod = pods.find(({ status }) => status?.phase !== 'Failed');
    if (!pod || !hasStarted(pod)) return { stage: 'waiting', text: pod ? waitingText(pod) : 'starting', pod };
    const isLeftToRun = !this.expected.mustFinish && this.lasted(pod, 'running', nowMs) >= BACKGROUND_MS;
    if (isLeftToRun) return { stage: 'done', text: 'still running' };
    return { stage: isReady(pod) && this.isHealthy(pod, nowMs) ? 'healthy' : 'started', text: 'running', pod };
  }

  private ofReplicas(
    { kind, metadata, spec, status }: KubeObject,
    all: readonly Stored<Pod>[],
    nowMs: number,
  ): Progress {
    const counts = (status ?? {}) as Readonly<Record<string, number | undefined>>;
    if ((counts['observedGeneration'] ?? 0) < (metadata.generation ?? 0)) return { stage: 'waiting', text: 'starting' };
    const pods = all.filter((pod) => pod.status?.phase !== 'Failed');
    const isOneShot = (pod: Stored<Pod>) =>
      this.isNew(pod) && exitOf(pod)?.exitCode === 0 && !pod.spec?.containers[0]?.startupProbe;
    if (this.expected.mayFinish && pods.length > 0 && pods.every(isOneShot))
      return { stage: 'finished', text: 'completed', hasExited: true };
    const [wanted = 0, total = 0, updated = 0, available = 0] =
      kind === 'DaemonSet'
        ? ['desiredNumberScheduled', 'currentNumberScheduled', 'updatedNumberScheduled', 'numberAvailable'].map(
            (name) => counts[name],
          )
        : [
            (spec as { replicas?: number }).replicas,
            counts['replicas'],
            counts['updatedReplicas'],
            counts['availableReplicas'],
          ];
    const ready = pods.filter(isReady).length;
    const text = `${ready}/${wanted} ready`;
    const steady = pods.filter((one) => isReady(one) && this.isSteady(one, nowMs)).length;
    if (ready >= wanted) {
      const hasSettled = (this.expected.isTrusted || available >= wanted) && steady >= wanted;
      const isDone = total === wanted && updated >= wanted && hasSettled;
      const isHealthy = pods.filter((one) => isReady(one) && this.isHealthy(one, nowMs)).length >= wanted;
      return { stage: isDone ? 'done' : isHealthy ? 'healthy' : 'started', text };
    }
    const pod = pods.find((one) => !isReady(one));
    const isUnhealthy = pod !== undefined && this.isUnhealthy(pod, nowMs);
    const late = `its health check did not pass within ${this.expected.unhealthySeconds}s`;
    return {
      stage: pods.some(hasStarted) ? 'started' : 'waiting',
      text: `${text}, ${isUnhealthy ? late : pod ? waitingText(pod) : 'starting'}`,
      pod,
      isUnhealthy,
    };
  }

  private failureOf(pod: Stored<Pod>, isOfJob: boolean, nowMs: number): string | undefined {
    const { earlier, maxRestarts } = this.expected;
    if (pod.status?.phase === 'Failed') return this.isNew(pod) && !isOfJob ? exitText(pod) : undefined;
    const isUnwanted = exitOf(pod)?.exitCode !== 0 || pod.spec?.containers[0]?.startupProbe !== undefined;
    if (this.isNew(pod) && isStopped(pod) && isUnwanted) return exitText(pod);
    const restarts = restartsOf(pod) - (earlier.get(pod.metadata.uid) ?? 0);
    if (restarts >= maxRestarts && !isReady(pod)) return `${exitText(pod)}, and was restarted ${restarts} times`;
    const { waiting } = statusOf(pod)?.state ?? {};
    if (waiting?.message?.startsWith(MERGE_REFUSED)) return waiting.message;
    if (STUCK.test(waiting?.reason ?? '') && this.lasted(pod, 'stuck', nowMs) >= STUCK_MS) return waitingText(pod);
    return undefined;
  }

  /** As in Docker, a container is not ended for being unhealthy: it may be migrating its data. */
  private isUnhealthy(pod: Pod, nowMs: number): boolean {
    const { unhealthySeconds = Infinity } = this.expected;
    return statusOf(pod)?.state?.running !== undefined && this.lasted(pod, 'unready', nowMs) > unhealthySeconds * 1000;
  }

  /** A container without a health check is ready from its start, also if it exits a moment later. */
  private isSteady(pod: Stored<Pod>, nowMs: number): boolean {
    const [{ earlier, shaky }, { uid }] = [this.expected, pod.metadata];
    if (!shaky || (earlier.get(uid) === restartsOf(pod) && !shaky.has(uid))) return true;
    const lastRunsMs = statusesOf(pod).map(({ lastState }) => {
      const { startedAt = '', finishedAt = '' } = lastState?.terminated ?? {};
      // A container that could not be started has no real start time.
      return Date.parse(startedAt) > 0 ? Date.parse(finishedAt) - Date.parse(startedAt) || 0 : 0;
    });
    return this.lasted(pod, 'ready', nowMs) >= Math.min(STEADY_MS + Math.max(0, ...lastRunsMs), MAX_STEADY_MS);
  }

  private isHealthy(pod: Stored<Pod>, nowMs: number): boolean {
    const isChecked = pod.spec?.containers.every(({ readinessProbe }) => readinessProbe) === true;
    return isChecked || this.isSteady(pod, nowMs);
  }

  private isNew({ metadata }: Stored<Pod>): boolean {
    return !this.expected.earlier.has(metadata.uid);
  }

  private keyOf(pod: Pod, state: string): string {
    return `${pod.metadata.uid} ${restartsOf(pod)} ${state}`;
  }

  private lasted(pod: Pod, state: string, nowMs: number): number {
    const sinceMs = this.firstSeenMs.get(this.keyOf(pod, state)) ?? nowMs;
    this.firstSeenMs.set(this.keyOf(pod, state), sinceMs);
    return nowMs - sinceMs;
  }
}
