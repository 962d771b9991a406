/** What the kubelet records of a pod's sleep, and what follows from it for the pod's containers. Pure. */
import { SLEEPING } from '../../api/skein/sleep.js';
import type { Container as ContainerSpec, Pod, Volume } from '../../api/types/core-v1.js';
import { isRecord } from '../../base/is-record.js';
import { IMAGE_VOLUMES_NOTE } from '../images/image-collector.js';
import type { Container } from '../runtime/runtime.js';
import { NOTE } from './container-notes.js';
import { instancesOf, podContainers, type Observed } from './pod-model.js';

/** The newest run of a container when its pod fell asleep. */
export interface LastRun extends Pick<Container, 'id' | 'name' | 'image' | 'imageId'> {
  /** False for an init container that had finished, and for a container that was spared. */
  readonly wasRunning: boolean;
  /** It has outlived its stop signal and its grace period, and was not killed. */
  readonly isSpared?: boolean;
  readonly publicImageId: string;
  /** The ids of the images that it mounted, separated by spaces. */
  readonly volumeImageIds: string;
}

export interface Sleep {
  readonly phase: 'asleep' | 'waking' | 'awake';
  readonly runs: readonly LastRun[];
  /** What the pod listened on, such as `80/TCP`. */
  readonly ports: readonly string[];
  /** What the pod is expected to need when it wakes. */
  readonly memoryBytes?: number | undefined;
  /** Why it does not wake now, for its status. */
  readonly delay?: string | undefined;
  readonly isUnsaved?: boolean;
  /** When a wake is overdue, on the monotonic clock. */
  readonly deadlineMs?: number | undefined;
}

/** Whether the pod is asleep or waking. */
export const isDormant = (sleep: Sleep | undefined): boolean => sleep !== undefined && sleep.phase !== 'awake';

/** The ids of the containers that the pod's last sleep stops. */
export const stoppedBy = (sleep: Sleep | undefined): string[] =>
  sleep?.runs.filter(({ wasRunning }) => wasRunning).map(({ id }) => id) ?? [];

export const wasSpared = (sleep: Sleep | undefined, containerId: string): boolean =>
  sleep?.runs.some(({ id, isSpared }) => id === containerId && isSpared === true) ?? false;

/** Whether an exit of the container is the answer to the sleep's stop signal, however late it comes. */
export const wasAskedToStop = (sleep: Sleep | undefined, containerId: string): boolean =>
  stoppedBy(sleep).includes(containerId) || wasSpared(sleep, containerId);

/** The volumes that a pod only gets from elsewhere, or that hold nothing lasting. */
const holdsNoData = ({ configMap, secret, projected, downwardAPI, image, emptyDir }: Volume): boolean =>
  (configMap ?? secret ?? projected ?? downwardAPI ?? image) !== undefined || emptyDir?.medium === 'Memory';

/** Killing such a container may lose what it has acknowledged. */
export function writesToVolume(pod: Pod, containerName: string): boolean {
  const container = podContainers(pod).find(({ spec }) => spec.name === containerName)?.spec;
  const mounts = [
    ...(container?.volumeMounts?.filter(({ readOnly }) => !readOnly) ?? []),
    ...(container?.volumeDevices ?? []),
  ];
  const written = new Set(mounts.map(({ name }) => name));
  return (pod.spec?.volumes ?? []).some(
    (volume) => written.has(volume.name) && !holdsNoData(volume) && volume.persistentVolumeClaim?.readOnly !== true,
  );
}

/**
 * Whether the sandbox is still the one in which the containers ran before the sleep. It keeps their routes, firewall
 * rules and closing connections, so it is replaced, unless an init container may have prepared it.
 */
export function hasUsedSandbox(pod: Pod, sleep: Sleep | undefined, observed: Observed, sandboxId: string): boolean {
  if (!isDormant(sleep) || podContainers(pod).some(({ kind }) => kind === 'init')) return false;
  const inside = observed.containers.filter((one) => one.sandboxId === sandboxId);
  const hasRunSince = ({ id, name }: Container) => instancesOf(observed, name)[0]?.id !== id;
  const stopped = inside.filter(({ id }) => stoppedBy(sleep).includes(id));
  return stopped.length > 0 && !stopped.some(hasRunSince) && inside.every(({ state }) => state === 'exited');
}

export const stillStopping = (sleep: Sleep | undefined, { containers }: Observed): Container[] =>
  sleep ? containers.filter(({ id, state }) => state === 'running' && stoppedBy(sleep).includes(id)) : [];

/** The run that the next start of a container continues; undefined if that start is not part of a wake. */
export function runToResume(
  sleep: Sleep | undefined,
  observed: Observed,
  { name, image }: ContainerSpec,
): LastRun | undefined {
  const run = sleep?.runs.find((one) => one.name === name && one.image === image);
  if (!run) return undefined;
  const newest = instancesOf(observed, name).find(({ state }) => state === 'exited');
  return (newest ? newest.id === run.id : isDormant(sleep)) ? run : undefined;
}

/** How many of a container's runs so far began with a wake, and so were no restarts. */
export const wakesOf = (container: Container | undefined): number => Number(container?.annotations[NOTE.wakes]) || 0;

/** The same for the container's next run. */
export function nextWakes(observed: Observed, name: string): number {
  const last = instancesOf(observed, name).find(({ state }) => state === 'exited');
  return wakesOf(last) + (last?.reason === SLEEPING ? 1 : 0);
}

export const lastRun = ({ id, name, image, imageId, state, annotations }: Container): LastRun => ({
  id,
  name,
  image,
  imageId,
  wasRunning: state === 'running',
  publicImageId: annotations[NOTE.imageId] ?? imageId,
  volumeImageIds: annotations[IMAGE_VOLUMES_NOTE] ?? '',
});

const isLastRun = (value: unknown): value is LastRun =>
  isRecord(value) &&
  ['id', 'name', 'image', 'imageId', 'publicImageId', 'volumeImageIds'].every((key) => typeof value[key] === 'string');

/** A pod with a damaged record starts as after a crash. */
export function parseSleep(text: string): Sleep | undefined {
  try {
    const { phase, runs, ports, memoryBytes } = JSON.parse(text) as Record<string, unknown>;
    if (!Array.isArray(runs) || !runs.every(isLastRun) || !Array.isArray(ports)) return undefined;
    const known = typeof memoryBytes === 'number' && memoryBytes > 0 ? { memoryBytes } : {};
    return { phase: phase === 'awake' ? phase : 'asleep', runs, ports: ports.map(String), ...known };
  } catch {
    return undefined;
  }
}
