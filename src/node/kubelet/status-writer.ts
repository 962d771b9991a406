/**
 * Brings pods' statuses to the API without holding up their work: at most one write of a pod at a time, the newest
 * status wins, and what only shows progress waits a moment for what matters, which supersedes it. Pods that begin to
 * run one shortly after the other say so together: each write by itself costs every peer a forced write to its disk.
 *
 * The kubelet goes on from its own newest status ({@link PodState.pod} carries it) while the write is on its way, as
 * upstream's status manager does. A write that fails is tried again after {@link RETRY_MS}.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { sameJson } from '../../base/same-json.js';
import type { Stored } from '../../api/object.js';
import { isConflict, isNotFound } from '../../api/errors.js';
import { PODS } from '../../api/resource.js';
import type { Pod, PodStatus } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { withAllocation } from './allocation.js';
import { claimStatusesOf } from './pod-devices.js';
import { identityOf, sameStatus } from './pod-model.js';
import { PASSING_CONDITIONS } from './resource-status.js';
import { overlayStatus } from './status.js';
import type { PodState } from './pod-state.js';

export interface StatusWriterDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
}

/**
 * How long an intermediate status of a starting pod may wait for the next one, in milliseconds. It is added for each
 * waiting pod, because pods that start together take longer.
 */
const PROGRESS_DELAY_MS = 1_000;
/**
 * While the API is slow, the delay is this multiple of the last write's duration, so that a busy cluster need not write
 * intermediate statuses too.
 */
const PROGRESS_SHARE = 20;
/** The upper limit of that delay, in milliseconds. */
const MAX_PROGRESS_DELAY_MS = 10_000;
/** Milliseconds that a pod which has begun to run waits for each that is still starting, and at most. */
const COMPANY_MS = 100;
const MAX_COMPANY_MS = 500;
const RETRY_MS = 5_000;
/** How often one write is tried on a newer version of the pod before it waits. */
const CONFLICT_TRIES = 5;

interface Job {
  wanted: PodStatus | undefined;
  cancel: Cancel | undefined;
  running: Promise<void> | undefined;
  /** Why the last write failed. Each reason is logged once. */
  problem?: string;
}

export class StatusWriter {
  private readonly jobs = new Map<PodState, Job>();
  /** What the last write took, in milliseconds. */
  private tookMs = 0;
  /** Pods that have begun to run, and wait for others. */
  private readonly begun = new Set<PodState>();
  private cancelCompany: Cancel | undefined;

  constructor(private readonly deps: StatusWriterDeps) {}

  /** Makes `status` the pod's, here at once and in the API soon. */
  report(state: PodState, own: PodStatus): void {
    const status = { ...own, ...claimStatusesOf(state.known.status) };
    state.pod = { ...state.pod, status };
    state.reported = status;
    const job = this.jobs.get(state);
    if (sameStatus(state.known.status, status)) {
      if (job && !job.running) this.drop(state, job);
      else if (job) job.wanted = undefined;
      return;
    }
    const present = job ?? { wanted: undefined, cancel: undefined, running: undefined };
    this.jobs.set(state, present);
    present.wanted = status;
    if (present.running) return;
    const urgent = matters(state.known.status, status) || state.known.metadata.deletionTimestamp !== undefined;
    if (!urgent) {
      present.cancel ??= this.deps.clock.timer(this.progressDelayMs, () => this.begin(state, present));
      return;
    }
    this.begun.add(state);
    const waitMs = hasBegun(state, status) ? Math.min(this.starting * COMPANY_MS, MAX_COMPANY_MS) : 0;
    if (waitMs === 0) this.beginAll();
    else this.cancelCompany ??= this.deps.clock.timer(waitMs, () => this.beginAll());
  }

  /**
   * Resolves when the API has the newest status of the pod, or has no such pod. Rejects when the status cannot be
   * written.
   */
  async flush(state: PodState): Promise<void> {
    for (let job = this.jobs.get(state); job; job = this.jobs.get(state)) {
      if (!job.running) {
        job.cancel?.();
        this.jobs.delete(state);
        if (job.wanted) await this.write(state, job.wanted);
        return;
      }
      await job.running;
    }
  }

  stop(): void {
    this.begun.clear();
    this.beginAll();
    for (const [state, job] of this.jobs) if (!job.running) this.drop(state, job);
  }

  private get progressDelayMs(): number {
    const waiting = [...this.jobs.values()].filter(({ cancel }) => cancel).length;
    return Math.min(Math.max(PROGRESS_DELAY_MS * (waiting + 1), PROGRESS_SHARE * this.tookMs), MAX_PROGRESS_DELAY_MS);
  }

  /** Pods whose start is so recent that not even its first step is written. */
  private get starting(): number {
    let count = 0;
    for (const { wanted, cancel } of this.jobs.values()) if (cancel && wanted?.phase === 'Pending') count++;
    return count;
  }

  private beginAll(): void {
    this.cancelCompany?.();
    this.cancelCompany = undefined;
    for (const state of this.begun) {
      const job = this.jobs.get(state);
      if (job && !job.running) this.begin(state, job);
    }
    this.begun.clear();
  }

  private drop(state: PodState, job: Job): void {
    job.cancel?.();
    this.jobs.delete(state);
  }

  private begin(state: PodState, job: Job): void {
    job.cancel?.();
    job.cancel = undefined;
    job.running = this.drain(state, job);
  }

  private async drain(state: PodState, job: Job): Promise<void> {
    const { clock, log } = this.deps;
    // `running` is set before the first write can end.
    await Promise.resolve();
    for (let status = job.wanted; status && !state.removed; status = job.wanted) {
      job.wanted = undefined;
      // Asked for while the same was on its way.
      if (sameStatus(state.known.status, status)) continue;
      try {
        await this.write(state, status);
      } catch (error) {
        const { namespace, name } = identityOf(state.pod);
        const problem = errorText(error);
        if (problem !== job.problem)
          log.warn('pod status not written, trying again', { pod: `${namespace}/${name}`, error: problem });
        job.problem = problem;
        job.wanted ??= status;
        job.running = undefined;
        job.cancel = clock.timer(RETRY_MS, () => this.begin(state, job));
        return;
      }
    }
    job.running = undefined;
    if (this.jobs.get(state) === job) this.jobs.delete(state);
  }

  private async write(state: PodState, status: PodStatus): Promise<void> {
    for (let tries = 1; ; tries++) {
      try {
        const beganMs = this.deps.clock.monotonicMs();
        const written = await this.replaceStatus(state, status);
        this.tookMs = this.deps.clock.monotonicMs() - beganMs;
        learn(state, written);
        return;
      } catch (error) {
        // Gone: the informer will say so.
        if (isNotFound(error)) return;
        if (!isConflict(error) || tries === CONFLICT_TRIES) throw error;
        if (!(await this.learnNewest(state))) return;
      }
    }
  }

  /**
   * Writes only over the known version: conditions that others set meanwhile, such as for an eviction, must not be
   * lost.
   */
  private replaceStatus({ uid, known }: PodState, status: PodStatus): Promise<Stored<Pod>> {
    const { namespace, name } = identityOf(known);
    const { resourceVersion } = known.metadata;
    // A merge patch leaves what it does not name; nothing but ours may stay.
    const cleared = Object.fromEntries(Object.keys(known.status ?? {}).map((key) => [key, null]));
    const next = overlayStatus(known.status ?? {}, status);
    const patch = {
      metadata: { uid, ...(resourceVersion === undefined ? {} : { resourceVersion }) },
      status: { ...cleared, ...next, ...removedAmounts(known.status, next) },
    };
    return this.deps.client.patch(PODS, namespace, name, 'merge', patch, {
      subresource: 'status',
      fieldManager: 'kubelet',
    });
  }

  /** False when the pod was replaced by a namesake, or is gone. */
  private async learnNewest(state: PodState): Promise<boolean> {
    const { namespace, name } = identityOf(state.known);
    try {
      const live = await this.deps.client.get(PODS, namespace, name);
      if (live.metadata.uid !== state.uid) return false;
      learn(state, live);
      return true;
    } catch (error) {
      if (isNotFound(error)) return false;
      throw error;
    }
  }
}

/** Maps are merged too: a resource that they no longer name has to be removed by its name. */
function removedAmounts(before: PodStatus = {}, { allocatedResources, resources }: PodStatus): object {
  const replacing = (old: object = {}, now?: object) =>
    now ? { ...Object.fromEntries(Object.keys(old).map((name) => [name, null])), ...now } : null;
  const { requests, limits } = before.resources ?? {};
  return {
    ...(allocatedResources ? { allocatedResources: replacing(before.allocatedResources, allocatedResources) } : {}),
    ...(resources && before.resources
      ? {
          resources: { requests: replacing(requests, resources.requests), limits: replacing(limits, resources.limits) },
        }
      : {}),
  };
}

/** Takes a version of the pod that the API has shown, unless a newer one is known. */
export function learn(state: PodState, pod: Stored<Pod>): void {
  if (Number(pod.metadata.resourceVersion) < Number(state.known.metadata.resourceVersion)) return;
  state.known = pod;
  const allocated = withAllocation(pod, state.allocation);
  state.pod = state.reported ? { ...allocated, status: overlayStatus(pod.status ?? {}, state.reported) } : allocated;
}

const hasBegun = ({ known }: PodState, { phase }: PodStatus) =>
  phase === 'Running' && (known.status?.phase ?? 'Pending') === 'Pending' && !known.metadata.deletionTimestamp;

/**
 * True for what others wait for: phases, readiness, running, ends, restarts, reasons of failure, resizes, a new
 * generation.
 */
function matters(before: PodStatus | undefined, after: PodStatus): boolean {
  const gist = (status: PodStatus | undefined) => ({
    phase: status?.phase ?? 'Pending',
    reason: status?.reason,
    generation: status?.observedGeneration ?? 1,
    passing: (status?.conditions ?? [])
      .filter(({ type }) => PASSING_CONDITIONS.has(type))
      .map((one) => [one.type, one.status, one.reason]),
    ready: status?.conditions?.some(({ type, status: truth }) => type === 'Ready' && truth === 'True') ?? false,
    containers: [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])]
      .filter(({ state, restartCount }) => restartCount > 0 || !STEPS.has(state?.waiting?.reason ?? 'none'))
      .map(({ name, state, ready, restartCount }) => [
        name,
        Object.keys(state ?? {})[0],
        state?.waiting?.reason,
        ready,
        restartCount,
      ]),
  });
  return !sameJson(gist(before), gist(after));
}

const STEPS = new Set(['ContainerCreating', 'PodInitializing']);
