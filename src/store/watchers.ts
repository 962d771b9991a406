/**
 * An index of watches, so that an event need not be offered to all of them: a cluster of a thousand nodes has a
 * thousand watches on pods, each for the pods of one node. Synchronous.
 */
import type { StoreEvent, StoreWatcher } from './object-store.js';
import { resourceOf } from './table-contents.js';

interface Watch {
  readonly namespace: string | undefined;
  readonly watcher: StoreWatcher;
}

type Only = NonNullable<StoreWatcher['only']>;

/** The watches of one resource. */
class ResourceWatches {
  private readonly all = new Set<Watch>();
  /** Watches that want one value of a field, by field and value. */
  private readonly narrowed = new Map<string, { readonly of: Only['of']; readonly byValue: Map<string, Set<Watch>> }>();

  get isEmpty(): boolean {
    return this.all.size + this.narrowed.size === 0;
  }

  add(watch: Watch): void {
    const { only } = watch.watcher;
    if (!only) {
      this.all.add(watch);
      return;
    }
    const { field, value, of } = only;
    const { byValue } = this.narrowed.get(field) ?? { byValue: new Map<string, Set<Watch>>() };
    byValue.set(value, (byValue.get(value) ?? new Set()).add(watch));
    this.narrowed.set(field, { of, byValue });
  }

  delete(watch: Watch): void {
    const { only } = watch.watcher;
    if (!only) {
      this.all.delete(watch);
      return;
    }
    const { byValue } = this.narrowed.get(only.field) ?? {};
    const watches = byValue?.get(only.value);
    if (!byValue || !watches?.delete(watch) || watches.size > 0) return;
    byValue.delete(only.value);
    if (byValue.size === 0) this.narrowed.delete(only.field);
  }

  *everybody(): Iterable<Watch> {
    yield* this.all;
    for (const { byValue } of this.narrowed.values()) for (const watches of byValue.values()) yield* watches;
  }

  notify(events: readonly StoreEvent[]): void {
    for (const watch of this.all) tell(watch, events);
    for (const { of, byValue } of this.narrowed.values()) {
      const found = new Map<string, StoreEvent[]>();
      for (const event of events) {
        // What leaves a selection concerns it too.
        const values = new Set([of(event.object), ...(event.previous ? [of(event.previous)] : [])]);
        for (const value of values) {
          if (!byValue.has(value)) continue;
          const list = found.get(value);
          if (list) list.push(event);
          else found.set(value, [event]);
        }
      }
      for (const [value, list] of found) for (const watch of byValue.get(value) ?? []) tell(watch, list);
    }
  }
}

function tell({ namespace, watcher }: Watch, events: readonly StoreEvent[]): void {
  const seen = namespace === undefined ? events : events.filter(({ key }) => key.namespace === namespace);
  if (seen.length > 0) watcher.onEvents(seen);
}

export class Watchers {
  private readonly resources = new Map<string, ResourceWatches>();

  /** Returns what ends the watch. */
  add(group: string, resource: string, namespace: string | undefined, watcher: StoreWatcher): () => void {
    const name = resourceOf(group, resource);
    const watches = this.resources.get(name) ?? new ResourceWatches();
    this.resources.set(name, watches);
    const watch = { namespace, watcher };
    watches.add(watch);
    return () => {
      watches.delete(watch);
      if (watches.isEmpty && this.resources.get(name) === watches) this.resources.delete(name);
    };
  }

  notify(events: readonly StoreEvent[]): void {
    const byResource = new Map<string, StoreEvent[]>();
    for (const event of events) {
      const name = resourceOf(event.key.group, event.key.resource);
      const list = byResource.get(name);
      if (list) list.push(event);
      else byResource.set(name, [event]);
    }
    for (const [name, list] of byResource) this.resources.get(name)?.notify(list);
  }

  /** Ends all watches. */
  end(): void {
    const ended = [...this.resources.values()].flatMap((watches) => [...watches.everybody()]);
    this.resources.clear();
    for (const { watcher } of ended) watcher.onEnd();
  }
}
