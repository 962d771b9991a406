/**
 * The steps of a key rotation on a full peer. Each replaces the identity on the disk as a whole, and can be repeated
 * after a crash.
 */
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import type { RotationPeer } from '../../api/skein/key-rotation.js';
import { ClusterCa, type ServingRequest } from '../ca/authority.js';
import { certificateHash, withFormerCa } from '../ca/ca-hash.js';
import { replaceIdentity, type KeySet, type NodeIdentity } from '../ca/identity-store.js';
import type { HandshakeKeys, WitnessGrant } from '../ca/join-protocol.js';
import { issueMembership } from '../ca/join-server.js';
import { keyMatches } from '../ca/pem.js';
import type { Keyring } from './keyring.js';

const SECRET_BYTES = 32;
/** A client that trusts a CA from up to this many rotations ago can still verify a peer. */
const MAX_CHAIN = 4;

export interface PeerKeysDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly keyring: Keyring;
  readonly dataDir: string;
  /** Returns the request for this peer's certificate. */
  readonly request: () => Omit<ServingRequest, 'nodeName' | 'peerId'>;
  readonly handshakeKeys: (secret: Uint8Array) => HandshakeKeys;
  /** Resolves when what depends on the keys, such as `admin.kubeconfig`, has followed them. */
  readonly followed: () => Promise<void>;
  readonly replaceStoreKey: (signal: AbortSignal) => Promise<void>;
}

export class PeerKeys {
  private hashes: { readonly of: NodeIdentity; readonly activeCa: string; readonly newestCa: string } | undefined;

  constructor(private readonly deps: PeerKeysDeps) {}

  get held() {
    const { identity, newest } = this.deps.keyring;
    if (this.hashes?.of !== identity) {
      const [activeCa, newestCa] = [certificateHash(identity.caCertPem), certificateHash(newest.caCertPem)];
      this.hashes = { of: identity, activeCa, newestCa };
    }
    return { activeCa: this.hashes.activeCa, newestCa: this.hashes.newestCa, rotation: identity.rotation };
  }

  async generate(id: string, peers: readonly string[]): Promise<void> {
    const { keyring, random } = this.deps;
    const { clusterId, caChain = [] } = keyring.identity;
    // Certificates find their issuer by name, so each CA needs its own.
    const ca = await ClusterCa.create(this.deps, `${clusterId} ${Buffer.from(random.bytes(4)).toString('hex')}`);
    await this.trust(id, peers, {
      caCertPem: ca.certPem,
      caKeyPem: ca.keyPem,
      clusterSecret: random.bytes(SECRET_BYTES),
      caChain: [await keyring.ca.crossSign(ca.certPem), ...caChain].slice(0, MAX_CHAIN),
    });
  }

  grant({ id, name, witness }: RotationPeer): unknown {
    const { keyring, handshakeKeys } = this.deps;
    const { caCertPem, caKeyPem, clusterSecret, caChain } = keyring.newest;
    if (!witness) return { caCertPem, caKeyPem, clusterSecret: Buffer.from(clusterSecret).toString('base64'), caChain };
    const { prologue, tag } = handshakeKeys(clusterSecret);
    const peer = { nodeName: name, peerId: id, witness };
    const membership = issueMembership({ keyPem: caKeyPem }, keyring.identity.clusterId, peer);
    return {
      caCertPem,
      prologue: Buffer.from(prologue).toString('base64'),
      tag,
      membership: Buffer.from(membership).toString('base64'),
    } satisfies WitnessGrant;
  }

  async accept(id: string, peers: readonly string[], grant: unknown): Promise<void> {
    const { caCertPem, caKeyPem, clusterSecret, caChain } = (grant ?? {}) as Readonly<Record<string, unknown>>;
    const secret = Buffer.from(typeof clusterSecret === 'string' ? clusterSecret : '', 'base64');
    const isSound =
      typeof caCertPem === 'string' &&
      typeof caKeyPem === 'string' &&
      secret.length === SECRET_BYTES &&
      Array.isArray(caChain) &&
      caChain.length <= MAX_CHAIN &&
      keyMatches(caCertPem, caKeyPem);
    if (!isSound) throw new Error('the keys that a peer sent are incomplete or do not belong together');
    const chain = caChain.map(String);
    // Throws for what is no certificate, which would keep the TLS servers from starting.
    for (const pem of chain) certificateHash(pem);
    await this.trust(id, peers, { caCertPem, caKeyPem, clusterSecret: secret, caChain: chain });
  }

  switch(): Promise<void> {
    return this.change(async (identity) => {
      const { rotation, nodeName, peerId, clusterId, caCertPem, caKeyPem, clusterSecret } = identity;
      if (rotation?.stage !== 'trusting' || !rotation.other) throw new Error('there are no new keys to switch to');
      const ca = await ClusterCa.load(this.deps, rotation.other.caCertPem, rotation.other.caKeyPem);
      return {
        ...identity,
        ...rotation.other,
        ...(await ca.issueServing({ ...this.deps.request(), nodeName, peerId })),
        membership: issueMembership(ca, clusterId, { nodeName, peerId }),
        formerCaHashes: withFormerCa(identity.formerCaHashes, caCertPem),
        rotation: { ...rotation, stage: 'switched', other: { caCertPem, caKeyPem, clusterSecret } },
      };
    });
  }

  retire(): Promise<void> {
    return this.settle('retired');
  }

  async finish(signal: AbortSignal): Promise<void> {
    await this.deps.replaceStoreKey(signal);
    await this.settle('finished');
  }

  private trust(id: string, peers: readonly string[], other: KeySet): Promise<void> {
    return this.change((identity) => ({ ...identity, rotation: { id, stage: 'trusting', peers, other } }));
  }

  private settle(stage: 'retired' | 'finished'): Promise<void> {
    return this.change((identity) => ({
      ...identity,
      rotation: { id: identity.rotation?.id ?? '', stage, peers: [] },
    }));
  }

  private async change(next: (identity: NodeIdentity) => NodeIdentity | Promise<NodeIdentity>): Promise<void> {
    await this.deps.keyring.update(async (before) => {
      const identity = await next(before);
      await replaceIdentity(this.deps.dataDir, identity);
      return identity;
    });
    await this.deps.followed();
  }
}
