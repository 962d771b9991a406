/**
 * All records of a state, found by key, by resource in order, and by digest. Reads cost O(result), a change O(log n).
 */
import type { KubeObject } from '../api/object.js';
import { DigestTree } from './digest-tree.js';
import { parseKey, type ObjectKey } from './object-store.js';
import type { ObjectRecord } from './record.js';
import { isLive, PackedRecord, recordOf, type HeldRecord } from './packed-record.js';
import { SortedKeys } from './sorted-keys.js';
import { StoreUsage } from './store-usage.js';

/** Sorts like (namespace, name): a namespace that is another's prefix must not mix with it. */
const sortKeyOf = (key: ObjectKey) => `${key.namespace}\u0000${key.name}`;

export const resourceOf = (group: string, resource: string): string => `${group}/${resource}`;

/** Live objects of one resource in key order (namespace, name). */
class ResourceIndex {
  private readonly keys: SortedKeys;
  private readonly objects = new Map<string, HeldRecord>();

  /** Copies the keys of `from`, whose objects must then be {@link put}. */
  constructor(from?: ResourceIndex) {
    this.keys = from ? from.keys.copy() : new SortedKeys();
  }

  get isEmpty(): boolean {
    return this.objects.size === 0;
  }

  all(): Iterable<readonly [sortKey: string, object: HeldRecord]> {
    return this.objects;
  }

  /** An object whose key is there. */
  put(sortKey: string, object: HeldRecord): void {
    this.objects.set(sortKey, object);
  }

  set(sortKey: string, object: HeldRecord): void {
    if (!this.objects.has(sortKey)) this.keys.add(sortKey);
    this.objects.set(sortKey, object);
  }

  delete(sortKey: string): void {
    if (this.objects.delete(sortKey)) this.keys.remove(sortKey);
  }

  list(prefix: string): KubeObject[] {
    const out: KubeObject[] = [];
    this.keys.visitFrom(prefix, (key) => {
      if (!key.startsWith(prefix)) return false;
      out.push(recordOf(this.objects.get(key) as HeldRecord).value as KubeObject);
      return true;
    });
    return out;
  }
}

/** Things copied before others get a turn: some milliseconds' worth. */
const COPIED_AT_ONCE = 8_192;

async function inSlices<T>(things: Iterable<T>, pause: () => Promise<void>, use: (thing: T) => void): Promise<void> {
  let done = 0;
  for (const thing of things) {
    use(thing);
    if (++done % COPIED_AT_ONCE === 0) await pause();
  }
  if (done > 0) await pause();
}

export class TableContents {
  /** The length of a record that is not packed is for the caller to set. */
  readonly usage = new StoreUsage();
  private readonly records = new Map<string, HeldRecord>();
  private readonly indexes = new Map<string, ResourceIndex>();
  private tree = new DigestTree();

  get size(): number {
    return this.records.size;
  }

  get digests(): DigestTree {
    return this.tree;
  }

  record(key: string): ObjectRecord | undefined {
    const held = this.records.get(key);
    return held && recordOf(held);
  }

  /** The same for those who need not read it. */
  held(key: string): HeldRecord | undefined {
    return this.records.get(key);
  }

  all(): Iterable<HeldRecord> {
    return this.records.values();
  }

  list(group: string, resource: string, namespace?: string): KubeObject[] {
    const prefix = namespace === undefined ? '' : `${namespace}\u0000`;
    return this.indexes.get(resourceOf(group, resource))?.list(prefix) ?? [];
  }

  place(record: HeldRecord): void {
    this.tree.change(this.records.get(record.key), record);
    this.records.set(record.key, record);
    this.index(record.key, isLive(record) ? record : undefined);
    if (!isLive(record)) this.usage.set(record.key, 0);
    else if (record instanceof PackedRecord) this.usage.set(record.key, record.length);
  }

  remove(key: string): void {
    const before = this.records.get(key);
    if (!before) return;
    this.tree.change(before, undefined);
    this.records.delete(key);
    this.usage.set(key, 0);
    if (isLive(before)) this.index(key, undefined);
  }

  /** The same contents, to be changed apart. `pause` lets others work in between; nothing may change here meanwhile. */
  async copy(pause: () => Promise<void>): Promise<TableContents> {
    const copy = new TableContents();
    await inSlices(this.records, pause, ([key, record]) => copy.records.set(key, record));
    await inSlices(this.usage.lengths, pause, ([key, length]) => copy.usage.set(key, length));
    for (const [name, index] of this.indexes) {
      const own = new ResourceIndex(index);
      await inSlices(index.all(), pause, ([key, object]) => own.put(key, object));
      copy.indexes.set(name, own);
    }
    copy.tree = await this.tree.copied(pause);
    return copy;
  }

  private index(text: string, record: HeldRecord | undefined): void {
    const key = parseKey(text);
    const name = resourceOf(key.group, key.resource);
    let index = this.indexes.get(name);
    if (!index && !record) return;
    if (!index) this.indexes.set(name, (index = new ResourceIndex()));
    if (record) index.set(sortKeyOf(key), record);
    else index.delete(sortKeyOf(key));
    if (index.isEmpty) this.indexes.delete(name);
  }
}
