/**
 * Decides what to do for one pod: pure, from what is wished, what the runtime shows and what the probes say.
 *
 * | pod                          | sandbox      | containers                                                        |
 * |------------------------------|--------------|-------------------------------------------------------------------|
 * | removed from the API         | remove       | kill, remove                                                      |
 * | being deleted                | after them   | kill with the grace left; then final status, then API delete      |
 * | finished (phase or verdict)  | stop         | kill what still runs, then give its volumes back                  |
 * | suspended                    | stop         | kill, then release its claims; start nothing                      |
 * | wished, no ready sandbox     | recreate    | kill what belongs to the old one                                  |
 * | asleep                       | renew        | stop; start nothing until all have stopped and the pod is woken   |
 * | wished, sandbox ready        | keep         | init in order, then sidecars gate by started, then app containers |
 */
import { STOP_SECONDS } from '../../api/skein/docker-annotations.js';
import type { Stored } from '../../api/object.js';
import type { Container as ContainerSpec, Pod } from '../../api/types/core-v1.js';
import { SLEEPING } from '../../api/skein/sleep.js';
import type { Container, Sandbox } from '../runtime/runtime.js';
import { isOutdated, NOTE, restartTime, type BackoffRule } from './container-notes.js';
import { endOrder } from './end-order.js';
import {
  identityOf,
  instancesOf,
  isTerminalPhase,
  newestSandbox,
  podContainers,
  podText,
  type ContainerKind,
  type Observed,
  type PodContainer,
} from './pod-model.js';
import { hasFinished, isSuperseded, restartsAfter, retriesOf } from './restart-rules.js';
import { hasUsedSandbox, nextWakes, stillStopping, writesToVolume, type Sleep } from './sleep-record.js';

/** What probes say of a container, by its runtime id. */
export interface ProbeResults {
  /** False while a startup probe (or the postStart hook) has not succeeded. */
  started(containerId: string): boolean;
  ready(containerId: string): boolean;
  /** The probe that condemned it, with the grace it asks for. */
  failed(
    containerId: string,
  ): { readonly probe: 'liveness' | 'startup'; readonly graceSeconds: number | undefined } | undefined;
}

/** Something could not be done; it is tried again at `retryAtMs`. */
export interface Failure {
  readonly reason: string;
  readonly message: string;
  readonly sinceMs: number;
  readonly retryAtMs: number;
  /** The image it was about; another one is tried at once. */
  readonly image?: string | undefined;
}

/** Whether a failure still keeps from another try: not once the clock was set back, which would prolong the wait. */
function holdsBack({ sinceMs, retryAtMs }: Failure, nowMs: number): boolean {
  return nowMs < retryAtMs && nowMs >= sinceMs;
}

/** What went wrong with a container as it is wished now. */
export function failureOf(failures: ReadonlyMap<string, Failure>, spec: ContainerSpec): Failure | undefined {
  const failure = failures.get(spec.name);
  return failure?.image === undefined || failure.image === spec.image ? failure : undefined;
}

/** Why a pod must fail, whatever its containers do. */
export interface Verdict {
  readonly reason: string;
  readonly message: string;
  /** The node never admitted the pod, so no container statuses are reported. */
  readonly rejected?: boolean;
  /** Seconds that its containers get at most to end. */
  readonly graceSeconds?: number;
  /** The pod is not at fault. This sets the condition `DisruptionTarget`, by which Jobs do not count the failure. */
  readonly disruption?: boolean;
}

/** The machine shuts down. The pod stops without ending, and the next kubelet starts it again. */
export interface Suspension {
  /** Seconds that its containers get at most to stop. */
  readonly graceSeconds: number;
  /** The pod fails with this instead, if a container has to be stopped. */
  readonly verdict?: Verdict;
}

export interface PlanInput {
  readonly pod: Pod;
  /** The pod is no longer in the API. */
  readonly removed: boolean;
  readonly observed: Observed;
  readonly probes: ProbeResults;
  readonly nowMs: number;
  /** The failures by container name; `''` is the sandbox or the volumes. */
  readonly failures: ReadonlyMap<string, Failure>;
  /** Containers being killed now, with the grace given. */
  readonly killing: ReadonlyMap<string, number>;
  /** Containers whose postStart hook failed. */
  readonly condemned: ReadonlyMap<string, string>;
  /** Containers that restart for a resize. */
  readonly resized: ReadonlySet<string>;
  /** See restart-rules.ts. */
  readonly round: number;
  readonly verdict: Verdict | undefined;
  readonly suspension?: Suspension | undefined;
  readonly sleep?: Sleep | undefined;
  /** Whether the pod's volumes have been released. */
  readonly freed: boolean;
  readonly backoff: BackoffRule;
}

export type Action =
  /** It takes over the addresses of the sandbox that it `replaces`, which is then removed. */
  | { readonly type: 'run-sandbox'; readonly attempt: number; readonly replaces?: string }
  | { readonly type: 'stop-sandbox'; readonly id: string }
  | { readonly type: 'remove-sandbox'; readonly id: string }
  | {
      readonly type: 'start';
      readonly spec: ContainerSpec;
      readonly kind: ContainerKind;
      readonly attempt: number;
      readonly backoffMs: number;
      readonly sandboxId: string;
      readonly round?: number;
      /** Restarts after a failure so far, where their number may be limited. */
      readonly retries?: number;
      /** Wakes from sleep so far, this start included. */
      readonly wakes?: number;
    }
  | {
      readonly type: 'kill';
      readonly container: Container;
      readonly graceSeconds: number;
      /** The text of the Killing event. */
      readonly message: string;
      /** Ids of containers whose end it waits for while there is grace left. */
      readonly after: readonly string[];
      /** It only gets its stop signal, and keeps running if it ignores that. */
      readonly isSpared?: boolean;
    }
  | { readonly type: 'remove-container'; readonly id: string }
  /** A back-off is in effect: notify the user (periodically). */
  | { readonly type: 'note-backoff'; readonly name: string }
  /** Nothing will run again: give volumes back. Logs and last words stay. */
  | { readonly type: 'free' }
  /** Nothing runs for now: other nodes may have the volumes of its claims. Its `emptyDir` volumes stay. */
  | { readonly type: 'release-claims' }
  /** Nothing runs any more: remove volumes and files. */
  | { readonly type: 'clean' }
  /** The final status is written: let the API forget the pod. */
  | { readonly type: 'release' };

export interface Plan {
  readonly actions: readonly Action[];
  /** Look again at this time even if nothing happens. */
  readonly wakeAtMs: number | undefined;
  /** No container of the pod runs or will run again. */
  readonly finished: boolean;
}

/** Newest exited containers kept per name for `kubectl logs --previous` and `lastState`. */
const KEPT_DEAD = 1;

export function planPod(input: PlanInput): Plan {
  const { pod, removed, observed } = input;
  if (removed || pod.metadata.deletionTimestamp !== undefined) return planEnd(input, true);
  if (isTerminalPhase(pod.status?.phase) || input.verdict) return planEnd(input, false);
  if (input.suspension) return planSuspension(input, input.suspension);
  const sandbox = newestSandbox(observed);
  if (!sandbox || sandbox.state !== 'ready') return planSandbox(input, sandbox);
  const actions = planSleep(input, sandbox);
  return actions ? { actions, wakeAtMs: undefined, finished: false } : new RunningPlan(input, sandbox).make();
}

/** Undefined if no sleep keeps the containers from running. */
function planSleep({ pod, observed, sleep, killing }: PlanInput, sandbox: Sandbox): Action[] | undefined {
  if (hasUsedSandbox(pod, sleep, observed, sandbox.id))
    return [{ type: 'run-sandbox', attempt: sandbox.attempt + 1, replaces: sandbox.id }];
  const stopping = stillStopping(sleep, observed);
  if (stopping.length === 0 && sleep?.phase !== 'asleep') return undefined;
  const stops = killAll(pod, stopping, graceOf(pod))
    .filter(({ container }) => !killing.has(container.id))
    .map((stop) => (writesToVolume(pod, stop.container.name) ? { ...stop, isSpared: true } : stop));
  // An agent that died while it replaced the sandbox has left both.
  const replaced = observed.sandboxes.filter(({ id }) => id !== sandbox.id);
  return [...stops, ...sleepRemovals(observed), ...replaced.map(({ id }): Action => ({ type: 'remove-sandbox', id }))];
}

/** Seconds a pod may take to end. */
export function graceOf(pod: Pod): number {
  const { deletionGracePeriodSeconds: given, annotations } = pod.metadata;
  const own = Number(pod.spec?.terminationGracePeriodSeconds ?? 30);
  const asked = annotations?.[STOP_SECONDS] ?? '';
  return given === own && /^\d{1,5}$/.test(asked) ? Number(asked) : (given ?? own);
}

function planEnd(input: PlanInput, leaving: boolean): Plan {
  const { pod, removed, observed } = input;
  const own = removed ? Math.min(graceOf(pod), Number(pod.spec?.terminationGracePeriodSeconds ?? 30)) : graceOf(pod);
  const grace = Math.min(own, input.verdict?.graceSeconds ?? Infinity, input.suspension?.graceSeconds ?? Infinity);
  const alive = aliveOf(observed);
  const actions: Action[] = killWithin(input, grace);
  if (alive.length > 0) return { actions, wakeAtMs: undefined, finished: false };
  if (!leaving) {
    for (const { id, state } of observed.sandboxes) if (state === 'ready') actions.push({ type: 'stop-sandbox', id });
    if (!input.freed) actions.push({ type: 'free' });
    actions.push(...removals(observed));
    return { actions, wakeAtMs: undefined, finished: true };
  }
  // The final status comes from these containers, so it is reported to the API before they are removed.
  if (!removed) actions.push({ type: 'clean' }, { type: 'release' });
  for (const { id } of observed.containers) actions.push({ type: 'remove-container', id });
  for (const { id } of observed.sandboxes) actions.push({ type: 'remove-sandbox', id });
  // Cleanup follows at the next sync, when the removals are done.
  if (removed && actions.length === 0) actions.push({ type: 'clean' });
  return { actions, wakeAtMs: undefined, finished: true };
}

function planSuspension(input: PlanInput, { graceSeconds }: Suspension): Plan {
  const { pod, observed } = input;
  const actions: Action[] = killWithin(input, Math.min(graceOf(pod), graceSeconds));
  if (aliveOf(observed).length === 0) {
    for (const { id, state } of observed.sandboxes) if (state === 'ready') actions.push({ type: 'stop-sandbox', id });
    actions.push({ type: 'release-claims' });
  }
  return { actions, wakeAtMs: undefined, finished: false };
}

/** Kills the running containers, except those that are already being killed with no more grace than this. */
function killWithin({ pod, observed, killing }: PlanInput, graceSeconds: number): Kill[] {
  return killAll(pod, aliveOf(observed), graceSeconds).filter(
    ({ container }) => (killing.get(container.id) ?? Infinity) > graceSeconds,
  );
}

function planSandbox(input: PlanInput, sandbox: Sandbox | undefined): Plan {
  const { pod, observed, killing, failures, nowMs } = input;
  const alive = aliveOf(observed);
  if (alive.length > 0) {
    const actions = killAll(pod, alive, graceOf(pod)).filter(({ container }) => !killing.has(container.id));
    return { actions, wakeAtMs: undefined, finished: false };
  }
  if (sandbox && allDone(pod, observed)) return { actions: [], wakeAtMs: undefined, finished: true };
  const failure = failures.get('');
  if (failure && holdsBack(failure, nowMs)) {
    return { actions: [], wakeAtMs: failure.retryAtMs, finished: false };
  }
  const actions: Action[] = observed.sandboxes.map(({ id }) => ({ type: 'remove-sandbox', id }));
  actions.push({ type: 'run-sandbox', attempt: sandbox ? sandbox.attempt + 1 : 0 });
  return { actions, wakeAtMs: undefined, finished: false };
}

const aliveOf = (observed: Observed) => observed.containers.filter(({ state }) => state === 'running');

type Kill = Extract<Action, { type: 'kill' }>;

function killAll(pod: Pod, alive: readonly Container[], graceSeconds: number): Kill[] {
  return endOrder(pod, alive).map(({ container, after }) => ({
    type: 'kill',
    container,
    graceSeconds,
    message: `Stopping container ${container.name}`,
    after,
  }));
}

/** True when every app container has ended and none is to run again. */
export function allDone(pod: Pod, observed: Observed): boolean {
  const containers = podContainers(pod);
  const failedInit = containers.some(({ spec, kind }) => {
    if (kind !== 'init') return false;
    const [newest] = instancesOf(observed, spec.name);
    return newest?.state === 'exited' && newest.exitCode !== 0 && !restartsAfter(pod, { spec, kind }, newest);
  });
  if (failedInit) return true;
  return containers
    .filter(({ kind }) => kind === 'app')
    .every(({ spec, kind }) => {
      const [newest] = instancesOf(observed, spec.name);
      return newest?.state === 'exited' && !restartsAfter(pod, { spec, kind }, newest);
    });
}

/** Dead containers beyond the ones kept. */
function removals(observed: Observed): Action[] {
  const actions: Action[] = [];
  for (const name of new Set(observed.containers.map((container) => container.name))) {
    const [newest, ...older] = instancesOf(observed, name);
    const dead = older.filter(({ state }) => state !== 'running');
    const kept = newest?.state === 'exited' ? Math.max(0, KEPT_DEAD) : KEPT_DEAD;
    for (const { id } of dead.slice(kept)) actions.push({ type: 'remove-container', id });
  }
  return actions;
}

/** Earlier runs are removed now, so that a wake does not have to remove them. */
function sleepRemovals(observed: Observed): Action[] {
  return observed.containers
    .filter(({ id, name, state }) => state === 'exited' && instancesOf(observed, name)[0]?.id !== id)
    .map(({ id }) => ({ type: 'remove-container', id }));
}

/** The pod is wished and its sandbox is ready. */
class RunningPlan {
  private readonly actions: Action[] = [];
  private wakeAtMs: number | undefined;

  constructor(
    private readonly input: PlanInput,
    private readonly sandbox: Sandbox,
  ) {}

  make(): Plan {
    const { pod, observed } = this.input;
    if (this.isOver()) {
      return { actions: this.endOfSidecars(), wakeAtMs: undefined, finished: true };
    }
    const superseded = aliveOf(observed).filter(isSuperseded);
    if (superseded.length > 0) return { actions: this.killAtOnce(superseded), wakeAtMs: undefined, finished: false };
    const containers = podContainers(pod);
    const initialized = this.initialize(containers.filter(({ kind }) => kind === 'init' || kind === 'sidecar'));
    for (const container of containers) {
      if (container.kind === 'app' && initialized) this.keep(container);
      if (container.kind === 'ephemeral') this.keep(container);
    }
    this.actions.push(...removals(observed));
    return { actions: this.actions, wakeAtMs: this.wakeAtMs, finished: false };
  }

  private isOver(): boolean {
    return allDone(this.input.pod, this.input.observed);
  }

  private killAtOnce(containers: readonly Container[]): Action[] {
    const message = 'Killing container to restart all containers of the pod';
    return containers
      .filter(({ id }) => this.input.killing.get(id) !== 0)
      .map((container) => ({ type: 'kill', container, graceSeconds: 0, message, after: [] }));
  }

  private endOfSidecars(): Action[] {
    const { pod, observed, killing } = this.input;
    return killAll(pod, aliveOf(observed), graceOf(pod)).filter(({ container }) => !killing.has(container.id));
  }

  /** Goes through the init containers in order; true when app containers may run. */
  private initialize(containers: readonly PodContainer[]): boolean {
    // App containers that exist prove that initialization was complete, even if dead init containers are gone.
    const { pod, observed } = this.input;
    const begun = (pod.spec?.containers ?? []).some(({ name }) =>
      observed.containers.some((one) => one.name === name && one.sandboxId === this.sandbox.id && !isSuperseded(one)),
    );
    for (const container of containers) {
      const [newest] = instancesOf(observed, container.spec.name);
      if (container.kind === 'sidecar') {
        this.keep(container);
        const up = newest?.state === 'running' && this.input.probes.started(newest.id);
        if (!up && !begun) return false;
        continue;
      }
      if (begun) continue;
      // A new sandbox runs the init containers again.
      const current = newest?.sandboxId === this.sandbox.id ? newest : undefined;
      if (current?.state === 'exited' && current.exitCode === 0 && !restartsAfter(pod, container, current)) continue;
      if (!current && newest) this.start(container, newest.attempt + 1, 0);
      else this.keep(container);
      return false;
    }
    return true;
  }

  /** Starts the container when it should run and does not; kills it when it must not go on. */
  private keep(container: PodContainer): void {
    const { spec, kind } = container;
    const { pod, observed, nowMs } = this.input;
    const [newest] = instancesOf(observed, spec.name);
    if (!newest) return this.start(container, 0, 0);
    if (newest.state === 'running') return this.judge(newest, container);
    if (newest.state === 'created' || newest.state === 'unknown') {
      // Left over from a start that did not happen.
      this.actions.push({ type: 'remove-container', id: newest.id });
      return this.start(container, newest.attempt, Number(newest.annotations[NOTE.backoffMs] ?? 0) || 0);
    }
    if (newest.sandboxId === this.sandbox.id && !restartsAfter(pod, container, newest)) return undefined;
    if (kind === 'ephemeral') return undefined;
    if (newest.sandboxId !== this.sandbox.id && kind === 'app' && !restartsAfter(pod, container, newest)) {
      return undefined;
    }
    if (kind === 'app' && hasFinished(newest) && !isOutdated(newest, spec)) return undefined;
    if (newest.reason === SLEEPING) return this.start(container, newest.attempt + 1, 0);
    const restart = restartTime(newest, spec, this.input.backoff, nowMs);
    if (restart.atMs > nowMs && newest.sandboxId === this.sandbox.id) {
      this.actions.push({ type: 'note-backoff', name: spec.name });
      return this.wake(restart.atMs);
    }
    return this.start(container, newest.attempt + 1, restart.nextMs);
  }

  private judge(running: Container, { spec }: PodContainer): void {
    const { pod, probes, killing, condemned, resized } = this.input;
    if (killing.has(running.id)) return;
    const kill = (message: string, graceSeconds: number) =>
      this.actions.push({ type: 'kill', container: running, graceSeconds, message, after: [] });
    const failed = probes.failed(running.id);
    const hook = condemned.get(running.id);
    if (isOutdated(running, spec)) {
      kill(`Container ${spec.name} definition changed, will be restarted`, graceOf(pod));
    } else if (resized.has(running.id)) kill(`Container ${spec.name} resize requires restart`, graceOf(pod));
    else if (hook !== undefined) kill(hook, graceOf(pod));
    else if (failed) {
      const ends = (spec.restartPolicy ?? pod.spec?.restartPolicy) === 'Never' ? '' : ', will be restarted';
      kill(`Container ${spec.name} failed ${failed.probe} probe${ends}`, failed.graceSeconds ?? graceOf(pod));
    }
  }

  private start({ spec, kind }: PodContainer, attempt: number, backoffMs: number): void {
    const failure = failureOf(this.input.failures, spec);
    if (failure && holdsBack(failure, this.input.nowMs)) return this.wake(failure.retryAtMs);
    const [newest] = instancesOf(this.input.observed, spec.name);
    const retries = newest && retriesOf(newest);
    const wakes = nextWakes(this.input.observed, spec.name);
    this.actions.push({
      type: 'start',
      spec,
      kind,
      attempt,
      backoffMs,
      sandboxId: this.sandbox.id,
      round: this.input.round,
      ...(retries ? { retries } : {}),
      ...(wakes ? { wakes } : {}),
    });
    return undefined;
  }

  private wake(atMs: number): void {
    this.wakeAtMs = Math.min(this.wakeAtMs ?? Infinity, atMs);
  }
}

/** The kubelet's words for a container that waits for its restart. */
export function backoffText(pod: Stored<Pod>, name: string, waitMs: number): string {
  return `back-off ${goDuration(waitMs)} restarting failed container=${name} pod=${podText(identityOf(pod))}`;
}

/** A duration in whole seconds as Go prints it: `10s`, `2m40s`, `5m0s`. */
export function goDuration(ms: number): string {
  const seconds = Math.round(ms / 1000);
  const hours = Math.floor(seconds / 3600);
  const minutes = Math.floor((seconds % 3600) / 60);
  if (hours > 0) return `${hours}h${minutes}m${seconds % 60}s`;
  return minutes > 0 ? `${minutes}m${seconds % 60}s` : `${seconds}s`;
}
