/**
 * What keeps one pod from doing its work. Pure: judged at the time that is given, so that what just began is no problem
 * yet.
 */
import type { Stored } from '../object.js';
import type { Container, ContainerStateTerminated, ContainerStatus, Event, Pod } from '../types/core-v1.js';
import { endAdvice, endText, STOPPED_WITH_NODE } from './exit-code.js';
import { inTermsOf, problem, subjectOf, timeOf, type Diagnosis, type Problem, type Worded } from './problem.js';
import { whyUnschedulable, type Claims } from './scheduling.js';
import { someOf } from './text.js';
import { hasStopped } from '../skein/docker-annotations.js';
import { AWAITS_MEMORY, SLEEPING } from '../skein/sleep.js';

/** How long a pod may take to start and become ready before it needs attention. */
const PATIENCE_MS = 30_000;
const MANY_RESTARTS = 3;
/** A container that terminated within this time is still reported. */
const LATELY_MS = 10 * 60_000;

const IMAGE_REASONS = [
  'ErrImagePull',
  'ImagePullBackOff',
  'ErrImageNeverPull',
  'InvalidImageName',
  'ImageInspectError',
];
const CONFIG_REASONS = ['CreateContainerConfigError', 'CreateContainerError', 'RunContainerError'];

/** @param warnings Events of the pod, the newest first */
export function podProblem(pod: Stored<Pod>, warnings: readonly Event[], nowMs: number): Problem | undefined {
  const found = diagnosePod(pod, warnings, nowMs);
  return found && problem({ ...found, rule: 'WorkloadProblem', about: subjectOf('Pod', pod) });
}

export const diagnosePod = (
  pod: Pod,
  warnings: readonly Event[],
  nowMs: number,
  claims?: Claims,
): Diagnosis | undefined => inTermsOf(pod, diagnose(pod, warnings, nowMs, claims));

function diagnose(pod: Pod, warnings: readonly Event[], nowMs: number, claims?: Claims): Worded | undefined {
  const { metadata, spec, status } = pod;
  if (metadata.deletionTimestamp) return overdue(pod, nowMs);
  if (status?.phase === 'Succeeded') return undefined;
  if (status?.phase === 'Failed') return failed(pod);
  const scheduled = status?.conditions?.find(({ type }) => type === 'PodScheduled');
  if (scheduled?.status === 'False' && !spec?.schedulingGates?.length)
    return {
      summary: 'cannot be scheduled',
      ...whyUnschedulable(pod, scheduled.message ?? '', claims),
      message: scheduled.message,
      sinceMs: timeOf(scheduled.lastTransitionTime),
      severity: 'critical',
      isWait: true,
    };
  const kept = stranded(pod);
  if (kept) return kept;
  const containers = new Map(
    [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].map((one) => [one.name, one]),
  );
  const statuses = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
  const stopped = statuses.find((one) => hasStopped(pod, one));
  if (stopped) return afterStop(stopped);
  for (const one of statuses) {
    const container = containers.get(one.name);
    const found = waits(one, container) ?? restarts(one, container, nowMs);
    if (found) return found;
  }
  return slow(pod, warnings, nowMs);
}

/** A container that has done its work is no problem. One that has used up its restarts is. */
function afterStop({ name, state }: ContainerStatus): Worded | undefined {
  const end = state?.terminated;
  if (!end || end.exitCode === 0) return undefined;
  return {
    summary: 'has failed',
    cause: `Container ${name} ${endText(end)}, and its restart policy allows no further restart.`,
    ...endAdvice(end, ''),
    message: end.message,
    log: { container: name, previous: false },
    sinceMs: timeOf(end.finishedAt),
    severity: 'critical',
  };
}

/** Reports a pod that is not replaced although its node is lost. What its containers last reported is outdated. */
function stranded({ spec, status }: Pod): Worded | undefined {
  const mark = status?.conditions?.find(({ type, reason }) => type === 'DisruptionTarget' && reason === 'NodeLost');
  if (mark?.status !== 'True') return undefined;
  const node = spec?.nodeName ?? '';
  return {
    summary: 'stays on a lost node',
    cause: `It may still run on ${node}, or nothing could take its place.`,
    remedy: `Bring the machine back. If it is certainly off, this deletes its pods: \`kubectl taint node ${node} node.kubernetes.io/out-of-service:NoExecute\`. Remove the taint when it is back.`,
    message: mark.message,
    sinceMs: timeOf(mark.lastTransitionTime),
    severity: 'critical',
    isWait: true,
  };
}

function overdue({ metadata, spec }: Pod, nowMs: number): Worded | undefined {
  const dueMs = timeOf(metadata.deletionTimestamp) ?? nowMs;
  if (nowMs - dueMs < PATIENCE_MS) return undefined;
  const finalizers = metadata.finalizers ?? [];
  return {
    summary: 'is stuck terminating',
    sinceMs: dueMs,
    severity: 'critical',
    ...(finalizers.length > 0
      ? {
          cause: `It is waiting for finalizers: ${someOf(finalizers, 5)}.`,
          remedy: 'Check the controller that added these finalizers.',
        }
      : {
          cause: `Node ${spec?.nodeName ?? ''} has not confirmed that its containers have stopped.`,
          remedy: `Bring the machine back. If it is certainly off: \`kubectl -n ${metadata.namespace} delete pod ${metadata.name} --force\`.`,
        }),
  };
}

function failed({ spec, status }: Pod): Worded {
  const hasFailed = ({ state }: ContainerStatus) => state?.terminated && state.terminated.exitCode !== 0;
  // A sidecar is stopped when its pod ends, so its exit code explains nothing.
  const isSidecar = (name: string) =>
    spec?.initContainers?.some((one) => one.name === name && one.restartPolicy === 'Always');
  const init = status?.initContainerStatuses?.find((one) => hasFailed(one) && !isSidecar(one.name));
  const failure = init ?? status?.containerStatuses?.find(hasFailed);
  const subject = init ? `Its init container ${init.name}` : 'It';
  const ended = failure?.state?.terminated;
  if (status?.reason === 'Evicted')
    return {
      summary: 'was evicted',
      cause: status.message ?? 'The node was low on a resource.',
      remedy: 'Set its resource requests, or free capacity on the node.',
      inProject: { remedy: 'Set its `deploy.resources.reservations`, or free capacity on the machine.' },
      severity: 'warning',
    };
  return {
    summary: 'has failed',
    cause: ended ? `${subject} ${endText(ended)}.` : (status?.message ?? status?.reason ?? 'No reason was reported.'),
    ...endAdvice(ended, 'Its events may tell more.'),
    message: ended?.message,
    log: failure && { container: failure.name, previous: false },
    sinceMs: timeOf(ended?.finishedAt),
    severity: 'critical',
  };
}

function waits({ name, state, lastState }: ContainerStatus, container: Container | undefined): Worded | undefined {
  const { reason = '', message } = state?.waiting ?? {};
  if (IMAGE_REASONS.includes(reason))
    return {
      summary: 'cannot pull its image',
      cause: `No registry and no peer gave ${container?.image ?? 'the image'}${reason === 'InvalidImageName' ? ': the image name is invalid' : ''}.`,
      remedy:
        'Check name and tag. A private registry needs `skein registry login`; without any registry, `skein image import FILE.tar` brings it.',
      message,
      severity: 'critical',
    };
  if (CONFIG_REASONS.includes(reason)) {
    // Kubernetes has no reason for this case. Only the kubelet's whole message, around a valid name, is recognized.
    const [, kind, missing] = /^(configmap|secret) "([a-z0-9.-]{1,253})" not found$/.exec(message ?? '') ?? [];
    return {
      summary: 'cannot be started',
      cause: missing
        ? `It needs the ${kind === 'secret' ? 'Secret' : 'ConfigMap'} ${missing}, which does not exist.`
        : `Container ${name} could not be created.`,
      remedy: missing
        ? 'Create it: the pod then starts by itself.'
        : 'Check the container’s command, volumes and environment.',
      message,
      severity: 'critical',
    };
  }
  if (reason === SLEEPING && message?.startsWith(AWAITS_MEMORY))
    return {
      summary: 'cannot wake',
      cause: 'Its node lacks the memory, and no pod that is awake is stopped for it.',
      remedy: 'Free memory on that node. The problem of the node names the pod that holds the most.',
      message,
      severity: 'critical',
    };
  return reason === 'CrashLoopBackOff' ? crashLoop(name, lastState?.terminated, true) : undefined;
}

function crashLoop(name: string, end: ContainerStateTerminated | undefined, previous: boolean): Worded {
  return {
    summary: 'is in a crash loop',
    cause: end ? `Container ${name} ${endText(end)}.` : `Container ${name} does not stay up.`,
    ...endAdvice(end, 'Check its previous log.'),
    message: end?.message,
    log: { container: name, previous },
    sinceMs: timeOf(end?.finishedAt),
    severity: 'critical',
  };
}

function restarts(
  { name, state, lastState, restartCount }: ContainerStatus,
  container: Container | undefined,
  nowMs: number,
): Worded | undefined {
  const end = state?.terminated ?? lastState?.terminated;
  const endedMs = timeOf(end?.finishedAt) ?? 0;
  if (end?.reason === SLEEPING || end?.message === STOPPED_WITH_NODE) return undefined;
  if (!end || restartCount < MANY_RESTARTS || nowMs - endedMs > LATELY_MS || container?.restartPolicy === 'Always')
    return undefined;
  return {
    summary: `has restarted ${restartCount} times`,
    cause: `Container ${name} ${endText(end)}.`,
    ...endAdvice(end, ''),
    message: end.message,
    log: { container: name, previous: !state?.terminated },
    sinceMs: endedMs,
    severity: 'warning',
  };
}

/** Reports a pod that shows no failure but takes too long. */
function slow({ metadata, spec, status }: Pod, warnings: readonly Event[], nowMs: number): Worded | undefined {
  const condition = (type: string) => status?.conditions?.find((one) => one.type === type);
  const ready = condition('Ready');
  if (ready?.status === 'True') return undefined;
  const sinceMs = timeOf(ready?.lastTransitionTime ?? metadata.creationTimestamp) ?? nowMs;
  if (nowMs - sinceMs < PATIENCE_MS) return undefined;
  const [last] = warnings;
  const common = { message: last?.message, sinceMs, isWait: true } as const;
  const ended = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])].find(
    ({ state }) =>
      state?.terminated?.exitCode &&
      state.terminated.message !== STOPPED_WITH_NODE &&
      state.terminated.reason !== SLEEPING,
  );
  // It is between two restarts.
  if (ended?.state?.terminated) return crashLoop(ended.name, ended.state.terminated, false);
  if (status?.phase === 'Running')
    return {
      summary: 'runs, but is not ready',
      cause: 'Its readiness probe does not succeed, so no Service sends it requests.',
      remedy: 'See whether it answers at the port and path of the probe; its log may tell why not.',
      inProject: spec?.containers.some(({ readinessProbe }) => readinessProbe)
        ? {
            cause: 'Its health check does not succeed.',
            remedy: 'Try the test of its `healthcheck` with `skein exec`; its log may tell why that fails.',
          }
        : {
            cause: 'It does not listen on its port.',
            remedy: 'See whether it listens on that port at all addresses, and not only at 127.0.0.1.',
          },
      severity: 'critical',
      ...common,
    };
  if (!spec?.nodeName && (spec?.schedulingGates?.length || spec?.resourceClaims?.length))
    return {
      summary: 'is not scheduled yet',
      cause: spec.schedulingGates?.length
        ? 'It has scheduling gates.'
        : 'One of its ResourceClaims does not exist, or is being deleted.',
      remedy: spec.schedulingGates?.length
        ? 'Check the controller that should remove them.'
        : 'Create that claim, or its template.',
      severity: 'warning',
      ...common,
    };
  const mount = last?.reason === 'FailedMount' || last?.reason === 'FailedAttachVolume';
  return {
    summary: mount ? 'waits for a volume' : 'is not starting',
    cause: mount
      ? 'A volume could not be mounted.'
      : last
        ? 'Its node reports a failure.'
        : 'Its node has not started the containers yet.',
    remedy: mount ? 'Check that what the volume names exists.' : 'Check the container runtime on the node.',
    severity: last ? 'critical' : 'warning',
    ...common,
  };
}
