/**
 * The encodings of recently sent frozen objects: an event goes to many watches, and the same objects are requested
 * repeatedly. If they were kept as long as the objects, they would double the memory of everything ever written or
 * watched through this peer. A pure cache.
 */

/** Bytes kept of what is newest, and as many of what came before. */
export const RECENT_BYTES = 4 * 1024 * 1024;

/** Encodings by format. Entries are collected with their objects: a new version is a new object. */
type Generation = Map<string, WeakMap<object, Buffer>>;

export class RecentEncodings {
  private recent: Generation = new Map();
  private earlier: Generation = new Map();
  private bytes = 0;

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
    if (this.bytes >= RECENT_BYTES) {
      this.earlier = this.recent;
      this.recent = new Map();
      this.bytes = 0;
    }
    this.bytes += made.length;
    const kept = this.recent.get(form) ?? new WeakMap<object, Buffer>();
    this.recent.set(form, kept.set(object, made));
  }
}
