/** A pod's status, as `kubectl get pods` words it. */
import type { Tone } from '../../api/summaries/workload-state.js';
import type { ContainerStatus, Pod } from '../../api/types/core-v1.js';
import { isSleeping, SLEEPING } from '../../api/skein/sleep.js';

export type { Tone };

export interface PodState {
  readonly text: string;
  readonly tone: Tone;
  readonly ready: number;
  readonly containers: number;
  readonly restarts: number;
}

const endOf = ({ state }: ContainerStatus): string | undefined => {
  const { waiting, terminated } = state ?? {};
  if (waiting?.reason) return waiting.reason;
  if (!terminated) return undefined;
  if (terminated.reason) return terminated.reason;
  return terminated.signal ? `Signal:${terminated.signal}` : `ExitCode:${terminated.exitCode}`;
};

/** Containers before the others that are not through yet: `Init:1/2`, `Init:CrashLoopBackOff`. */
function initText({ spec, status }: Pod): string | undefined {
  const inits = spec?.initContainers ?? [];
  for (const [i, one] of (status?.initContainerStatuses ?? []).entries()) {
    const sidecar = inits.find(({ name }) => name === one.name)?.restartPolicy === 'Always';
    if (one.state?.terminated?.exitCode === 0 || (sidecar && one.started)) continue;
    const end = endOf(one);
    return end && end !== 'PodInitializing' ? `Init:${end}` : `Init:${i}/${inits.length}`;
  }
  return undefined;
}

function textOf(pod: Pod): string {
  const { metadata, status } = pod;
  if (metadata.deletionTimestamp) return status?.reason === 'NodeLost' ? 'Unknown' : 'Terminating';
  if (status?.containerStatuses?.some((one) => one.ready && isSleeping(one))) return SLEEPING;
  const init = initText(pod);
  if (init) return init;
  const statuses = status?.containerStatuses ?? [];
  const ends = statuses.map(endOf).filter((end) => end !== undefined);
  const running = statuses.some(({ ready, state }) => ready && state?.running);
  const end = ends[0];
  if (end === undefined) return status?.reason ?? status?.phase ?? 'Pending';
  return end === 'Completed' && running ? 'Running' : end;
}

const BUSY = ['Pending', 'ContainerCreating', 'PodInitializing', 'Terminating', 'ContainerStatusUnknown'];

function toneOf(text: string, { status }: Pod, allReady: boolean): Tone {
  if (text === 'Running') return allReady ? 'good' : 'busy';
  if (text === 'Completed' || text === 'Succeeded' || text === SLEEPING) return 'idle';
  if (text === 'Pending' && status?.conditions?.some(({ reason }) => reason === 'Unschedulable')) return 'bad';
  return BUSY.includes(text) || /^Init:\d/.test(text) ? 'busy' : 'bad';
}

export function podState(pod: Pod): PodState {
  const statuses = pod.status?.containerStatuses ?? [];
  const ready = statuses.filter((one) => one.ready).length;
  const containers = pod.spec?.containers.length ?? 0;
  const text = textOf(pod);
  const all = [...statuses, ...(pod.status?.initContainerStatuses ?? [])];
  return {
    text,
    tone: toneOf(text, pod, ready === containers),
    ready,
    containers,
    restarts: all.reduce((sum, { restartCount }) => sum + restartCount, 0),
  };
}
