/**
 * Carries out in-place resizes: desired (the spec), then allocated ({@link PodState.pod}), then actuated (the cgroups).
 *
 * A container's annotation tells what it was created with. From a pod's first resize on, its allocation is also in a
 * file, which is written before any cgroup changes. A restarted agent that finds the file does not know how far the
 * resize came, and applies the limits once more.
 */
import type { Clock } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { errorText } from '../../base/log.js';
import { sameJson } from '../../base/same-json.js';
import { qosClassOf } from '../../api/strategy/qos.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { EventType } from '../../client/event-recorder.js';
import type { CgroupLimits, Container, Runtime, Sandbox } from '../runtime/runtime.js';
import type { PodFiles } from '../../volumes/mounts/pod-volumes.js';
import {
  desiredAllocation,
  grantedTo,
  requirementsOf,
  resizableContainers,
  withAllocation,
  type Allocation,
  type Granted,
} from './allocation.js';
import { NOTE } from './container-notes.js';
import { containerLimits, podCgroupLimits } from './container-resources.js';
import { instancesOf, isTerminalPhase, newestSandbox, statusOf } from './pod-model.js';
import type { PodState } from './pod-state.js';
import { containerResizes, refuseResize, widerLimits, type ContainerResize } from './resize-plan.js';

export interface ResizerDeps {
  readonly runtime: Pick<Runtime, 'features' | 'stats' | 'updateContainer' | 'updateSandbox'>;
  readonly clock: Clock;
  readonly volumes: Pick<PodFiles, 'read' | 'write'>;
  readonly event: (pod: Pod, type: EventType, reason: string, message: string) => void;
  readonly states: () => Iterable<PodState>;
  readonly allocatable: () => Readonly<Record<string, string | number>>;
  readonly again: (uid: string) => void;
  /** A pod's allocation has changed. */
  readonly allocated: (uid: string) => void;
}

const FILE = 'allocation.json';
const RETRY_MS = 5_000;
const QOS_ORDER: readonly string[] = ['Guaranteed', 'Burstable', 'BestEffort'];

function parsed(text: string | undefined): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(text ?? 'null');
    return isRecord(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

const createdWith = (container: Container | undefined) =>
  parsed(container?.annotations[NOTE.resources]) as Granted | undefined;

const holdsResources = ({ removed, verdict, admitted, pod }: PodState): boolean =>
  !removed && !verdict && !isTerminalPhase(pod.status?.phase) && (admitted || pod.status?.startTime !== undefined);

const isResizable = (state: PodState): boolean => holdsResources(state) && !state.ending.signal.aborted;

export class Resizer {
  /** Pods whose desired resources are not allocated, oldest first. */
  private readonly waiting = new Set<PodState>();

  constructor(private readonly deps: ResizerDeps) {}

  /** Learns once what an earlier life of the agent has allocated and actuated. */
  async adopt(state: PodState): Promise<void> {
    const { resize, observed, pod } = state;
    if (resize.adopted || state.removed) return;
    const hasBegun = observed.sandboxes.length > 0 || pod.status?.startTime !== undefined;
    const text = hasBegun ? await this.deps.volumes.read(state.uid, FILE) : '';
    const specs = resizableContainers(pod);
    const newest = specs.map(({ name }) => instancesOf(observed, name)[0]);
    const saved = parsed(text) as Partial<Allocation> | undefined;
    const whole = newest.map(createdWith).find((note) => note !== undefined) ?? state.allocation;
    // The status may not have been written yet; a container without the annotation has what its spec says.
    const containers = specs.map((spec, index) =>
      requirementsOf(statusOf(pod, spec.name)?.resources ?? createdWith(newest[index])?.container ?? spec.resources),
    );
    const started = { ...(whole.pod ? { pod: whole.pod } : {}), containers };
    for (const [index, container] of newest.entries()) {
      if (container?.state !== 'running') continue;
      const isReported = statusOf(pod, container.name)?.containerID?.endsWith(`//${container.id}`) === true;
      const created = createdWith(container);
      const reported = { ...created, container: containers[index] ?? {} };
      resize.actuated.set(container.id, isReported || !created ? reported : created);
    }
    allocate(state, Array.isArray(saved?.containers) ? (saved as Allocation) : started);
    // A sandbox may also have been left before its limits were set.
    resize.unverified = text !== '' || this.podCgroupOf(state) !== undefined;
    resize.adopted = true;
  }

  /** Grants what fits now of this pod's resize and of those that wait, the most important pod first. */
  decide(state: PodState): void {
    this.waiting.add(state);
    for (const one of this.waiting) {
      if (one.resize.adopted && isResizable(one) && !sameJson(desiredAllocation(one.known), one.allocation)) continue;
      this.waiting.delete(one);
      one.resize.pending = undefined;
    }
    const priority = ({ pod }: PodState) => pod.spec?.priority ?? 0;
    // KEP-1287 orders by priority, then by the class of service, then by age.
    const rank = ({ pod }: PodState) => QOS_ORDER.indexOf(pod.status?.qosClass ?? qosClassOf(pod.spec));
    const queue = [...this.waiting].sort((a, b) => priority(b) - priority(a) || rank(a) - rank(b));
    for (const one of queue) if (this.decideOne(one) && one !== state) this.deps.again(one.uid);
  }

  /** What the running containers need now. Those that have to restart for it are noted in the pod's state. */
  plan(state: PodState): ContainerResize[] {
    const { resize, observed, pod } = state;
    const ids = new Set([...observed.containers, ...observed.sandboxes].map(({ id }) => id));
    for (const known of [resize.actuated, resize.restarting, resize.podLimits]) {
      for (const id of known.keys()) if (!ids.has(id)) known.delete(id);
    }
    if (!isResizable(state) || !this.deps.runtime.features().resize) return [];
    const changes = containerResizes(pod, observed.containers, (container) => this.actuatedOf(state, container));
    for (const { container, restarts } of changes) if (restarts) resize.restarting.add(container.id);
    return changes;
  }

  isInProgress(state: PodState, changes: readonly ContainerResize[]): boolean {
    const cgroup = isResizable(state) ? this.podCgroupOf(state) : undefined;
    return changes.length > 0 || (cgroup !== undefined && !sameJson(cgroup.limits, podCgroupLimits(state.pod)));
  }

  actuatedOf({ resize }: PodState, container: Container): Granted | undefined {
    return resize.actuated.get(container.id) ?? createdWith(container);
  }

  /** Call this before containers start or stop with a new allocation. */
  async save(state: PodState): Promise<void> {
    const { resize, allocation } = state;
    if (!resize.unsaved || !isResizable(state)) return;
    await this.deps.volumes.write(state.uid, FILE, JSON.stringify(allocation), 0o600);
    resize.unsaved = state.allocation !== allocation;
  }

  /** Changes the cgroups. A failure becomes the pod's condition, and is tried again at its `retryAtMs`. */
  async actuate(state: PodState, changes: readonly ContainerResize[]): Promise<void> {
    const { resize } = state;
    const { clock, event, again } = this.deps;
    const inProgress = this.isInProgress(state, changes);
    if (!inProgress && !(resize.unverified && isResizable(state))) {
      if (resize.started) event(state.pod, 'Normal', 'ResizeCompleted', 'Pod resize completed');
      resize.started = false;
      resize.error = undefined;
      return;
    }
    const waitMs = (resize.error?.retryAtMs ?? 0) - clock.nowMs();
    // What restarts gets its new limits when it is created again.
    const isRestarting = changes.some(({ restarts }) => restarts);
    if (resize.unsaved || (waitMs > 0 && waitMs <= RETRY_MS)) return;
    try {
      await this.apply(state, resize.unverified ? this.withUnchanged(state, changes) : changes, isRestarting);
      resize.unverified = false;
      resize.error = undefined;
      if (inProgress && (!isRestarting || changes.some(({ restarts }) => !restarts))) again(state.uid);
    } catch (error) {
      resize.error = { message: errorText(error), retryAtMs: clock.nowMs() + RETRY_MS };
      event(state.pod, 'Warning', 'ResizeError', `Pod resize error: ${resize.error.message}`);
      again(state.uid);
    }
  }

  private async apply(state: PodState, changes: readonly ContainerResize[], isRestarting: boolean): Promise<void> {
    const { runtime } = this.deps;
    const { resize } = state;
    const cgroup = this.podCgroupOf(state);
    const wanted = podCgroupLimits(state.pod);
    const limitPod = async (limits: CgroupLimits) => {
      if (!cgroup || (!resize.unverified && sameJson(limits, this.podCgroupOf(state)?.limits))) return;
      await runtime.updateSandbox(cgroup.sandbox.id, limits);
      resize.podLimits.set(cgroup.sandbox.id, limits);
    };
    // No container may have more than its pod.
    if (cgroup) await limitPod(widerLimits(cgroup.limits, wanted));
    for (const { container, granted, limits, before, restarts } of changes) {
      if (restarts) continue;
      await this.checkMemory(`container "${container.name}"`, [container], before, limits);
      if (resize.unverified || !sameJson(limits, before)) await runtime.updateContainer(container.id, limits);
      resize.actuated.set(container.id, granted);
    }
    if (!cgroup || isRestarting) return;
    await this.checkMemory('pod', state.observed.containers, cgroup.limits, wanted);
    await limitPod(wanted);
  }

  private withUnchanged({ pod, observed }: PodState, changes: readonly ContainerResize[]): ContainerResize[] {
    if (!this.deps.runtime.features().resize) return [];
    return resizableContainers(pod).flatMap((spec) => {
      const [container] = instancesOf(observed, spec.name);
      if (container?.state !== 'running') return [];
      const granted = grantedTo(pod, spec);
      const limits = containerLimits(pod, granted);
      const change = changes.find((one) => one.container === container);
      return [change ?? { container, granted, limits, before: limits, restarts: false }];
    });
  }

  /** The kernel would kill the container to get below the limit. */
  private async checkMemory(what: string, containers: readonly Container[], before: CgroupLimits, after: CgroupLimits) {
    const limit = after.memoryLimitBytes;
    if (limit === 0 || (before.memoryLimitBytes !== 0 && limit >= before.memoryLimitBytes)) return;
    const running = containers.filter(({ state }) => state === 'running');
    const uses = await Promise.all(running.map(({ id }) => this.deps.runtime.stats(id)));
    const used = uses.reduce((sum, use) => sum + (use?.memoryBytes ?? 0), 0);
    if (used < limit) return;
    throw new Error(
      `cannot decrease memory limits: attempting to set ${what} memory limit (${limit}) below current usage (${used})`,
    );
  }

  private podCgroupOf({ observed, resize }: PodState): { sandbox: Sandbox; limits: CgroupLimits } | undefined {
    const sandbox = newestSandbox(observed);
    const created = sandbox?.state === 'ready' && parsed(sandbox.annotations[NOTE.podLimits]);
    if (!sandbox || !created) return undefined;
    return { sandbox, limits: resize.podLimits.get(sandbox.id) ?? (created as unknown as CgroupLimits) };
  }

  /** True when that changes the pod's status. */
  private decideOne(state: PodState): boolean {
    const { resize, known, pod } = state;
    const { runtime, event } = this.deps;
    const others = [...this.deps.states()].filter((one) => one !== state && holdsResources(one)).map((one) => one.pod);
    const lacksPodCgroup = newestSandbox(state.observed)?.state === 'ready' && !this.podCgroupOf(state);
    const refusal = runtime.features().resize
      ? refuseResize({ allocated: pod, desired: known, others, allocatable: this.deps.allocatable(), lacksPodCgroup })
      : ({ reason: 'Infeasible', message: 'The container runtime of this node cannot resize containers' } as const);
    const isNew = refusal?.reason !== resize.pending?.reason;
    resize.pending = refusal;
    if (refusal) {
      if (isNew) event(pod, 'Warning', `Resize${refusal.reason}`, `Pod resize ${refusal.reason}: ${refusal.message}`);
      return isNew;
    }
    this.waiting.delete(state);
    allocate(state, desiredAllocation(known));
    Object.assign(resize, { unsaved: true, started: true, error: undefined });
    event(pod, 'Normal', 'ResizeStarted', 'Pod resize started');
    this.deps.allocated(state.uid);
    return true;
  }
}

function allocate(state: PodState, allocation: Allocation): void {
  state.allocation = allocation;
  state.pod = withAllocation(state.pod, allocation);
}
