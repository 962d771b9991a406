/** Key rotation on a witness. The code that carries one out is loaded on demand. */
import type { ComponentBase } from '../../client/component.js';
import type { Mesh } from '../../cluster/mesh.js';
import type { PeerAllowlist } from '../../cluster/peer-allowlist.js';
import type { WitnessIdentity } from '../../cluster/joining/witness-identity.js';
import { certificateHash } from '../../security/ca/ca-hash.js';
import type { Replica } from '../../store/replication/replica.js';
import { OnDemandRotation } from './on-demand.js';

export interface WitnessRotationParts {
  readonly mesh: Mesh;
  readonly replica: Replica;
  readonly gate: PeerAllowlist;
  readonly identity: WitnessIdentity;
}

export function createWitnessRotation(
  base: ComponentBase,
  { mesh, replica, gate, identity }: WitnessRotationParts,
  dataDir: string,
) {
  const rotationDeps = { ...base, mesh: mesh.peerMesh, store: replica };
  return new OnDemandRotation({
    ...rotationDeps,
    held: { activeCa: certificateHash(identity.caCertPem), rotation: identity.rotation },
    load: async () => {
      const { RotationParticipant } = await import('./participant.js');
      const { WitnessKeys } = await import('./witness-keys.js');
      const keys = new WitnessKeys({ mesh }, dataDir, identity);
      return { participant: new RotationParticipant({ ...rotationDeps, keys, gate, transport: mesh.transport }) };
    },
  });
}
