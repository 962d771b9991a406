/**
 * What the kubelet must remember about a container, carried in the container's own annotations, so that a kubelet that
 * starts again (or another version of it) adopts containers as they are.
 */
import { createHash } from 'node:crypto';
import type { Container as ContainerSpec } from '../../api/types/core-v1.js';
import type { Container } from '../runtime/runtime.js';

export const NOTE = {
  specHash: 'skein.dev/spec-hash',
  backoffMs: 'skein.dev/restart-backoff-ms',
  messagePath: 'skein.dev/termination-message-file',
  messagePolicy: 'skein.dev/termination-message-policy',
  graceSeconds: 'skein.dev/grace-seconds',
  preStop: 'skein.dev/pre-stop',
  /** The hidden words of its probes and hooks, as a JSON object. */
  words: 'skein.dev/words',
  /** The image by its digest, as the status shows it. */
  imageId: 'skein.dev/image-id',
  /** The requests and limits that it was created with. */
  resources: 'skein.dev/resources',
  /** The same of a sandbox that has a cgroup of the pod. */
  podLimits: 'skein.dev/pod-limits',
  /** How often all containers of the pod were restarted before it; absent for never. */
  round: 'skein.dev/restart-round',
  /** The machine boot in which the container ran; set only for one that stays stopped after exiting with 0. */
  boot: 'skein.dev/boot-id',
  /** How often such a container was restarted after a failure in that boot; absent for never. */
  retries: 'skein.dev/retries',
  /** How many runs up to this one began with a wake from sleep; absent for none. */
  wakes: 'skein.dev/wakes',
} as const;

/** What a running container may not change under it: in practice its image, the one mutable field. */
export function specHash(spec: ContainerSpec): string {
  return createHash('sha256')
    .update(JSON.stringify([spec.name, spec.image ?? '']))
    .digest('hex')
    .slice(0, 16);
}

/** Whether the container was made for another definition than the one that is wished now. */
export function isOutdated({ annotations }: Pick<Container, 'annotations'>, spec: ContainerSpec): boolean {
  const hash = annotations[NOTE.specHash];
  return hash !== undefined && hash !== specHash(spec);
}

export interface BackoffRule {
  /** Wait before the second restart, in milliseconds; the first is at once. */
  readonly baseMs: number;
  /** Longest wait in milliseconds. */
  readonly maxMs: number;
  /** A run of at least this many milliseconds resets the back-off. */
  readonly resetMs: number;
}

/** The kubelet's own: 10 s doubling to 5 min, forgotten after 10 min. */
export const RESTART_BACKOFF: BackoffRule = { baseMs: 10_000, maxMs: 300_000, resetMs: 600_000 };

export interface RestartTime {
  /** Wall-clock time at which the container may start again. */
  readonly atMs: number;
  /** The wait in force, 0 for none. */
  readonly waitMs: number;
  /** What the next run has to carry. */
  readonly nextMs: number;
}

/**
 * When an exited container may run again: each run carries the wait that follows its end. What failed before does not
 * count for another definition, and nothing waits for a clock that was set back.
 */
export function restartTime(container: Container, spec: ContainerSpec, rule: BackoffRule, nowMs: number): RestartTime {
  const carried = Number(container.annotations[NOTE.backoffMs] ?? 0) || 0;
  const { startedAtMs, finishedAtMs } = container;
  if (isOutdated(container, spec)) return { atMs: 0, waitMs: 0, nextMs: 0 };
  const ranMs = startedAtMs > 0 ? finishedAtMs - startedAtMs : 0;
  if (carried === 0 || ranMs >= rule.resetMs) return { atMs: 0, waitMs: 0, nextMs: rule.baseMs };
  const atMs = finishedAtMs > nowMs ? nowMs : finishedAtMs + carried;
  return { atMs, waitMs: carried, nextMs: Math.min(carried * 2, rule.maxMs) };
}
