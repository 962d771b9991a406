/** Decides whether a pod may sleep, and when it must wake. Pure. */
import { isReady } from '../../api/readiness.js';
import { controllerOf } from '../../api/object.js';
import { maySleep } from '../../api/skein/sleep.js';
import type { Pod } from '../../api/types/core-v1.js';
import { parseAddress, type IpAddress } from '../../base/ip-address.js';
import { parseIp } from '../../base/ipv4.js';
import type { Container } from '../../node/runtime/runtime.js';
import { isOutdated } from '../../node/kubelet/container-notes.js';
import { instancesOf, isTerminalPhase, newestSandbox, podContainers } from '../../node/kubelet/pod-model.js';
import type { SyncedPod } from '../../node/kubelet/pod-sleep.js';
import { isDormant, stillStopping, wasSpared, writesToVolume } from '../../node/kubelet/sleep-record.js';

/** Why such a pod never sleeps. */
export function obstacleOf(pod: Pod): string | undefined {
  if (pod.spec?.hostNetwork) return "it uses the host's network";
  const isTask = controllerOf(pod)?.kind === 'Job' || (pod.spec?.restartPolicy ?? 'Always') !== 'Always';
  return isTask ? 'it runs to completion' : undefined;
}

export const isEnding = ({ pod, removed, verdict, suspension }: SyncedPod): boolean =>
  removed ||
  (pod.metadata.deletionTimestamp ?? verdict ?? suspension) !== undefined ||
  isTerminalPhase(pod.status?.phase);

export function addressesOf({ observed }: SyncedPod): IpAddress[] {
  const sandbox = newestSandbox(observed);
  return sandbox?.state === 'ready' ? sandbox.ips.flatMap((ip) => parseAddress(ip) ?? []) : [];
}

/**
 * Each pod has a queue, so that a flood fills only its own. The number follows from the address, and so is the same
 * for the next agent. Other programs use low numbers.
 */
export const queueOf = ([address]: readonly IpAddress[]): number => 0xc000 + ((parseIp(address ?? '') ?? 0) % 0x4000);

/** Whether the containers run and have passed their probes. */
export const isServing = ({ pod, sleep, observed }: SyncedPod): boolean =>
  !isDormant(sleep) &&
  stillStopping(sleep, observed).length === 0 &&
  pod.status?.conditions?.some(({ type, status }) => type === 'ContainersReady' && status === 'True') === true;

/** An ephemeral container is somebody's debugging session, and would not start again. */
export const canFallAsleep = (synced: SyncedPod): boolean =>
  isServing(synced) &&
  isReady(synced.pod) &&
  !isEnding(synced) &&
  (synced.pod.spec?.ephemeralContainers ?? []).every(
    ({ name }) => instancesOf(synced.observed, name)[0]?.state === 'exited',
  );

/** What wakes a sleeping pod although no client has come. */
export function causeToWake({ pod, sleep, observed }: SyncedPod): string | undefined {
  if (sleep?.phase !== 'asleep') return 'its node';
  if (!maySleep(pod)) return 'the removal of its annotation';
  const spared = sleep.runs.find(({ isSpared }) => isSpared);
  if (spared) return `container ${spared.name}, which did not stop`;
  const changed = podContainers(pod).find(({ spec }) => {
    const [newest] = instancesOf(observed, spec.name);
    const run = sleep.runs.find(({ name }) => name === spec.name);
    // Only the exited container keeps its image from being collected.
    if (run?.wasRunning) return newest?.id !== run.id || isOutdated(newest, spec);
    return !run && pod.spec?.ephemeralContainers?.some(({ name }) => name === spec.name);
  });
  return changed && `a change of container ${changed.spec.name}`;
}

/** From here on the kernel assigns ports, so the next run may have others. */
const FIRST_EPHEMERAL_PORT = 32_768;

export const isFixedPort = (port: string): boolean => Number.parseInt(port, 10) < FIRST_EPHEMERAL_PORT;

/** Whether any client could know one of these ports. A socket that only sends datagrams has a port too. */
export function canBeReached({ spec }: Pod, listening: ReadonlySet<string>): boolean {
  const containers = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])];
  const declared = containers.flatMap(({ ports = [] }) => ports.map((one) => `${one.containerPort}/${one.protocol}`));
  return [...listening].some((port) => port.endsWith('/TCP') || isFixedPort(port) || declared.includes(port));
}

/** The running containers that a sleep must not kill. */
export const writersOf = ({ pod, observed }: SyncedPod): Container[] =>
  observed.containers.filter(({ name, state }) => state === 'running' && writesToVolume(pod, name));

/** The container that has ignored its stop signal at the last attempt. It is not asked again. */
export const deafContainerOf = (synced: SyncedPod): Container | undefined =>
  writersOf(synced).find(({ id }) => wasSpared(synced.sleep, id));

/** Whether a pod that has just woken can stop again: each of its containers runs, and none ignores its signal. */
export const canGoBack = (synced: SyncedPod): boolean =>
  maySleep(synced.pod) &&
  !deafContainerOf(synced) &&
  stillStopping(synced.sleep, synced.observed).length === 0 &&
  podContainers(synced.pod).every(({ spec, kind }) => {
    const isRunning = instancesOf(synced.observed, spec.name)[0]?.state === 'running';
    return isRunning === (kind === 'app' || kind === 'sidecar');
  });
