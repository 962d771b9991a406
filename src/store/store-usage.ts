/**
 * The size of the live objects, as the store quota counts it: each one's record on disk, which includes the earlier
 * states that a merge needs, and a fixed amount for its indexes.
 */
import { parseKey } from './object-store.js';

export const RECORD_OVERHEAD_BYTES = 1024;

export type Sizes = ReadonlyMap<string, number>;

export class StoreUsage {
  private readonly records = new Map<string, number>();
  private readonly namespaces = new Map<string, number>();
  private total = 0;

  get bytes(): number {
    return this.total;
  }

  /** The length of each record, by key. */
  get lengths(): Sizes {
    return this.records;
  }

  /** Cluster-scoped objects are under the empty name. */
  get byNamespace(): Sizes {
    return this.namespaces;
  }

  /** By `resource.group`. Takes time linear in the number of objects. */
  byResource(): Sizes {
    const sizes = new Map<string, number>();
    for (const [key, length] of this.records) {
      const { group, resource } = parseKey(key);
      const name = group === '' ? resource : `${resource}.${group}`;
      sizes.set(name, (sizes.get(name) ?? 0) + counted(length));
    }
    return sizes;
  }

  /** Zero means that there is no such object. */
  set(key: string, length: number): void {
    const growth = counted(length) - counted(this.records.get(key) ?? 0);
    if (growth === 0) return;
    this.total += growth;
    setOrDelete(this.records, key, length);
    const from = key.indexOf('/', key.indexOf('/') + 1) + 1;
    const namespace = key.slice(from, key.indexOf('/', from));
    setOrDelete(this.namespaces, namespace, (this.namespaces.get(namespace) ?? 0) + growth);
  }
}

const counted = (length: number) => (length === 0 ? 0 : length + RECORD_OVERHEAD_BYTES);

function setOrDelete(sizes: Map<string, number>, key: string, size: number): void {
  if (size === 0) sizes.delete(key);
  else sizes.set(key, size);
}
