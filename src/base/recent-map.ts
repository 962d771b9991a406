/** A cache of the newest entries, in two generations, because a Map that is used as a queue gets slow. */
import { meterMemory, shareOf, type MemoryPart } from './memory-budget.js';

const expiring = new Map<MemoryPart, () => void>();

/** Makes {@link ageCaches} call `age`, in place of any earlier function for that part. */
export function expireCache(part: MemoryPart, age: () => void): void {
  expiring.set(part, age);
}

/** Frees what the expiring caches have not been given since the last call. */
export function ageCaches(): void {
  for (const age of expiring.values()) age();
}

export class RecentMap<K, V> {
  private recent = new Map<K, V>();
  private earlier = new Map<K, V>();
  private recentBytes = 0;
  private earlierBytes = 0;

  constructor(
    private readonly part: MemoryPart,
    public maxEntries: number,
  ) {
    meterMemory(part, () => this.recentBytes + this.earlierBytes);
  }

  expiring(): this {
    expireCache(this.part, () => this.age());
    return this;
  }

  get(key: K): V | undefined {
    return this.recent.get(key) ?? this.earlier.get(key);
  }

  set(key: K, value: V, bytes: number): void {
    const { size } = this.recent;
    if (this.recent.set(key, value).size === size) return;
    this.recentBytes += bytes;
    if (2 * this.recent.size >= this.maxEntries || 2 * this.recentBytes >= shareOf(this.part)) this.age();
  }

  /** Drops the older generation. */
  private age(): void {
    [this.earlier, this.earlierBytes] = [this.recent, this.recentBytes];
    [this.recent, this.recentBytes] = [new Map(), 0];
  }
}
