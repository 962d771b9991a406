/**
 * An index of objects by the result of a function. It is built on first use and kept current from then on, because most
 * indexes that shared informers offer are never used.
 */
export class ObjectIndex<T> {
  private buckets: Map<string, Map<string, T>> | undefined;

  /** `objects` holds all that are to be found, and their keys. */
  constructor(
    private readonly valuesOf: (object: T) => readonly string[],
    private readonly objects: ReadonlyMap<string, T>,
  ) {}

  find(value: string): T[] {
    return [...(this.bucketOf(value)?.values() ?? [])];
  }

  count(value: string): number {
    return this.bucketOf(value)?.size ?? 0;
  }

  /** The object of that key has changed: absent before it is new, absent after it is gone. */
  replace(key: string, before: T | undefined, after: T | undefined): void {
    const { buckets } = this;
    if (!buckets) return;
    const old = before === undefined ? [] : this.valuesOf(before);
    const values = after === undefined ? [] : this.valuesOf(after);
    for (const value of old) {
      if (values.includes(value)) continue;
      const bucket = buckets.get(value);
      bucket?.delete(key);
      if (bucket?.size === 0) buckets.delete(value);
    }
    if (after !== undefined) this.add(buckets, key, after, values);
  }

  private bucketOf(value: string): Map<string, T> | undefined {
    if (!this.buckets) {
      this.buckets = new Map();
      for (const [key, object] of this.objects) this.add(this.buckets, key, object, this.valuesOf(object));
    }
    return this.buckets.get(value);
  }

  private add(buckets: Map<string, Map<string, T>>, key: string, object: T, values: readonly string[]): void {
    for (const value of values) {
      let bucket = buckets.get(value);
      if (!bucket) buckets.set(value, (bucket = new Map()));
      bucket.set(key, object);
    }
  }
}
