/** How the API shows pods that sleep while they are idle (ADR 77). */
import { durationNanos } from '../duration.js';
import type { ContainerStatus, Pod } from '../types/core-v1.js';

/** The annotation of a pod that says after how long without traffic its containers stop. */
export const SLEEP_AFTER = 'skein.dev/sleep-after';
/** The label of EndpointSlices with such pods. A connection to one takes as long as the pod's start. */
export const MAY_SLEEP = 'skein.dev/may-sleep';
/** The reason in the state of a container that waits for a connection, and in that of the run before. */
export const SLEEPING = 'Sleeping';

export const MIN_SLEEP_AFTER_MS = 60_000;
export const SLEEP_AFTER_RULE = 'must be a duration of at least one minute, such as 15m or 1h30m';
/** How long a waking pod counts as ready, and its packets wait for it. */
export const WAKE_TIMEOUT_MS = 60_000;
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

export const isSleeping = (status: ContainerStatus | undefined): boolean => status?.state?.waiting?.reason === SLEEPING;

/** Whether the container runs, or would be woken by a connection or a command. */
export const isUp = (status: ContainerStatus | undefined): boolean =>
  status?.state?.running !== undefined || isSleeping(status);

/** The container's newest exit, unless it only went to sleep. */
export function lastExitOf(status: ContainerStatus | undefined) {
  const exit = status?.state?.terminated ?? status?.lastState?.terminated;
  return exit?.reason === SLEEPING ? undefined : exit;
}
