/** The life of one engine container, idempotent where the engine is not. */
import { dropping } from '../../../platform/host/dropped-capabilities.js';
import { RuntimeError, type RuntimeErrorCode, type Warn } from '../runtime.js';
import { statusOf, type DockerEngine, type EngineRequest } from './engine.js';
import { inspectContainer, type InspectionCache } from './inspection-cache.js';
import type { Inventory } from './inventory.js';
import { LABEL, podOf } from './labels.js';

/** What the engine's `stop` may take beyond the grace period, in milliseconds: SIGKILL, unmounting. */
const STOP_SLACK_MS = 30_000;
/** The status for a container that is already running, or already stopped. */
const NOT_MODIFIED = 304;

interface CreateBody {
  readonly Image?: string;
  readonly HostConfig?: { readonly CapDrop?: readonly string[] };
}

export class EngineContainers {
  private readonly removals = new Map<string, Promise<void>>();

  constructor(
    private readonly engine: DockerEngine,
    private readonly inspections: InspectionCache,
    private readonly inventory: Inventory,
    private readonly scope: string,
  ) {}

  /** Creates; a leftover of the same pod and attempt that holds the name and does not run is replaced. */
  create(name: string, body: CreateBody, podUid: string, code: RuntimeErrorCode, warn?: Warn): Promise<string> {
    return dropping(body.HostConfig?.CapDrop ?? [], (CapDrop) =>
      this.createOrReplace(name, { ...body, HostConfig: { ...body.HostConfig, CapDrop } }, podUid, code, warn),
    );
  }

  private async createOrReplace(
    name: string,
    body: object,
    podUid: string,
    code: RuntimeErrorCode,
    warn?: Warn,
  ): Promise<string> {
    const request = { method: 'POST', path: '/containers/create', query: { name }, body, answer: 'json' } as const;
    const attempt = async () => {
      // This avoids `createContainer`, which drops the warnings and repeats the whole body, with the pod's secrets, in
      // the URL.
      const { Id, Warnings } = await this.engine.dial<{ Id: string; Warnings?: readonly string[] | null }>(request, {
        code,
      });
      for (const warning of Warnings ?? []) warn?.(warning);
      this.inventory.made(Id, podUid);
      return Id;
    };
    try {
      return await attempt();
    } catch (error) {
      if (statusOf(error) !== 409) throw error;
      await this.removeLeftover(name, podUid, error);
    }
    return attempt();
  }

  async start(id: string, code: RuntimeErrorCode): Promise<void> {
    try {
      await this.engine.startContainer(id, { code }).catch((error: unknown) => {
        if (statusOf(error) !== NOT_MODIFIED) throw error;
      });
      this.inspections.tell(id, 'running');
    } catch (error) {
      // A failed start changes the exit code but not the state.
      this.inspections.forget(id);
      // 404 here may also mean that the program is missing; only the container's absence is "not found".
      const missing = error instanceof RuntimeError && /^no such container/i.test(error.message);
      if (statusOf(error) === 404 && !missing) throw new RuntimeError(code, messageOf(error), { cause: error });
      throw error;
    }
  }

  async update(id: string, body: object): Promise<void> {
    await this.engine.dial({ method: 'POST', path: `/containers/${id}/update`, query: {}, body, answer: 'json' });
  }

  /** SIGTERM (or the image's stop signal), the grace period, SIGKILL. */
  async stop(id: string, graceSeconds: number): Promise<void> {
    this.inspections.expectKill(id);
    const seconds = Math.max(0, Math.ceil(graceSeconds));
    const stop: EngineRequest<unknown> = (docker, cancellable) =>
      docker.getContainer(id).stop({ t: seconds, ...cancellable });
    await ignoreAbsent(this.engine.call(stop, { extraTimeMs: seconds * 1000 + STOP_SLACK_MS }));
    this.inspections.tell(id, 'exited');
  }

  async askToStop(id: string, seconds: number): Promise<boolean> {
    const ask = async () => {
      const signal = (await this.inspections.known(id)).Config.StopSignal || 'SIGTERM';
      await this.engine.call((docker, cancellable) => docker.getContainer(id).kill({ signal, ...cancellable }));
    };
    await ignoreAbsent(ask());
    const late = new AbortController();
    const cancel = this.engine.clock.timer(seconds * 1000, () => late.abort());
    const wait: EngineRequest<unknown> = (docker, cancellable) => docker.getContainer(id).wait(cancellable);
    try {
      await ignoreAbsent(this.engine.call(wait, { extraTimeMs: seconds * 1000, signal: late.signal }));
    } catch (error) {
      if (late.signal.aborted) return false;
      throw error;
    } finally {
      cancel();
    }
    this.inspections.tell(id, 'exited');
    return true;
  }

  async signal(id: string, signal: number): Promise<void> {
    await ignoreAbsent(
      this.engine.call((docker, cancellable) => docker.getContainer(id).kill({ signal, ...cancellable })),
    );
  }

  /** Resolves when the container has ended. */
  async ended(id: string): Promise<void> {
    await ignoreAbsent(this.engine.call((docker, cancellable) => docker.getContainer(id).wait(cancellable)));
    this.inspections.forget(id);
  }

  async kill(id: string): Promise<void> {
    this.inspections.expectKill(id);
    await ignoreAbsent(
      this.engine.call((docker, cancellable) => docker.getContainer(id).kill({ signal: 'SIGKILL', ...cancellable })),
    );
    this.inspections.tell(id, 'exited');
  }

  /** Whoever wants it removed while it is waits for the same. */
  remove(id: string): Promise<void> {
    const removal = this.removals.get(id) ?? this.removeNow(id).finally(() => this.removals.delete(id));
    this.removals.set(id, removal);
    return removal;
  }

  /** True while it is removed by this process: its end is no news then. */
  isGoing(id: string): boolean {
    return this.removals.has(id);
  }

  private async removeNow(id: string): Promise<void> {
    try {
      const status = await ignoreAbsent(
        this.engine.call((docker, cancellable) =>
          docker.getContainer(id).remove({ force: true, v: true, ...cancellable }),
        ),
      );
      // A container that another caller is removing stays in the inventory until the engine reports it gone.
      if (status !== 409) this.inventory.gone(id);
    } finally {
      this.inspections.forget(id);
    }
  }

  /** A container that an agent created which died before it could note the id. Never one that runs. */
  private async removeLeftover(name: string, podUid: string, conflict: unknown): Promise<void> {
    const seen = await inspectContainer(this.engine, name);
    const ours = podOf(seen.Config.Labels).uid === podUid && seen.Config.Labels[LABEL.scope] === this.scope;
    if (!ours || seen.State.Status === 'running') throw conflict;
    await this.remove(seen.Id);
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Stopping or removing what is not there (404) or does not run or is being removed (409) is success; resolves with
 * which it was.
 */
async function ignoreAbsent(call: Promise<unknown>): Promise<404 | 409 | undefined> {
  try {
    await call;
    return undefined;
  } catch (error) {
    const status = statusOf(error);
    if (status === NOT_MODIFIED) return undefined;
    if (status !== 404 && status !== 409) throw error;
    return status;
  }
}
