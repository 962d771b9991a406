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
  /** The CA of the keys that a rotation trusts besides, once it is loaded. */
  readonly otherCa: ClusterCa | undefined;
  readonly trusted: readonly KeySet[];
  readonly trustedPem: string;
  readonly secrets: SecretSet;
}

function snapshotOf(identity: NodeIdentity, ca: ClusterCa, otherCa?: ClusterCa): Snapshot {
  const { other, stage } = identity.rotation ?? {};
  const others = other ? [other] : [];
  const trusted = stage === 'trusting' ? [identity, ...others] : [...others, identity];
  return {
    identity,
    ca,
    otherCa,
    trusted,
    trustedPem: other ? bundleOf([ca.bundlePem, otherCa?.bundlePem ?? other.caCertPem]) : ca.bundlePem,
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

  /** Called when another key set is active or trusted, or a CA was renewed; not for this peer's own certificate. */
  onKeysChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** `change` saves the identity that it returns. */
  update(change: (identity: NodeIdentity) => Promise<NodeIdentity>): Promise<void> {
    const done = this.changing.then(async () => {
      const before = this.now;
      const identity = await change(before.identity);
      const other = identity.rotation?.other;
      const [ca, otherCa] = [await this.caOf(identity), other && (await this.caOf(other))];
      if (identity === before.identity && ca === before.ca && otherCa === before.otherCa) return;
      this.now = snapshotOf(identity, ca, otherCa);
      if (this.now.trustedPem !== before.trustedPem) for (const listener of this.listeners) listener();
    });
    this.changing = done.catch(() => undefined);
    return done;
  }

  /** Renews the certificates of the CAs if that is due. */
  renew(): Promise<void> {
    return this.update((identity) => Promise.resolve(identity));
  }

  private caOf({ caCertPem, caKeyPem }: KeySet): Promise<ClusterCa> {
    const loaded = [this.now.ca, this.now.otherCa].find((one) => one?.certPem === caCertPem);
    return loaded ? loaded.renewed() : ClusterCa.load(this.deps, caCertPem, caKeyPem);
  }
}
