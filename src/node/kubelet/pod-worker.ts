/**
 * Brings one pod a step closer to what is wished: observe, plan, report the status, act. Calls for one pod never
 * overlap (the kubelet's queue sees to it); slow ends of containers run beside it and bring the pod back when they are
 * over.
 */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import { isConflict, isNotFound } from '../../api/errors.js';
import { STOPPED_WITH_NODE } from '../../api/problems/exit-code.js';
import { PODS } from '../../api/resource.js';
import type { Pod, PodStatus } from '../../api/types/core-v1.js';
import { SLEEPING } from '../../api/skein/sleep.js';
import type { Client } from '../../client/client.js';
import type { EventType } from '../../client/event-recorder.js';
import type { Prober } from '../probes/prober.js';
import type { Container, Runtime } from '../runtime/runtime.js';
import type { PodFiles } from '../../volumes/mounts/pod-volumes.js';
import { reportedAllocation, withAllocation } from './allocation.js';
import { NOTE, RESTART_BACKOFF, type BackoffRule } from './container-notes.js';
import { ContainerKiller } from './container-killer.js';
import { ContainerStarter, type NodeContext, type StarterDeps } from './container-starter.js';
import type { EndpointDrain } from './endpoint-drain.js';
import { Interruptions } from './interruptions.js';
import { keepLeavingData, keepsData, type KeepData } from './leaving-data.js';
import { planPod, type Action, type ProbeResults } from './plan.js';
import {
  identityOf,
  isTerminalPhase,
  newestSandbox,
  podContainers,
  podText,
  statusOf,
  type Observed,
} from './pod-model.js';
import type { Resizer } from './resizer.js';
import { withDetails } from './resource-status.js';
import { findRestarts, withFinish } from './restart-rules.js';
import { isOwnCondition, podIps, podStatus } from './status.js';
import { StatusWriter } from './status-writer.js';
import type { PodState } from './pod-state.js';
import type { PodSleep } from './pod-sleep.js';
import { isDormant, stoppedBy, wasAskedToStop } from './sleep-record.js';

export interface PodWorkerDeps extends StarterDeps {
  readonly runtime: Runtime;
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly prober: Prober;
  readonly resizer: Resizer;
  readonly sleep: PodSleep;
  readonly volumes: PodFiles;
  readonly event: (pod: Pod, type: EventType, reason: string, message: string, container?: string) => void;
  readonly endpointDrain?: Pick<EndpointDrain, 'of'>;
  readonly keepData?: KeepData | undefined;
  readonly node: NodeContext;
  /** The pod has changed: call {@link PodWorker.sync} again. */
  readonly again: (uid: string) => void;
}

export interface SyncResult {
  readonly requeueAfterMs: number | undefined;
  /** Nothing of the pod is left on this node and in the API. */
  readonly gone: boolean;
}

const MAX_MESSAGE_BYTES = 4096;
const LOG_TAIL_LINES = 80;
const LOG_TAIL_BYTES = 2048;

/** Actions that the next plan would have again, such as those for a deleted pod that a finalizer keeps. */
const REPEATED: readonly Action['type'][] = ['note-backoff', 'clean', 'release', 'release-claims'];

export class PodWorker {
  private readonly starter: ContainerStarter;
  private readonly killer: ContainerKiller;
  private readonly interruptions: Interruptions;
  private readonly statuses: StatusWriter;
  private readonly terminationMessages = new Map<string, string>();
  /** Containers that the node itself ended, by id. */
  private readonly excused = new Map<string, boolean>();
  /**
   * The containers that had already ended when this kubelet first saw their pod. As in Kubernetes, they have no
   * back-off: a power cut is not a crash.
   */
  private readonly endedBefore = new WeakMap<PodState, readonly string[]>();
  private isStopped = false;

  constructor(
    private readonly deps: PodWorkerDeps,
    private readonly backoff: BackoffRule = RESTART_BACKOFF,
  ) {
    this.starter = new ContainerStarter(deps);
    this.killer = new ContainerKiller(deps);
    this.interruptions = new Interruptions(deps);
    this.statuses = new StatusWriter(deps);
  }

  async sync(state: PodState): Promise<SyncResult> {
    await this.deps.sleep.adopt(state);
    state.observed = await this.observe(state);
    await this.deps.resizer.adopt(state);
    await this.interruptions.adopt(state);
    for (;;) {
      const { sandboxes } = state.observed;
      await this.deps.sleep.save(state);
      const result = await this.step(state);
      // Goes on where a new sandbox is all that has changed: asking the runtime again would only take time.
      if (state.observed.sandboxes === sandboxes) return result;
    }
  }

  private async step(state: PodState): Promise<SyncResult> {
    const { clock, node, resizer, runtime } = this.deps;
    const ending = state.removed || state.pod.metadata.deletionTimestamp !== undefined;
    if (ending && !state.ending.signal.aborted) state.ending.abort(new Error('the pod is ending'));
    // A merge or a restored store has brought the pod back. Its starts would otherwise be planned and skipped forever.
    const isWanted = !ending && !state.suspension && !this.isStopped;
    if (isWanted && state.ending.signal.aborted) state.ending = new AbortController();
    this.checkDeadline(state);
    resizer.decide(state);
    const { pod, resize, suspension } = state;
    const resizes = resizer.plan(state);
    const isInterrupting = this.interruptions.note(state);
    const stopped = new Set([...resize.restarting, ...(state.interrupted ?? []), ...stoppedBy(state.sleep)]);
    const restarts = findRestarts(pod, state.observed, stopped);
    const { observed, round } = restarts;
    const isStopping = ending || state.verdict !== undefined || suspension !== undefined;
    this.watchProbes(state, observed, isStopping);
    const wakeLeftMs = this.deps.sleep.settle(state, this.deps.prober);
    const plan = planPod({
      ...state,
      observed,
      round,
      resized: resize.restarting,
      probes: this.deps.prober,
      nowMs: clock.nowMs(),
      backoff: this.backoff,
    });
    if (!state.removed) {
      const basic = podStatus({
        pod,
        observed,
        probes: suspension ? neverReady(this.deps.prober) : this.deps.prober,
        nowMs: clock.nowMs(),
        failures: state.failures,
        verdict: state.verdict,
        backoff: this.backoff,
        hostIps: node.hostIps,
        runtimeName: runtime.name,
        finished: plan.finished,
        isDormant: isDormant(state.sleep) && !isStopping && newestSandbox(observed)?.state === 'ready',
        wakeDelay: state.sleep?.delay,
      });
      const details = {
        pod,
        observed,
        restarts,
        resize,
        nowMs: clock.nowMs(),
        features: runtime.features(),
        actuatedOf: (container: Container) => resizer.actuatedOf(state, container),
        isResizing: resizer.isInProgress(state, resizes),
      };
      const status = withDetails(basic, details, isOwnCondition);
      this.statuses.report(state, this.deps.devices?.withHealth(pod, status) ?? status);
      if (changesPlan(pod, status)) this.deps.again(state.uid);
    }
    if (isInterrupting) await this.interruptions.save(state);
    await resizer.save(state);
    await resizer.actuate(state, resizes);
    for (const action of plan.actions) await this.act(state, action);
    state.isAtRest = suspension !== undefined && observed.containers.every((one) => one.state !== 'running');
    for (const known of [this.terminationMessages, this.excused]) {
      for (const id of known.keys()) {
        if (!observed.containers.some((one) => one.id === id) && known.size > 1_000) known.delete(id);
      }
    }
    if (plan.actions.some(({ type }) => !REPEATED.includes(type))) this.deps.again(state.uid);
    const none = observed.containers.length + observed.sandboxes.length === 0;
    return {
      requeueAfterMs: this.wakeAfter(state, plan.wakeAtMs, wakeLeftMs && clock.nowMs() + wakeLeftMs),
      gone: state.removed && none && plan.finished,
    };
  }

  /** Brings files that come from API objects up to date. Throws a volume error. */
  async refreshVolumes(state: PodState): Promise<void> {
    await this.starter.refresh(state);
  }

  /** Statuses that wait are not written any more; a start recreates them. */
  stop(): void {
    this.isStopped = true;
    this.statuses.stop();
  }

  private async observe(podState: PodState): Promise<Observed> {
    const { uid, pod } = podState;
    const { sandboxes, containers } = await this.deps.runtime.listPod(uid);
    const endedBefore =
      this.endedBefore.get(podState) ?? containers.filter(({ state }) => state === 'exited').map(({ id }) => id);
    this.endedBefore.set(podState, endedBefore);
    const { startedAtMs = 0 } = this.deps.runtime.features();
    // After the clock was set back, every exit would seem to precede the engine's start.
    const era = {
      bootId: this.deps.node.bootId,
      engineStartedAtMs: startedAtMs <= this.deps.clock.nowMs() ? startedAtMs : 0,
    };
    const read: Container[] = [];
    for (const container of containers) {
      if (container.state !== 'exited') read.push(container);
      else if (wasAskedToStop(podState.sleep, container.id)) read.push({ ...container, reason: SLEEPING });
      else {
        const isExcused = await this.isExcused(pod, container);
        const endedWithEngine = container.finishedAtMs < era.engineStartedAtMs;
        const hasNoBackoff = isExcused || endedWithEngine || endedBefore.includes(container.id);
        const annotations = hasNoBackoff ? { ...container.annotations, [NOTE.backoffMs]: '0' } : container.annotations;
        const hasSandbox = sandboxes.some(({ id, state }) => id === container.sandboxId && state === 'ready');
        const isInterrupted = endedWithEngine || podState.interrupted?.includes(container.id);
        const message = (await this.messageOf(container)) || (isInterrupted ? STOPPED_WITH_NODE : '');
        const exited = { ...container, annotations, message };
        read.push(withFinish(pod, exited, hasSandbox && !isExcused, era));
      }
    }
    return { sandboxes, containers: read };
  }

  /**
   * Whether the node ended it, since a volume may be written to elsewhere: it starts again without a wait as soon as it
   * may.
   */
  private async isExcused(pod: Stored<Pod>, { id, exitCode, startedAtMs }: Container): Promise<boolean> {
    const known = this.excused.get(id);
    if (known !== undefined || exitCode === 0) return known ?? false;
    try {
      const excused = (await this.deps.volumes.endedAtMs(pod)) >= startedAtMs;
      this.excused.set(id, excused);
      return excused;
    } catch (error) {
      // The pod's other containers do not wait for that.
      this.deps.log.debug('cannot tell yet whether a container was fenced', { container: id, error: errorText(error) });
      return false;
    }
  }

  /** A container's last words: its message file, or the end of its log when it failed without any. Read once. */
  private async messageOf(container: Container): Promise<string> {
    const known = this.terminationMessages.get(container.id);
    if (known !== undefined) return known;
    const path = container.annotations[NOTE.messagePath];
    let text = path === undefined ? '' : await this.deps.volumes.readEnd(path, MAX_MESSAGE_BYTES);
    const failed = container.exitCode !== 0;
    if (text === '' && failed && container.annotations[NOTE.messagePolicy] === 'FallbackToLogsOnError') {
      text = await this.logEnd(container.id);
    }
    const message = text || container.message;
    this.terminationMessages.set(container.id, message);
    return message;
  }

  private async logEnd(id: string): Promise<string> {
    const parts: Uint8Array[] = [];
    const signal = new AbortController().signal;
    const options = { follow: false, tailLines: LOG_TAIL_LINES, sinceMs: undefined, timestamps: false, signal };
    try {
      for await (const { data } of this.deps.runtime.logs(id, options)) parts.push(data);
    } catch (error) {
      return `Error on reading termination message from logs: ${errorText(error)}`;
    }
    return Buffer.concat(parts).subarray(-LOG_TAIL_BYTES).toString('utf8');
  }

  private checkDeadline(state: PodState): void {
    const { pod } = state;
    const seconds = pod.spec?.activeDeadlineSeconds;
    const since = pod.status?.startTime;
    if (seconds === undefined || since === undefined || state.verdict) return;
    if (this.deps.clock.nowMs() < Date.parse(since) + Number(seconds) * 1000) return;
    const message = 'Pod was active on the node longer than the specified deadline';
    state.verdict = { reason: 'DeadlineExceeded', message };
    this.deps.event(pod, 'Normal', 'DeadlineExceeded', message);
  }

  private wakeAfter({ pod, verdict, resize }: PodState, ...dueAtMs: (number | undefined)[]): number | undefined {
    const times = [...dueAtMs, resize.error?.retryAtMs].filter((time) => time !== undefined);
    const { activeDeadlineSeconds } = pod.spec ?? {};
    const since = pod.status?.startTime;
    if (activeDeadlineSeconds !== undefined && since !== undefined && !verdict) {
      times.push(Date.parse(since) + Number(activeDeadlineSeconds) * 1000);
    }
    return times.length === 0 ? undefined : Math.max(0, Math.min(...times) - this.deps.clock.nowMs());
  }

  private watchProbes({ pod, uid, condemned, removed, sleep }: PodState, observed: Observed, ending: boolean): void {
    const running = observed.containers.filter(
      ({ id, state }) => state === 'running' && !stoppedBy(sleep).includes(id),
    );
    if (removed || running.length === 0) {
      this.deps.prober.forget(uid);
      return;
    }
    const specs = new Map(podContainers(pod).map(({ spec }) => [spec.name, spec]));
    const [podIp = ''] = podIps({ pod, observed, hostIps: this.deps.node.hostIps });
    const probed = running.flatMap((container) => {
      const spec = specs.get(container.name);
      if (!spec || condemned.has(container.id) || this.starter.isStarting(container.id)) return [];
      const before = statusOf(pod, container.name);
      const same = before?.containerID?.endsWith(`//${container.id}`) === true;
      return [
        {
          id: container.id,
          startedAtMs: container.startedAtMs,
          spec,
          notes: container.annotations,
          // The status calls a waking container ready whatever its probes say.
          before: same && !isDormant(sleep) ? { started: before.started === true, ready: before.ready } : undefined,
          isAwaited: isDormant(sleep),
        },
      ];
    });
    this.deps.prober.watch(pod, podIp, probed, ending);
  }

  removeContainer(id: string): Promise<void> {
    this.terminationMessages.delete(id);
    this.excused.delete(id);
    return this.deps.runtime.removeContainer(id);
  }

  private async act(state: PodState, action: Action): Promise<void> {
    const { runtime, keepData } = this.deps;
    if (keepData && keepsData(state.pod)) {
      await keepLeavingData(runtime, keepData, state, action).catch((error: unknown) => {
        const text = `A container stays, because its volumes cannot be moved to the trash: ${errorText(error)}`;
        this.deps.event(state.pod, 'Warning', 'FailedToKeepData', text);
        throw error;
      });
    }
    const stopped = state.ending.signal.aborted;
    switch (action.type) {
      case 'run-sandbox':
        return stopped ? undefined : this.runSandbox(state, action);
      case 'start':
        return stopped ? undefined : this.starter.start(state, action);
      case 'kill':
        return this.killer.kill(state, action);
      case 'stop-sandbox':
        return runtime.stopSandbox(action.id);
      case 'remove-sandbox':
        return runtime.removeSandbox(action.id);
      case 'remove-container':
        return this.removeContainer(action.id);
      case 'note-backoff': {
        const text = `Back-off restarting failed container ${action.name} in pod ${podText(identityOf(state.pod))}`;
        return this.deps.event(state.pod, 'Warning', 'BackOff', text, action.name);
      }
      case 'free':
        await this.deps.volumes.free(state.uid);
        await this.deps.devices?.release(state.uid);
        state.freed = true;
        return undefined;
      case 'release-claims':
        return this.deps.volumes.releaseClaims(state.uid);
      case 'clean':
        await this.deps.volumes.clean(state.uid);
        return this.deps.devices?.release(state.uid);
      case 'release':
        return this.release(state);
    }
  }

  private async runSandbox(
    state: PodState,
    { attempt, replaces }: Extract<Action, { type: 'run-sandbox' }>,
  ): Promise<void> {
    const sandbox = await this.starter.runSandbox(state, attempt, replaces);
    if (sandbox) state.observed = { ...state.observed, sandboxes: [sandbox] };
    // Also after a failure, which may have come when it had lost its addresses.
    if (replaces !== undefined) await this.deps.runtime.removeSandbox(replaces);
    const { sleep, slots } = this.deps;
    // The next status publishes the address as ready.
    if (sandbox && sleep.supervisor && isDormant(state.sleep)) await slots.waitFor(sleep.supervisor.readdressed(state));
  }

  private async release(state: PodState): Promise<void> {
    const { pod, uid } = state;
    const { namespace, name } = identityOf(pod);
    await this.statuses.flush(state);
    // Only its finalizers keep the pod now, so deleting it again would change nothing.
    const { deletionGracePeriodSeconds, finalizers = [] } = state.known.metadata;
    if (deletionGracePeriodSeconds === 0 && finalizers.length > 0) return;
    try {
      await this.deps.client.delete(PODS, namespace, name, { gracePeriodSeconds: 0, preconditions: { uid } });
    } catch (error) {
      if (!isNotFound(error) && !isConflict(error)) throw error;
    }
  }
}

/** Services stop sending requests to a pod that is not ready. */
const neverReady = (probes: ProbeResults): ProbeResults => ({
  started: (id) => probes.started(id),
  ready: () => false,
  failed: (id) => probes.failed(id),
});

/** Whether a new status of a pod lets it be dealt with otherwise: it has ended, or its time has begun to run. */
function changesPlan({ spec, status: before }: Pod, { phase, startTime }: PodStatus): boolean {
  if (isTerminalPhase(phase) && !isTerminalPhase(before?.phase)) return true;
  return spec?.activeDeadlineSeconds !== undefined && startTime !== before?.startTime;
}

export function newPodState(pod: Stored<Pod>, removed: boolean): PodState {
  const allocation = reportedAllocation(pod);
  return {
    uid: pod.metadata.uid,
    pod: withAllocation(pod, allocation),
    allocation,
    resize: {
      adopted: false,
      unverified: false,
      unsaved: false,
      started: false,
      pending: undefined,
      error: undefined,
      actuated: new Map(),
      podLimits: new Map(),
      restarting: new Set(),
    },
    known: pod,
    reported: undefined,
    removed,
    admitted: false,
    verdict: undefined,
    suspension: undefined,
    interrupted: undefined,
    isAtRest: false,
    freed: false,
    failures: new Map(),
    killing: new Map(),
    condemned: new Map(),
    ending: new AbortController(),
    observed: { sandboxes: [], containers: [] },
  };
}
