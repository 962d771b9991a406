/** What a peer adds to the orderly shutdown (ADR 61): its roles, and the warnings of all nodes in `skein status`. */
import { NODES } from '../../api/resource.js';
import type { Clock } from '../../base/clock.js';
import type { PeerAttributes } from '../../cluster/liveness.js';
import type { Feature } from '../feature.js';
import { holdsMajority } from '../../store/replication/quorum.js';
import type { Replica } from '../../store/replication/replica.js';
import { shutdownWarnings } from './condition.js';
import type { PeerRoles } from './parts.js';

interface Peer {
  readonly mesh: {
    readonly transport: { readonly self: { readonly id: string } };
    describe(change: Partial<PeerAttributes>): void;
  };
  readonly replica: Pick<Replica, 'view' | 'registry' | 'leave' | 'list'>;
}

export function createShutdown(
  { clock }: { readonly clock: Clock },
  { mesh, replica }: Peer,
): Feature & { readonly roles: PeerRoles } {
  const self = mesh.transport.self.id;
  return {
    warnings: () => ({
      ShutdownUnsafe: shutdownWarnings(replica.list(NODES), clock.nowMs()),
    }),
    roles: {
      decline() {
        mesh.describe({ leaving: true });
        replica.leave();
      },
      // There is no view during an election, which ends soon.
      holdsAny: () => !replica.view || Object.values(replica.view.roles).some(({ holder }) => holder === self),
      hasMajority: () => !replica.view || holdsMajority(replica.registry, replica.view.voters),
    },
  };
}
