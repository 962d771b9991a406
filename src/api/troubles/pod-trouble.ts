/**
 * What keeps one pod from doing its work. Pure: judged at the time that is given, so that what just began is no trouble
 * yet.
 */
import type { Container, ContainerStatus, Event, Pod } from '../types/core-v1.js';
import { endText, endWayOut } from './exit-code.js';
import { placementFinding } from './placement.js';
import { timeOf, type Finding } from './trouble.js';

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
export function podTrouble(pod: Pod, warnings: readonly Event[], nowMs: number): Finding | undefined {
  const { metadata, spec, status } = pod;
  if (metadata.deletionTimestamp) return overdue(pod, nowMs);
  if (status?.phase === 'Succeeded') return undefined;
  if (status?.phase === 'Failed') return failed(pod);
  const scheduled = status?.conditions?.find(({ type }) => type === 'PodScheduled');
  if (scheduled?.status === 'False')
    return {
      what: 'cannot be scheduled',
      ...placementFinding(scheduled.message ?? '', pod),
      said: scheduled.message,
      sinceMs: timeOf(scheduled.lastTransitionTime),
      tone: 'bad',
      isWait: true,
    };
  const containers = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])];
  const statuses = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
  for (const one of statuses) {
    const container = containers.find(({ name }) => name === one.name);
    const found = waits(one, container) ?? restarts(one, container, nowMs);
    if (found) return found;
  }
  return slow(pod, warnings, nowMs);
}

function overdue({ metadata, spec }: Pod, nowMs: number): Finding | undefined {
  const dueMs = timeOf(metadata.deletionTimestamp) ?? nowMs;
  if (nowMs - dueMs < PATIENCE_MS) return undefined;
  const finalizers = metadata.finalizers ?? [];
  return {
    what: 'is stuck terminating',
    sinceMs: dueMs,
    tone: 'bad',
    ...(finalizers.length > 0
      ? {
          why: `It is waiting for finalizers: ${finalizers.join(', ')}.`,
          wayOut: 'Check the controller that added these finalizers.',
        }
      : {
          why: `Node ${spec?.nodeName ?? ''} has not confirmed that its containers have stopped.`,
          wayOut: 'Bring the machine back. If it is certainly off: `kubectl delete pod --force`.',
        }),
  };
}

function failed({ status }: Pod): Finding {
  const failure = status?.containerStatuses?.find(({ state }) => state?.terminated && state.terminated.exitCode !== 0);
  const ended = failure?.state?.terminated;
  if (status?.reason === 'Evicted')
    return {
      what: 'was evicted',
      why: status.message ?? 'The node was low on a resource.',
      wayOut: 'Set its resource requests, or free capacity on the node.',
      tone: 'busy',
    };
  return {
    what: 'has failed',
    why: ended ? `It ${endText(ended)}.` : (status?.message ?? status?.reason ?? 'No reason was reported.'),
    wayOut: ended ? endWayOut(ended) : 'Its events may tell more.',
    said: ended?.message,
    spoke: failure && { container: failure.name, before: false },
    sinceMs: timeOf(ended?.finishedAt),
    tone: 'bad',
  };
}

function waits({ name, state, lastState }: ContainerStatus, container: Container | undefined): Finding | undefined {
  const { reason = '', message } = state?.waiting ?? {};
  if (IMAGE_REASONS.includes(reason))
    return {
      what: 'cannot pull its image',
      why: `No registry and no peer gave ${container?.image ?? 'the image'}${reason === 'InvalidImageName' ? ': the image name is invalid' : ''}.`,
      wayOut:
        'Check name and tag. A private registry needs a pull secret; without any registry, `skein image import FILE.tar` brings it.',
      said: message,
      tone: 'bad',
    };
  if (CONFIG_REASONS.includes(reason)) {
    const [, kind, missing] = /(configmap|secret) "([^"]+)" not found/i.exec(message ?? '') ?? [];
    return {
      what: 'cannot be started',
      why: missing
        ? `It needs the ${kind === 'secret' ? 'Secret' : 'ConfigMap'} ${missing}, which does not exist.`
        : `Container ${name} could not be created.`,
      wayOut: missing
        ? 'Create it: the pod then starts by itself.'
        : 'Check the container’s command, volumes and environment.',
      said: message,
      tone: 'bad',
    };
  }
  if (reason !== 'CrashLoopBackOff') return undefined;
  const end = lastState?.terminated;
  return {
    what: 'is in a crash loop',
    why: end ? `Container ${name} ${endText(end)}.` : `Container ${name} does not stay up.`,
    wayOut: end ? endWayOut(end) : 'Check its previous log.',
    said: end?.message,
    spoke: { container: name, before: true },
    sinceMs: timeOf(end?.finishedAt),
    tone: 'bad',
  };
}

function restarts(
  { name, state, lastState, restartCount }: ContainerStatus,
  container: Container | undefined,
  nowMs: number,
): Finding | undefined {
  const end = state?.terminated ?? lastState?.terminated;
  const endedMs = timeOf(end?.finishedAt) ?? 0;
  if (!end || restartCount < MANY_RESTARTS || nowMs - endedMs > LATELY_MS || container?.restartPolicy === 'Always')
    return undefined;
  return {
    what: `has restarted ${restartCount} times`,
    why: `Container ${name} ${endText(end)}.`,
    wayOut: endWayOut(end),
    said: end.message,
    spoke: { container: name, before: !state?.terminated },
    sinceMs: endedMs,
    tone: 'busy',
  };
}

/** Reports a pod that shows no failure but takes too long. */
function slow({ metadata, status }: Pod, warnings: readonly Event[], nowMs: number): Finding | undefined {
  const condition = (type: string) => status?.conditions?.find((one) => one.type === type);
  const ready = condition('Ready');
  if (ready?.status === 'True') return undefined;
  const sinceMs = timeOf(ready?.lastTransitionTime ?? metadata.creationTimestamp) ?? nowMs;
  if (nowMs - sinceMs < PATIENCE_MS) return undefined;
  const [last] = warnings;
  const common = { said: last?.message, sinceMs, isWait: true } as const;
  if (status?.phase === 'Running')
    return {
      what: 'runs, but is not ready',
      why: 'Its readiness probe does not succeed, so no Service sends it requests.',
      wayOut: 'See whether it answers at the port and path of the probe; its log may tell why not.',
      tone: 'bad',
      ...common,
    };
  const mount = last?.reason === 'FailedMount' || last?.reason === 'FailedAttachVolume';
  return {
    what: mount ? 'waits for a volume' : 'is not starting',
    why: mount
      ? 'A volume could not be mounted.'
      : last
        ? 'Its node reports a failure.'
        : 'Its node has not started the containers yet.',
    wayOut: mount ? 'Check that what the volume names exists.' : 'Check the container runtime on the node.',
    tone: last ? 'bad' : 'busy',
    ...common,
  };
}
