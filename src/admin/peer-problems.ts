/** Gathers a peer's list of problems: from the store, from its own components, and from the other peers' heartbeats. */
import { releaseOf, UNNAMED_RELEASE } from '../api/features/version.js';
import { peerProblems, type PeerWarnings } from '../api/problems/peer.js';
import type { ComponentBase } from '../client/component.js';
import { attributesOf } from '../cluster/liveness.js';
import type { Mesh } from '../cluster/mesh.js';
import type { Sites } from '../cluster/network/sites.js';
import { noticedByOthers, publishNoticed } from '../cluster/noticed-problems.js';
import { diskProblems, problemLister } from '../cluster/problems.js';
import type { Replica } from '../store/replication/replica.js';
import { memberWarnings } from './status.js';

export function createPeerProblems(
  base: ComponentBase,
  { mesh, replica, sites }: { readonly mesh: Mesh; readonly replica: Replica; readonly sites: Sites },
  componentWarnings: () => readonly PeerWarnings[],
) {
  const { membership } = mesh;
  const others = () =>
    membership.members().filter(({ id }) => id !== membership.self.id && !mesh.peerMesh.isRemoved(id));
  const local = () => {
    const own = [...componentWarnings(), memberWarnings(replica, mesh)];
    return [...diskProblems(membership.members()), ...peerProblems([...own, noticedByOthers(others(), own)])];
  };
  const witnesses = () =>
    others().flatMap((member) => {
      const { witness, version } = attributesOf(member);
      if (!witness || typeof version !== 'string' || member.liveness === 'dead') return [];
      return { name: member.name, release: releaseOf(version) ?? UNNAMED_RELEASE };
    });
  const noticed = () => [
    { PodsUnreachable: sites.warnings(), PeerUnconnected: mesh.warnings() },
    memberWarnings(replica, mesh),
  ];
  return {
    problems: problemLister(base, replica, local, witnesses),
    services: { afterApi: publishNoticed(base.clock, mesh.peerMesh, noticed) },
  };
}
