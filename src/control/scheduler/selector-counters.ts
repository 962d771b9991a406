/**
 * Counts of the pods that selectors match, cached for the next decision with the same selector. Every added or removed
 * pod is compared with the selectors that may match it, so their total size is bounded. The namespace that holds the
 * most evicts its least recently used counter.
 */
import type { PodCounter } from './pod-counter.js';
import type { PodInfo } from './pod-info.js';

export interface SelectorCounter {
  readonly matches: (pod: PodInfo) => boolean;
  readonly terminating: boolean;
  readonly counter: PodCounter;
}

/** The scope of a selector that applies to the pods of all namespaces. */
export const ALL_NAMESPACES = '*';

/** This many characters of a selector count as one more selector. */
const CHARACTERS_PER_UNIT = 512;
/** The weight of a selector that applies to other namespaces' pods. */
const FOREIGN_WEIGHT = 8;

interface Entry extends SelectorCounter {
  readonly scope: string;
  readonly key: string;
  readonly holder: Holder;
  readonly weight: number;
}

interface Holder {
  readonly namespace: string;
  /** Least recently used first. */
  readonly entries: Set<Entry>;
  weight: number;
}

export class SelectorCounters {
  private readonly scopes = new Map<string, Map<string, Entry>>();
  private readonly holders = new Map<string, Holder>();
  private weight = 0;

  constructor(private readonly limit: number) {}

  get(scope: string, key: string): PodCounter | undefined {
    const entry = this.scopes.get(scope)?.get(key);
    if (entry?.holder.entries.delete(entry)) entry.holder.entries.add(entry);
    return entry?.counter;
  }

  /** `namespace` is that of the pod that asks. */
  put(namespace: string, scope: string, key: string, counter: SelectorCounter): void {
    const holder = this.holders.get(namespace) ?? { namespace, entries: new Set(), weight: 0 };
    const weight = (1 + Math.floor(key.length / CHARACTERS_PER_UNIT)) * (scope === namespace ? 1 : FOREIGN_WEIGHT);
    const entry = { ...counter, scope, key, holder, weight };
    this.holders.set(namespace, holder);
    this.scopes.set(scope, (this.scopes.get(scope) ?? new Map<string, Entry>()).set(key, entry));
    holder.entries.add(entry);
    holder.weight += weight;
    this.weight += weight;
    while (this.weight > this.limit) this.evict();
  }

  /** Yields the counters that may match a pod of the namespace. */
  *concerning(namespace: string): Iterable<SelectorCounter> {
    yield* this.scopes.get(namespace)?.values() ?? [];
    yield* this.scopes.get(ALL_NAMESPACES)?.values() ?? [];
  }

  clear(): void {
    this.scopes.clear();
    this.holders.clear();
    this.weight = 0;
  }

  private evict(): void {
    const holder = [...this.holders.values()].reduce((a, b) => (b.weight > a.weight ? b : a));
    const entry = holder.entries.values().next().value as Entry;
    holder.entries.delete(entry);
    holder.weight -= entry.weight;
    this.weight -= entry.weight;
    if (holder.entries.size === 0) this.holders.delete(holder.namespace);
    const scoped = this.scopes.get(entry.scope);
    scoped?.delete(entry.key);
    if (scoped?.size === 0) this.scopes.delete(entry.scope);
  }
}
