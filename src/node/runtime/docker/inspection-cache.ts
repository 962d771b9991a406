/**
 * Caches inspections by container id. Each is valid while the listed state stays the same and no event reports another.
 * The engine reports that a container died before its list shows it (an inspection waits for that), hence the events.
 */
import { concurrently } from '../../../base/concurrently.js';
import type { DockerEngine } from './engine.js';
import { STATES, type InspectedContainer, type ListedContainer } from './observation.js';
import { SIGKILL_EXIT, wasOomKilled } from '../oom.js';
import { RuntimeError } from '../runtime.js';

/** The container states that can be reported to the cache. */
export type ToldState = 'running' | 'exited';

/** An inspection on its way. */
interface Asked {
  readonly id: string;
  readonly answer: Promise<InspectedContainer>;
  /** The state reported for the container while the request was in flight. */
  told: ToldState | undefined;
}

/** Inspections that run at the same time. */
const PARALLEL = 8;

/** By id or name. */
export const inspectContainer = (engine: DockerEngine, id: string): Promise<InspectedContainer> =>
  engine.call((docker, cancellable) => docker.getContainer(id).inspect(cancellable)) as Promise<InspectedContainer>;

export class InspectionCache {
  private readonly entries = new Map<string, InspectedContainer>();
  private readonly expired = new Set<string>();
  private readonly asking = new Set<Asked>();
  private readonly signalled = new Set<string>();

  constructor(
    private readonly engine: DockerEngine,
    private readonly ranOutOfMemory = (id: string) => wasOomKilled(id, undefined),
  ) {}

  get(id: string): InspectedContainer | undefined {
    return this.entries.get(id);
  }

  /** Returns all cached inspections, for a level-triggered check of all containers. */
  values(): Iterable<InspectedContainer> {
    return this.entries.values();
  }

  forget(id: string): void {
    this.entries.delete(id);
    this.expired.delete(id);
    this.signalled.delete(id);
  }

  /** The agent is about to stop the container, so a SIGKILL needs no other explanation. */
  expectKill(id: string): void {
    const known = this.entries.get(id);
    if (known && is(known, 'running')) this.signalled.add(id);
  }

  /**
   * Records the container's current state. If a cached or in-flight inspection shows another state, the container is
   * inspected again on the next read.
   */
  tell(id: string, state: ToldState): void {
    const known = this.entries.get(id);
    if (known && !is(known, state)) this.expired.add(id);
    for (const one of this.asking) if (one.id === id) one.told = state;
  }

  /** Asks the engine, whatever is known. */
  async refresh(id: string): Promise<InspectedContainer> {
    const answer = inspectContainer(this.engine, id).then((seen) => this.withOomKill(seen));
    const asked: Asked = { id, answer, told: undefined };
    this.asking.add(asked);
    try {
      const seen = await answer;
      this.entries.set(seen.Id, seen);
      if (asked.told && !is(seen, asked.told)) this.expired.add(seen.Id);
      else this.expired.delete(seen.Id);
      return seen;
    } finally {
      this.asking.delete(asked);
    }
  }

  /** Returns the cached inspection, unless another state was reported for the container ({@link tell}). */
  async present(id: string): Promise<InspectedContainer> {
    // Another caller's request may already be in flight.
    for (const asked of this.asking) if (asked.id === id) await asked.answer.catch(() => undefined);
    const known = this.entries.get(id);
    return known && !this.expired.has(id) ? known : this.refresh(id);
  }

  async known(id: string): Promise<InspectedContainer> {
    return this.entries.get(id) ?? (await this.refresh(id));
  }

  /**
   * Returns inspections of all listed containers, requesting only those whose state changed. Containers that vanished
   * meanwhile are omitted. With `complete`, the list is exhaustive and other entries are discarded, so the cache is no
   * larger than the engine's list.
   */
  async of(listed: readonly ListedContainer[], complete: boolean): Promise<InspectedContainer[]> {
    const seen = await this.all(listed.map(({ Id, State }) => ({ id: Id, status: State })));
    if (complete) {
      const ids = new Set(listed.map((item) => item.Id));
      for (const id of this.entries.keys()) if (!ids.has(id)) this.forget(id);
    }
    return seen;
  }

  /** Does the same for containers whose changes are reported ({@link tell}). */
  named(ids: readonly string[]): Promise<InspectedContainer[]> {
    return this.all(ids.map((id) => ({ id })));
  }

  /** The engine misses an OOM kill when systemd removes the empty cgroup first. */
  private async withOomKill(seen: InspectedContainer): Promise<InspectedContainer> {
    const { Id, State } = seen;
    const isUnexplained = State.ExitCode === SIGKILL_EXIT && !State.OOMKilled && !this.signalled.has(Id);
    if (!isUnexplained || !seen.HostConfig.Memory) return seen;
    return { ...seen, State: { ...State, OOMKilled: await this.ranOutOfMemory(Id) } };
  }

  private async all(items: readonly { id: string; status?: string }[]): Promise<InspectedContainer[]> {
    const results: (InspectedContainer | undefined)[] = Array.from({ length: items.length });
    await concurrently([...items.entries()], PARALLEL, async ([index, { id, status }]) => {
      results[index] = await this.current(id, status);
    });
    return results.filter((seen) => seen !== undefined);
  }

  private async current(id: string, status: string | undefined): Promise<InspectedContainer | undefined> {
    const known = this.entries.get(id);
    const isOther = known && status !== undefined && status !== known.State.Status;
    try {
      return await (isOther ? this.refresh(id) : this.present(id));
    } catch (error) {
      if (error instanceof RuntimeError && error.code === 'ERR_NOT_FOUND') return undefined;
      throw error;
    }
  }
}

const is = ({ State }: InspectedContainer, state: ToldState) => STATES[State.Status] === state;
