/**
 * The size of the live objects, as the store quota counts it: each one's record on disk, which includes the earlier
 * states that a merge needs, and a fixed amount for its indexes.
 */
import { parseKey } from './object-store.js';

export const RECORD_OVERHEAD_BYTES = 1024;

export type Sizes = ReadonlyMap<string, number>;

export interface Tally {
  readonly bytes: number;
  /** Cluster-scoped objects are under the empty name. */
  readonly byNamespace: Sizes;
}

class RunningTally implements Tally {
  bytes = 0;
  readonly byNamespace = new Map<string, number>();

  add(namespace: string, growth: number): void {
    this.bytes += growth;
    setOrDelete(this.byNamespace, namespace, (this.byNamespace.get(namespace) ?? 0) + growth);
  }
}

export class StoreUsage implements Tally {
  private readonly records = new Map<string, number>();
  private readonly ofAll = new RunningTally();
  private readonly ofPods = new RunningTally();

  get bytes(): number {
    return this.ofAll.bytes;
  }

  get pods(): Tally {
    return this.ofPods;
  }

  /** The length of each record, by key. */
  get lengths(): Sizes {
    return this.records;
  }

  get byNamespace(): Sizes {
    return this.ofAll.byNamespace;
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
    setOrDelete(this.records, key, length);
    const from = key.indexOf('/', key.indexOf('/') + 1) + 1;
    const namespace = key.slice(from, key.indexOf('/', from));
    this.ofAll.add(namespace, growth);
    if (key.startsWith('/pods/')) this.ofPods.add(namespace, growth);
  }
}

const counted = (length: number) => (length === 0 ? 0 : length + RECORD_OVERHEAD_BYTES);

function setOrDelete(sizes: Map<string, number>, key: string, size: number): void {
  if (size === 0) sizes.delete(key);
  else sizes.set(key, size);
}
