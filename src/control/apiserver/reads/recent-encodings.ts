/**
 * The encodings of recently sent frozen objects: an event goes to many watches, and the same objects are requested
 * repeatedly. If they were kept as long as the objects, they would double the memory of everything ever written or
 * watched through this peer. A pure cache.
 */
import { meterMemory, shareOf, type MemoryPart } from '../../../base/memory-budget.js';
import { expireCache } from '../../../base/recent-map.js';

/** Encodings by format. Entries are collected with their objects: a new version is a new object. */
type Generation = Map<string, WeakMap<object, Buffer>>;

export class RecentEncodings {
  private recent: Generation = new Map();
  private earlier: Generation = new Map();
  private bytes = 0;
  private earlierBytes = 0;

  /** Each of the two generations takes half of the part's share. */
  constructor(private readonly part: MemoryPart) {
    meterMemory(part, () => this.bytes + this.earlierBytes);
    // A small encoding holds the whole slab of Node.js's buffer pool that it was cut from.
    expireCache(part, () => this.age());
  }

  /** @param form one of a few names for what is made of objects */
  known(form: string, object: object): Buffer | undefined {
    return this.recent.get(form)?.get(object) ?? this.earlier.get(form)?.get(object);
  }

  of(form: string, object: object, make: () => Buffer): Buffer {
    const known = this.known(form, object);
    if (known) return known;
    const made = make();
    if (Object.isFrozen(object)) this.keep(form, object, made);
    return made;
  }

  private keep(form: string, object: object, made: Buffer): void {
    if (this.bytes >= shareOf(this.part) / 2) this.age();
    this.bytes += made.length;
    const kept = this.recent.get(form) ?? new WeakMap<object, Buffer>();
    this.recent.set(form, kept.set(object, made));
  }

  /** Drops the older generation. */
  private age(): void {
    [this.earlier, this.earlierBytes] = [this.recent, this.bytes];
    [this.recent, this.bytes] = [new Map(), 0];
  }
}
