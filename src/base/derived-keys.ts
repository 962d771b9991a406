/** Keys that are derived from a secret which can be replaced while they are in use. */

/** While a secret is being replaced, two are trusted and one of them is active. */
export interface SecretSet {
  /** Signs and encrypts. */
  readonly active: Uint8Array;
  /** Verify and decrypt; the oldest first. */
  readonly trusted: readonly Uint8Array[];
}

/** A secret that never changes, or the secrets as they are now. A secret must keep its object identity. */
export type SecretSource = Uint8Array | (() => SecretSet);

/** Derives once for each secret, on first use, and keeps nothing of a secret that was dropped. */
export class DerivedKeys<T extends object> {
  private readonly made = new WeakMap<Uint8Array, T>();
  private readonly secrets: () => SecretSet;

  constructor(
    source: SecretSource,
    private readonly derive: (secret: Uint8Array) => T,
  ) {
    this.secrets = typeof source === 'function' ? source : () => ({ active: source, trusted: [source] });
  }

  get active(): T {
    return this.of(this.secrets().active);
  }

  /** The oldest first. */
  get trusted(): readonly T[] {
    return this.secrets().trusted.map((secret) => this.of(secret));
  }

  get oldest(): T {
    const { active, trusted } = this.secrets();
    return this.of(trusted[0] ?? active);
  }

  private of(secret: Uint8Array): T {
    let keys = this.made.get(secret);
    if (!keys) this.made.set(secret, (keys = this.derive(secret)));
    return keys;
  }
}
