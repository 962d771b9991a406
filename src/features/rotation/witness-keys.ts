/**
 * The steps of a key rotation on a witness, which gets a new CA certificate, handshake keys and membership record, and
 * no secret.
 */
import type { Mesh } from '../../cluster/mesh.js';
import type { KeyHolder } from './participant.js';
import type { HeldKeys } from './steps.js';
import { certificateHash, withFormerCa } from '../../security/ca/ca-hash.js';
import type { WitnessGrant } from '../../security/ca/join-protocol.js';
import { checkMembership } from '../../security/ca/membership-record.js';
import { grantOf, keysIn, saveWitness, type WitnessIdentity } from '../../cluster/joining/witness-identity.js';

export class WitnessKeys implements KeyHolder {
  held: HeldKeys;

  constructor(
    private readonly deps: { readonly mesh: Pick<Mesh, 'useKeys' | 'peerMesh'> },
    private readonly dataDir: string,
    private identity: WitnessIdentity,
  ) {
    this.held = this.use();
  }

  async accept(id: string, peers: readonly string[], grant: unknown): Promise<void> {
    const { caCertPem, prologue, tag, membership } = (grant ?? {}) as Readonly<Record<string, unknown>>;
    const isWhole =
      typeof caCertPem === 'string' &&
      typeof prologue === 'string' &&
      typeof tag === 'string' &&
      typeof membership === 'string';
    if (!isWhole) throw new Error('the keys that a peer sent are incomplete');
    const other: WitnessGrant = { caCertPem, prologue, tag, membership };
    const { mesh } = this.deps;
    const expected = { clusterId: this.identity.clusterId, peerId: mesh.peerMesh.selfId };
    const check = checkMembership(caCertPem, keysIn(other).membership, expected);
    if (!check.ok) throw new Error(`the keys that a peer sent are not for this witness: ${check.reason}`);
    await this.change({ rotation: { id, stage: 'trusting', peers, other } });
  }

  async switch(): Promise<void> {
    const { rotation, formerCaHashes, caCertPem } = this.identity;
    if (rotation?.stage !== 'trusting' || !rotation.other) throw new Error('there are no new keys to switch to');
    await this.change({
      ...keysIn(rotation.other),
      formerCaHashes: withFormerCa(formerCaHashes, caCertPem),
      rotation: { ...rotation, stage: 'switched', other: grantOf(this.identity) },
    });
  }

  /** A witness has no store key, so this is the last step. */
  retire(): Promise<void> {
    return this.change({ rotation: { id: this.identity.rotation?.id ?? '', stage: 'finished', peers: [] } });
  }

  finish(): Promise<void> {
    return this.retire();
  }

  private async change(change: Partial<WitnessIdentity>): Promise<void> {
    const identity = { ...this.identity, ...change };
    await saveWitness(this.dataDir, identity);
    this.identity = identity;
    this.held = this.use();
  }

  private use(): HeldKeys {
    const { identity } = this;
    const { rotation } = identity;
    const others = rotation?.other ? [keysIn(rotation.other)] : [];
    const trusted = rotation?.stage === 'trusting' ? [identity, ...others] : [...others, identity];
    this.deps.mesh.useKeys(identity, trusted);
    const newest = trusted.at(-1) ?? identity;
    return { activeCa: certificateHash(identity.caCertPem), newestCa: certificateHash(newest.caCertPem), rotation };
  }
}
