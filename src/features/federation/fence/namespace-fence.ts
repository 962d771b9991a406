/**
 * Enforces the permits of exclusive namespaces on this node: without one no container starts, and at its deadline all
 * are killed.
 *
 * The killing is done by the volume guard's shell, which outlives a frozen or dead agent and needs no container engine.
 * It knows a container by the id in its cgroup, and is told that id before the container starts. A live agent also
 * stops them through the runtime, which covers runtimes without such a cgroup.
 */
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import { SITE_FENCE_MS } from '../../../api/federation/fencing.js';
import type { Runtime } from '../../../node/runtime/runtime.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import type { WriterGuard } from '../../../platform/host/writer-guard.js';
import type { NodePermits, NodePermitsDeps } from '../lease/node-permits.js';

type Permits = Pick<NodePermits, 'untilMs' | 'hasDeadline' | 'synced' | 'start' | 'stop'>;
type Guard = Pick<WriterGuard, 'hold' | 'release' | 'remainingMs' | 'endedAtMs'>;

export interface NamespaceFenceDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly runtime: Pick<Runtime, 'list' | 'stopContainer'>;
  /** Whether the kubelet has a pod of the namespace that has not ended. */
  readonly hasPods: (namespace: string) => boolean;
  readonly permits: (hooks: Pick<NodePermitsDeps, 'isWanted' | 'onChange'>) => Permits;
  /** The guard's "volumes" are namespaces. */
  readonly guard: (containersOf: (namespace: string) => readonly string[]) => Guard;
}

interface Fenced {
  /** Containers that may be running. */
  readonly ids: Set<string>;
  /** Whether those from before the fence are among them. */
  isListed: boolean;
  /** The deadline that running containers have. */
  deadlineMs: number | undefined;
  /** The state last sent to the guard. */
  guarded: string | undefined;
  /** Wall clock: when the agent itself last stopped containers. */
  stoppedAtMs: number;
}

const CHECK_MS = 1_000;
const LIST_MS = 5_000;

export class NamespaceFence implements Service {
  readonly name = 'namespace-fence';
  private readonly fenced = new Map<string, Fenced>();
  private readonly turns = new KeyedMutex();
  private readonly permits: Permits;
  private readonly guard: Guard;
  private cancel: Cancel = () => undefined;
  private listedMs = -Infinity;
  private isListing = false;

  constructor(private readonly deps: NamespaceFenceDeps) {
    this.guard = deps.guard((namespace) => [...(this.fenced.get(namespace)?.ids ?? [])]);
    this.permits = deps.permits({
      isWanted: (namespace) => {
        const fenced = this.fenced.get(namespace);
        return !fenced?.isListed || fenced.ids.size > 0 || deps.hasPods(namespace);
      },
      onChange: (namespace) => void this.enforceQuietly(namespace),
    });
  }

  async start(): Promise<void> {
    await this.permits.start();
    this.cancel = this.deps.clock.interval(CHECK_MS, () => this.check());
  }

  stop(): Promise<void> {
    this.cancel();
    return this.permits.stop();
  }

  async mayStart(namespace: string): Promise<boolean> {
    await this.permits.synced;
    const isListed = this.stateOf(namespace)?.isListed ?? true;
    return isListed && (this.permits.untilMs(namespace) ?? Infinity) > this.deps.clock.monotonicMs();
  }

  /**
   * Must be called right before a container starts. Returns false if it must not start. Rejects if the guard cannot be
   * notified.
   */
  async admit(namespace: string, id: string): Promise<boolean> {
    if (!(await this.mayStart(namespace))) return false;
    this.stateOf(namespace)?.ids.add(id);
    await this.enforce(namespace);
    return this.mayStart(namespace);
  }

  /** When the namespace's containers were last killed, by the wall clock; 0: never. */
  async endedAtMs(namespace: string): Promise<number> {
    const fenced = this.fenced.get(namespace);
    return fenced ? Math.max(fenced.stoppedAtMs, await this.guard.endedAtMs(namespace)) : 0;
  }

  /** Undefined for a namespace that is not fenced. */
  private stateOf(namespace: string): Fenced | undefined {
    if (this.permits.untilMs(namespace) === undefined) return undefined;
    const fresh = {
      ids: new Set<string>(),
      isListed: false,
      deadlineMs: undefined,
      guarded: undefined,
      stoppedAtMs: 0,
    };
    const fenced = this.fenced.get(namespace) ?? fresh;
    this.fenced.set(namespace, fenced);
    return fenced;
  }

  private check(): void {
    const nowMs = this.deps.clock.monotonicMs();
    const states = [...this.fenced.values()];
    const isDue = states.some(({ isListed, ids }) => !isListed || (ids.size > 0 && nowMs - this.listedMs >= LIST_MS));
    if (isDue && !this.isListing) void this.list();
    for (const namespace of this.fenced.keys()) void this.enforceQuietly(namespace);
  }

  /** Apart from {@link enforce}: an engine that hangs must not keep permits from reaching the guard. */
  private async list(): Promise<void> {
    const { clock, runtime, log } = this.deps;
    this.isListing = true;
    this.listedMs = clock.monotonicMs();
    // A container that is admitted meanwhile may be missing from the list.
    const before = [...this.fenced].map(([namespace, fenced]) => ({ namespace, fenced, ids: [...fenced.ids] }));
    try {
      const live = (await runtime.list()).containers.filter(({ state }) => state !== 'exited');
      for (const { namespace, fenced, ids } of before) {
        for (const id of ids) fenced.ids.delete(id);
        for (const { id, pod } of live) if (pod.namespace === namespace) fenced.ids.add(id);
        fenced.isListed = true;
        void this.enforceQuietly(namespace);
        if (clock.monotonicMs() < (fenced.deadlineMs ?? Infinity) || fenced.ids.size === 0) continue;
        log.warn('stopping the containers of an exclusive namespace: its lease has expired', { namespace });
        fenced.stoppedAtMs = clock.nowMs();
        await Promise.all([...fenced.ids].map((id) => runtime.stopContainer(id, 0)));
      }
    } catch (error) {
      log.warn('failed to check the containers of exclusive namespaces', { error: errorText(error) });
    } finally {
      this.isListing = false;
    }
  }

  private enforceQuietly(namespace: string): Promise<void> {
    return this.enforce(namespace).catch((error: unknown) => {
      this.deps.log.warn('failed to update the guard of a namespace', { namespace, error: errorText(error) });
    });
  }

  /** Tells the guard what has changed. */
  private enforce(namespace: string): Promise<void> {
    const { clock } = this.deps;
    const wasFenced = this.fenced.has(namespace);
    if (!this.stateOf(namespace) && !wasFenced) return Promise.resolve();
    return this.turns.take(namespace, async () => {
      const fenced = this.stateOf(namespace);
      if (!fenced) {
        await this.guard.release(namespace);
        if (!this.stateOf(namespace)) this.fenced.delete(namespace);
        return;
      }
      // The guard's own list, from an earlier agent, is the better one until then.
      if (!fenced.isListed) return;
      const untilMs = this.permits.untilMs(namespace) ?? -Infinity;
      if (!this.permits.hasDeadline(namespace)) fenced.deadlineMs = undefined;
      else if (untilMs > -Infinity) fenced.deadlineMs = Math.min(untilMs, clock.monotonicMs() + SITE_FENCE_MS);
      else if (fenced.ids.size > 0) {
        const remainingMs = () =>
          this.guard.remainingMs(namespace).then((ms = SITE_FENCE_MS) => Math.min(ms, SITE_FENCE_MS));
        fenced.deadlineMs ??= clock.monotonicMs() + (await remainingMs());
      }
      const { deadlineMs, ids } = fenced;
      if (deadlineMs !== undefined && deadlineMs <= clock.monotonicMs() && ids.size > 0) this.listedMs = -Infinity;
      const guarded = String([deadlineMs, ...[...ids].sort()]);
      if (guarded === fenced.guarded) return;
      if (deadlineMs === undefined) await this.guard.release(namespace);
      else await this.guard.hold(namespace, deadlineMs - clock.monotonicMs());
      fenced.guarded = guarded;
    });
  }
}
