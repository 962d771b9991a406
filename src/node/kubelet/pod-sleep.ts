/**
 * The kubelet's part of sleep (ADR 77): it stops and starts the containers, and a {@link SleepSupervisor} says when.
 *
 * | phase    | containers                                     | ready                | ends                              |
 * |----------|------------------------------------------------|----------------------|-----------------------------------|
 * | `asleep` | stop in order; the address and the claims stay | yes                  | when the supervisor wakes the pod |
 * | `waking` | finish stopping, then start with their images  | yes                  | when ready, failed or overdue     |
 * | `awake`  | as in any pod                                  | as their probes say  | when the supervisor finds it idle |
 *
 * The record is a file of the pod, and is on the disk before a container stops. A container that can write to a volume
 * is never killed for a sleep: if it outlives its grace period it is spared, and the supervisor wakes the pod.
 */
import { isSleeping, maySleep, wakeTimeoutMs } from '../../api/skein/sleep.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { PodFiles } from '../../volumes/mounts/pod-volumes.js';
import type { ProbeResults } from './plan.js';
import { instancesOf, podContainers } from './pod-model.js';
import type { PodState } from './pod-state.js';
import { lastRun, parseSleep, stillStopping, wasSpared } from './sleep-record.js';

const FILE = 'sleep.json';

export type SyncedPod = Readonly<
  Pick<PodState, 'uid' | 'pod' | 'observed' | 'sleep' | 'removed' | 'verdict' | 'suspension'>
>;

export interface SleepSupervisor {
  /** Is called after every sync of any pod. */
  synced(pod: SyncedPod): void;
  /** A sleeping pod has a new sandbox, as after a reboot. Resolves when packets for its new address are held. */
  readdressed(pod: SyncedPod): Promise<void>;
  /** Wakes the pod, and keeps it awake until the result is called. */
  keepAwake(uid: string, cause: string): Promise<Cancel> | undefined;
  /** The address from which probes and hooks must connect, so that they do not count as traffic. */
  probeSource(uid: string): string | undefined;
}

interface PodSleepDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly volumes: Pick<PodFiles, 'read' | 'write'>;
  readonly stateOf: (uid: string) => PodState | undefined;
  readonly again: (uid: string) => void;
}

export class PodSleep {
  supervisor: SleepSupervisor | undefined;
  private readonly adopted = new WeakSet<PodState>();

  constructor(private readonly deps: PodSleepDeps) {}

  fallAsleep(uid: string, ports: readonly string[], memoryBytes: number): void {
    const state = this.deps.stateOf(uid);
    if (!state) return;
    const runs = podContainers(state.pod).flatMap(({ spec }) => instancesOf(state.observed, spec.name).slice(0, 1));
    // A start that timed out, and then succeeded, has left its failure behind.
    state.failures.clear();
    state.sleep = { phase: 'asleep', runs: runs.map(lastRun), ports, memoryBytes, isUnsaved: true };
    this.deps.again(uid);
  }

  /** Shows why a sleeping pod does not wake, or with `undefined` that nothing holds it back. */
  delay(uid: string, text: string | undefined): void {
    const state = this.deps.stateOf(uid);
    if (!state?.sleep || state.sleep.delay === text) return;
    state.sleep = { ...state.sleep, delay: text };
    this.deps.again(uid);
  }

  /** The container has not ended within its grace period, and keeps running. */
  spare(state: PodState, containerId: string): void {
    if (!state.sleep) return;
    const runs = state.sleep.runs.map((run) =>
      run.id === containerId ? { ...run, wasRunning: false, isSpared: true } : run,
    );
    state.sleep = { ...state.sleep, runs, isUnsaved: true };
  }

  wake(uid: string): void {
    const { clock, stateOf, again } = this.deps;
    const state = stateOf(uid);
    if (state?.sleep?.phase !== 'asleep') return;
    const isStopping = stillStopping(state.sleep, state.observed).length > 0;
    const deadlineMs = isStopping ? undefined : clock.monotonicMs() + wakeTimeoutMs(state.pod);
    state.sleep = { ...state.sleep, phase: 'waking', delay: undefined, deadlineMs };
    again(uid);
  }

  /** Reads what an earlier kubelet has recorded. */
  async adopt(state: PodState): Promise<void> {
    const { uid, pod, removed } = state;
    if (removed || this.adopted.has(state)) return;
    if (maySleep(pod) || pod.status?.containerStatuses?.some(isSleeping))
      state.sleep = parseSleep(await this.deps.volumes.read(uid, FILE));
    this.adopted.add(state);
  }

  /** A pod whose sleep cannot be recorded stays awake: the next kubelet would take its exits for its own. */
  async save(state: PodState): Promise<void> {
    while (state.sleep?.isUnsaved && !state.removed) {
      const { phase, runs, ports, memoryBytes } = state.sleep;
      const text = JSON.stringify({ phase, runs, ports, memoryBytes });
      state.sleep = { ...state.sleep, isUnsaved: false };
      try {
        await this.deps.volumes.write(state.uid, FILE, text, 0o600, { flush: true });
      } catch (error) {
        this.deps.log.warn('cannot record the sleep of a pod', { uid: state.uid, error: errorText(error) });
        if (phase !== 'awake') state.sleep = undefined;
      }
    }
  }

  /** Ends a wake that has succeeded or failed. Otherwise returns the milliseconds until it is overdue. */
  settle(state: PodState, probes: ProbeResults): number | undefined {
    const { sleep } = state;
    if (sleep?.phase !== 'waking') return undefined;
    // The time of a wake begins when the last run has ended.
    if (sleep.deadlineMs === undefined && stillStopping(sleep, state.observed).length > 0) return undefined;
    const nowMs = this.deps.clock.monotonicMs();
    const deadlineMs = sleep.deadlineMs ?? nowMs + wakeTimeoutMs(state.pod);
    state.sleep = { ...sleep, deadlineMs };
    const leftMs = deadlineMs - nowMs;
    if (leftMs > 0 && !isWakeOver(state, probes)) return leftMs;
    state.sleep = { ...sleep, phase: 'awake', isUnsaved: true };
    this.deps.again(state.uid);
    return undefined;
  }
}

function isWakeOver({ pod, observed, sleep, failures }: PodState, probes: ProbeResults): boolean {
  const outcomes = podContainers(pod).map(({ spec, kind }) => {
    if (kind === 'ephemeral') return 'ready';
    const [newest] = instancesOf(observed, spec.name);
    const goesOn = newest?.state === 'running' && wasSpared(sleep, newest.id);
    const run = !goesOn && sleep?.runs.some(({ id }) => id === newest?.id) ? undefined : newest;
    if (run?.state === 'exited' && (kind !== 'init' || run.exitCode !== 0)) return 'failed';
    return kind === 'init' || (run && probes.ready(run.id)) ? 'ready' : 'starting';
  });
  return failures.size > 0 || outcomes.includes('failed') || !outcomes.includes('starting');
}
