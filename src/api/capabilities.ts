/**
 * What an agent can do that agents of an earlier release cannot. Pure.
 *
 * An agent announces a capability with an attribute in the mesh. Code asks this list, and never compares versions. The
 * code for agents without a capability is deleted when no release from which `docs/operate/upgrade.md` supports an
 * upgrade lacks it. The attribute is announced for one more release, because the release before still looks for it.
 */

/** The attribute of each capability, with what happens while a peer lacks it. The first four came with 400d1ee9. */
export const CAPABILITIES = {
  /** Writes round or refuse integers beyond 2^53, as that peer would when it reads the log. */
  exactIntegers: 'exactIntegers',
  /** No worker may join, because that peer would give it more than its own objects. */
  workers: 'servesWorkers',
  /** Pod traffic to that peer is neither probed nor encrypted. The value is the setting `podNetwork`. */
  encryptedPaths: 'podNetwork',
  /** A key rotation waits for that peer. The value is its report of the keys that it holds. */
  keyRotation: 'keys',
  /** Workers write the renewals of their Leases. A peer also withdraws this while a client watches those Leases. */
  relayedRenewals: 'takesRenewals',
} as const;

type Attributes = Readonly<Record<string, unknown>>;

export const hasCapability = (attributes: Attributes, capability: keyof typeof CAPABILITIES): boolean =>
  Boolean(attributes[CAPABILITIES[capability]]);

/** False for an agent that has announced nothing yet, as after a restart of the asking one. */
export const lacksCapability = (attributes: Attributes, capability: keyof typeof CAPABILITIES): boolean =>
  attributes['version'] !== undefined && !hasCapability(attributes, capability);
