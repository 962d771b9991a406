/** Ends containers: preStop hook, their turn, then the stop signal, then the kill; all within the grace given. */
import { waitAtMost } from '../../base/at-most.js';
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { LifecycleHandler, Pod } from '../../api/types/core-v1.js';
import type { EventType } from '../../client/event-recorder.js';
import type { Runtime } from '../runtime/runtime.js';
import { NOTE } from './container-notes.js';
import type { EndpointDrain } from './endpoint-drain.js';
import { hookFailureText, runHook } from './hooks.js';
import type { Action } from './plan.js';
import { podContainers } from './pod-model.js';
import type { PodSleep } from './pod-sleep.js';
import type { PodState } from './pod-state.js';
import { keepsData } from './leaving-data.js';

export interface KillerDeps {
  readonly runtime: Runtime;
  readonly clock: Clock;
  readonly log: Logger;
  readonly event: (pod: Pod, type: EventType, reason: string, message: string, container?: string) => void;
  readonly again: (uid: string) => void;
  readonly sleep: Pick<PodSleep, 'spare'>;
  readonly probeSource?: (uid: string) => string | undefined;
  /** Without a drain, containers are asked to stop immediately. */
  readonly endpointDrain?: Pick<EndpointDrain, 'of'>;
}

/** What a container gets at least to end, even if its hook took all the grace. */
const MIN_GRACE_SECONDS = 2;
/**
 * A container that is spared gets the waiting connections, and cuts them off if it was only slow to stop. So it has
 * this long, which leaves its successor some of the minute that a client waits.
 */
const MIN_SPARE_SECONDS = 45;

export class ContainerKiller {
  /** The newest end of each container that is on its way. */
  private readonly running = new Map<string, Promise<void>>();

  constructor(private readonly deps: KillerDeps) {}

  /** Returns at once; the pod is synced again when the container is gone. */
  kill(state: PodState, action: Extract<Action, { type: 'kill' }>): void {
    const { container, graceSeconds, message } = action;
    const first = !state.killing.has(container.id);
    state.killing.set(container.id, graceSeconds);
    if (first) this.deps.event(state.pod, 'Normal', 'Killing', message, container.name);
    const task = this.end(state, action, first)
      .catch((error: unknown) =>
        this.deps.log.warn('a container could not be stopped', { container: container.id, error: errorText(error) }),
      )
      .finally(() => {
        if (this.running.get(container.id) === task) this.running.delete(container.id);
        state.killing.delete(container.id);
        state.condemned.delete(container.id);
        this.deps.again(state.uid);
      });
    this.running.set(container.id, task);
  }

  async idle(): Promise<void> {
    await Promise.allSettled(this.running.values());
  }

  private async end(
    state: PodState,
    { container, graceSeconds, after, isSpared }: Extract<Action, { type: 'kill' }>,
    first: boolean,
  ): Promise<void> {
    const { clock, runtime, event } = this.deps;
    const began = clock.monotonicMs();
    const hook = hookOf(state.pod, container.name, container.annotations[NOTE.preStop]);
    const spec = podContainers(state.pod).find((one) => one.spec.name === container.name)?.spec;
    const isLeaving = !state.removed && (state.pod.metadata.deletionTimestamp ?? state.suspension) !== undefined;
    const unasked =
      first && isLeaving && graceSeconds > 0 ? this.deps.endpointDrain?.of(state.pod, graceSeconds) : undefined;
    if (hook && first && graceSeconds > 0) {
      const failure = await runHook(hook, {
        runtime,
        clock,
        pod: state.pod,
        spec: spec ?? { name: container.name },
        containerId: container.id,
        notes: container.annotations,
        podIp: state.pod.status?.podIP ?? '',
        source: this.deps.probeSource?.(state.uid),
        timeoutMs: graceSeconds * 1000,
      });
      if (failure !== undefined) {
        const text = hookFailureText('PreStopHook', state.pod, failure);
        event(state.pod, 'Warning', 'FailedPreStopHook', text, container.name);
        this.deps.log.debug('preStop hook failed', { container: container.name, error: failure });
      }
    }
    await unasked;
    const left = () => graceSeconds - Math.round((clock.monotonicMs() - began) / 1000);
    await this.turn(after, left());
    if (isSpared) {
      const hasEnded = await runtime.askToStop(container.id, Math.max(MIN_SPARE_SECONDS, left()));
      return hasEnded ? undefined : this.deps.sleep.spare(state, container.id);
    }
    // Nobody waits for what it would say of its end.
    if (graceSeconds === 0 && state.removed && !keepsData(state.pod)) return runtime.removeContainer(container.id);
    await runtime.stopContainer(container.id, graceSeconds === 0 ? 0 : Math.max(MIN_GRACE_SECONDS, left()));
  }

  /** Resolves when the others have ended, or the time for it is over. */
  private async turn(after: readonly string[], seconds: number): Promise<void> {
    const others = after.flatMap((id) => this.running.get(id) ?? []);
    if (others.length === 0 || seconds <= 0) return;
    await waitAtMost(this.deps.clock, seconds * 1000, Promise.all(others));
  }
}

/** The pod's hook, or the one the container carries when the pod is no longer known. */
function hookOf(pod: Pod, name: string, carried: string | undefined): LifecycleHandler | undefined {
  const found = podContainers(pod).find(({ spec }) => spec.name === name);
  if (found) return found.spec.lifecycle?.preStop;
  if (carried === undefined) return undefined;
  try {
    return JSON.parse(carried) as LifecycleHandler;
  } catch {
    return undefined;
  }
}
