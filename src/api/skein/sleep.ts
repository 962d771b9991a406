/** How the API shows pods that sleep while they are idle (ADR 77). */
import { durationNanos } from '../duration.js';
import type { ContainerStatus, Pod, Probe } from '../types/core-v1.js';

/** The annotation of a pod that says after how long without traffic its containers stop. */
export const SLEEP_AFTER = 'skein.dev/sleep-after';
/** The label of EndpointSlices with such pods. A connection to one takes as long as the pod's start. */
export const MAY_SLEEP = 'skein.dev/may-sleep';
/** The label of EndpointSlices with the longest {@link wakeTimeoutMs} of their pods, unless that is the least. */
export const WAKE_SECONDS = 'skein.dev/wake-seconds';
/** The annotation of a pod with the seconds that its start may take, in place of a startup probe that never fails. */
export const START_PERIOD = 'skein.dev/start-period';
/** The reason in the state of a container that waits for a connection, and in that of the run before. */
export const SLEEPING = 'Sleeping';
/** The beginning of that state's message while the node lacks the memory to wake the pod. */
export const AWAITS_MEMORY = 'waits for memory to wake';

export const MIN_SLEEP_AFTER_MS = 60_000;
export const SLEEP_AFTER_RULE = 'must be a duration of at least one minute, such as 15m or 1h30m';
export const WAKE_TIMEOUT_MS = { least: 60_000, most: 600_000 };
/** A failure threshold that is never reached. Docker never restarts a container for being unhealthy. */
export const NEVER_FAILS = 1_000_000;
/** The kernel drops further packets for a pod, and TCP sends them again. */
export const MAX_HELD_PACKETS = 256;

/** In milliseconds; undefined for a text that breaks {@link SLEEP_AFTER_RULE}. */
export function parseSleepAfter(text: string | undefined): number | undefined {
  if (text === undefined || text.length > 32) return undefined;
  const ms = (durationNanos(text) ?? 0) / 1e6;
  return ms >= MIN_SLEEP_AFTER_MS ? ms : undefined;
}

export const sleepAfterMs = ({ metadata }: Pod): number | undefined =>
  parseSleepAfter(metadata.annotations?.[SLEEP_AFTER]);

export const maySleep = (pod: Pod): boolean => sleepAfterMs(pod) !== undefined;

function secondsUntilFailure(probe: Probe | undefined): number {
  if (!probe) return 0;
  const { initialDelaySeconds = 0, periodSeconds = 10, failureThreshold = 3, timeoutSeconds = 1 } = probe;
  return failureThreshold >= NEVER_FAILS ? 0 : initialDelaySeconds + periodSeconds * failureThreshold + timeoutSeconds;
}

/** How long a waking pod counts as ready, and its packets wait for it: as long as its probes allow. */
export function wakeTimeoutMs({ metadata, spec }: Pod): number {
  // Sidecars start one after another, and before the other containers.
  const sidecars = (spec?.initContainers ?? []).map(({ startupProbe }) => secondsUntilFailure(startupProbe));
  const others = (spec?.containers ?? []).map(
    ({ startupProbe, readinessProbe }) => secondsUntilFailure(startupProbe) + secondsUntilFailure(readinessProbe),
  );
  const startPeriod = Number(metadata.annotations?.[START_PERIOD]) || 0;
  const seconds = sidecars.reduce((sum, one) => sum + one, startPeriod + Math.max(0, ...others));
  return Math.min(Math.max(WAKE_TIMEOUT_MS.least, seconds * 1000), WAKE_TIMEOUT_MS.most);
}

/** The labels of an EndpointSlice with these pods. */
export function sleepLabels(pods: readonly Pod[]): Record<string, string> {
  const longestMs = pods.filter(maySleep).reduce((most, pod) => Math.max(most, wakeTimeoutMs(pod)), 0);
  if (longestMs === 0) return {};
  const isLong = longestMs > WAKE_TIMEOUT_MS.least;
  return { [MAY_SLEEP]: 'true', ...(isLong && { [WAKE_SECONDS]: String(Math.ceil(longestMs / 1000)) }) };
}

/** How long a connection to an endpoint of a slice with these labels may wait for a wake; 0 if none sleeps. */
export function wakeMsIn(labels: Readonly<Record<string, string>> | undefined): number {
  if (labels?.[MAY_SLEEP] !== 'true') return 0;
  const statedMs = (Number(labels[WAKE_SECONDS]) || 0) * 1000;
  return Math.min(Math.max(WAKE_TIMEOUT_MS.least, statedMs), WAKE_TIMEOUT_MS.most);
}

export const isSleeping = (status: ContainerStatus | undefined): boolean => status?.state?.waiting?.reason === SLEEPING;

/** Whether the container runs, or would be woken by a connection or a command. */
export const isUp = (status: ContainerStatus | undefined): boolean =>
  status?.state?.running !== undefined || isSleeping(status);

/** The container's newest exit, unless it only went to sleep. */
export function lastExitOf(status: ContainerStatus | undefined) {
  const exit = status?.state?.terminated ?? status?.lastState?.terminated;
  return exit?.reason === SLEEPING ? undefined : exit;
}
