/** The admission of a simulated peer, by the gate of the agent. */
import type { PeerAllowlist } from '../../src/cluster/peer-allowlist.js';
import type { Admission } from '../../src/p2p/libp2p/admission.js';
import type { PeerInfo } from '../../src/p2p/transport.js';
import type { Formats } from '../../src/api/formats.js';
import { pack, unpack } from '../../src/store/log-entry.js';

export const admissionOf = (gate: PeerAllowlist, distrusts?: (peer: string) => boolean): Admission => ({
  hello: (self) => pack({ ...self, ...gate.own }),
  admit(_, hello) {
    const { level, ...peer } = unpack(hello) as PeerInfo & Formats;
    const distrust = distrusts?.(peer.id) ? 'its certificate is of an unknown CA' : undefined;
    const reason = distrust ?? gate.refusal({ formats: peer.formats, level }) ?? gate.denied(peer);
    return reason === undefined ? { ok: true, peer } : { ok: false, name: peer.name, reason };
  },
  denied: (peer) => gate.denied(peer),
});
