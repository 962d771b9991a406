/**
 * This peer's current identity and the cluster's current keys. Both change while the agent runs, so callers read them
 * at each use. Changes are made one at a time, and are on disk before they become visible.
 */
import type { Clock } from '../../base/clock.js';
import type { SecretSet } from '../../base/derived-keys.js';
import type { Random } from '../../base/random.js';
import { bundleOf } from '../../platform/net/tls-renewals.js';
import { ClusterCa } from '../ca/authority.js';
import type { KeySet, NodeIdentity } from '../ca/identity-store.js';

interface Snapshot {
  readonly identity: NodeIdentity;
  readonly ca: ClusterCa;
  readonly trusted: readonly KeySet[];
  readonly trustedPem: string;
  readonly secrets: SecretSet;
}

function snapshotOf(identity: NodeIdentity, ca: ClusterCa): Snapshot {
  const { other, stage } = identity.rotation ?? {};
  const others = other ? [other] : [];
  const trusted = stage === 'trusting' ? [identity, ...others] : [...others, identity];
  return {
    identity,
    ca,
    trusted,
    trustedPem: other ? bundleOf([identity.caCertPem, other.caCertPem]) : identity.caCertPem,
    secrets: { active: identity.clusterSecret, trusted: trusted.map(({ clusterSecret }) => clusterSecret) },
  };
}

export class Keyring {
  private now: Snapshot;
  private readonly listeners = new Set<() => void>();
  private changing: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly deps: { readonly clock: Clock; readonly random: Random },
    identity: NodeIdentity,
    ca: ClusterCa,
  ) {
    this.now = snapshotOf(identity, ca);
  }

  get identity(): NodeIdentity {
    return this.now.identity;
  }

  /** The CA that signs. */
  get ca(): ClusterCa {
    return this.now.ca;
  }

  /** One key set, or two during a rotation; the oldest first. */
  get trusted(): readonly KeySet[] {
    return this.now.trusted;
  }

  get newest(): KeySet {
    return this.now.trusted.at(-1) ?? this.identity;
  }

  /** The certificates of the trusted CAs, the one that signs first. */
  get trustedPem(): string {
    return this.now.trustedPem;
  }

  readonly secrets = (): SecretSet => this.now.secrets;

  /** Called when another key set is active or trusted; not when only this peer's certificate was renewed. */
  onKeysChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** `change` saves the identity that it returns. */
  update(change: (identity: NodeIdentity) => Promise<NodeIdentity>): Promise<void> {
    const done = this.changing.then(async () => {
      const before = this.now;
      const identity = await change(before.identity);
      if (identity === before.identity) return;
      const { caCertPem, caKeyPem } = identity;
      const isSame = caCertPem === before.identity.caCertPem;
      this.now = snapshotOf(identity, isSame ? before.ca : await ClusterCa.load(this.deps, caCertPem, caKeyPem));
      if (this.now.trustedPem !== before.trustedPem) for (const listener of this.listeners) listener();
    });
    this.changing = done.catch(() => undefined);
    return done;
  }
}
