/**
 * Inspections by container id, each valid while the state that the engine lists stays the same and no event tells of
 * another. The engine says that a container died before its list does (an inspection waits for that), hence the events.
 */
import type { DockerEngine } from './engine.js';
import { STATES, type InspectedContainer, type ListedContainer } from './observation.js';
import { RuntimeError } from '../runtime.js';

/** What containers are told to be. */
export type ToldState = 'running' | 'exited';

/** An inspection on its way. */
interface Asked {
  readonly id: string;
  readonly answer: Promise<InspectedContainer>;
  /** What was told of the container meanwhile. */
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

  constructor(private readonly engine: DockerEngine) {}

  get(id: string): InspectedContainer | undefined {
    return this.entries.get(id);
  }

  /** Everything that is known, for a level-triggered "look at all of them". */
  values(): Iterable<InspectedContainer> {
    return this.entries.values();
  }

  forget(id: string): void {
    this.entries.delete(id);
    this.expired.delete(id);
  }

  /**
   * The container is in this state now. Where another one is known, or is on its way here, it is inspected again when
   * it is next looked at.
   */
  tell(id: string, state: ToldState): void {
    const known = this.entries.get(id);
    if (known && !is(known, state)) this.expired.add(id);
    for (const one of this.asking) if (one.id === id) one.told = state;
  }

  /** Asks the engine, whatever is known. */
  async refresh(id: string): Promise<InspectedContainer> {
    const answer = inspectContainer(this.engine, id);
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

  /** What is known as long as nothing else was told of the container ({@link tell}). */
  async present(id: string): Promise<InspectedContainer> {
    // Somebody else may have asked already.
    for (const asked of this.asking) if (asked.id === id) await asked.answer.catch(() => undefined);
    const known = this.entries.get(id);
    return known && !this.expired.has(id) ? known : this.refresh(id);
  }

  async known(id: string): Promise<InspectedContainer> {
    return this.entries.get(id) ?? (await this.refresh(id));
  }

  /**
   * Inspections of all that is listed, asked for only where the state changed. What vanished meanwhile is left out.
   * With `complete`, the list is all there is, and others are forgotten: so the cache is no larger than the engine's
   * list.
   */
  async of(listed: readonly ListedContainer[], complete: boolean): Promise<InspectedContainer[]> {
    const seen = await this.all(listed.map(({ Id, State }) => ({ id: Id, status: State })));
    if (complete) {
      const ids = new Set(listed.map((item) => item.Id));
      for (const id of this.entries.keys()) if (!ids.has(id)) this.forget(id);
    }
    return seen;
  }

  /** The same of containers whose changes are told ({@link tell}). */
  named(ids: readonly string[]): Promise<InspectedContainer[]> {
    return this.all(ids.map((id) => ({ id })));
  }

  private async all(items: readonly { id: string; status?: string }[]): Promise<InspectedContainer[]> {
    const results: (InspectedContainer | undefined)[] = Array.from({ length: items.length });
    let next = 0;
    const worker = async () => {
      for (let index = next++; index < items.length; index = next++) {
        const item = items[index];
        if (item) results[index] = await this.current(item.id, item.status);
      }
    };
    await Promise.all(Array.from({ length: Math.min(PARALLEL, items.length) }, worker));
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
