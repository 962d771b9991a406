/** What a peer shows when it meets another, and whom it admits to the mesh. */
import type { MeshKeySet } from '../mesh.js';
import type { PeerAllowlist } from '../peer-allowlist.js';
import type { MachineAddress } from '../../platform/host/machine-address.js';
import { readMachineInstance } from '../../platform/host/machine-instance.js';
import type { MeshSecret } from '../../p2p/libp2p/identity.js';
import type { PeerId } from '../../p2p/transport.js';
import { verifyHello, membershipHello } from '../../security/ca/hello.js';
import type { NodeIdentity } from '../../security/ca/identity-store.js';
import type { Enrolment } from './enrolment.js';

/** What the mesh has to know of who this peer is. */
export interface MeshEnrolment extends Pick<Enrolment, 'peers' | 'joinedFrom'> {
  readonly identity: Pick<NodeIdentity, 'nodeName' | 'peerKey' | 'membership' | 'clusterId' | 'caCertPem'> & {
    readonly clusterSecret: MeshSecret;
  };
}

export function meshAdmission(
  identity: MeshEnrolment['identity'],
  address: Pick<MachineAddress, 'all' | 'has'>,
  gate: PeerAllowlist,
) {
  let shown: Pick<NodeIdentity, 'membership'> = identity;
  let accepted: readonly MeshKeySet[] = [identity];
  const verify = (peerId: string, hello: Uint8Array, { caCertPem }: MeshKeySet) =>
    verifyHello({ clusterId: identity.clusterId, caCertPem }, peerId, hello);
  const instance = readMachineInstance();
  const ownHosts = () => address.all.filter((ip) => address.has(ip));
  return {
    hello: (self: { readonly addresses: readonly string[] }) =>
      membershipHello(shown, self.addresses, gate.own, ownHosts(), {
        id: instance.id,
        uptimeMs: instance.uptimeMs(),
      }),
    admit: (peerId: string, hello: Uint8Array) => {
      const verdicts = accepted.map((keys) => verify(peerId, hello, keys));
      const verdict = verdicts.find(({ ok }) => ok) ??
        verdicts[0] ?? { ok: false as const, reason: 'no CA is trusted' };
      if (!verdict.ok) return verdict;
      const { nodeName: name, addresses, hosts, formats, witness } = verdict;
      const peer = {
        id: peerId as PeerId,
        name,
        addresses,
        formats,
        ...(hosts && { hosts }),
        ...(witness ? { witness } : {}),
      };
      const reason = gate.refusal(verdict) ?? gate.denied(peer);
      return reason === undefined ? { ok: true as const, peer } : { ok: false as const, name, reason };
    },
    useKeys(keys: typeof shown, trusted: typeof accepted) {
      [shown, accepted] = [keys, trusted];
    },
  };
}
