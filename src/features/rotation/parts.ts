/** What a full peer loads for a key rotation: its own steps, the coordinator, and the mesh that follows the keys. */
import type { Mesh } from '../../cluster/mesh.js';
import { RotationCoordinator } from './coordinator.js';
import type { Client } from '../../client/client.js';
import type { PeerAllowlist } from '../../cluster/peer-allowlist.js';
import { RotationParticipant } from './participant.js';
import { meshKeysOf } from '../../p2p/libp2p/identity.js';
import type { Certificates } from '../../security/identity/certificates.js';
import type { Keyring } from '../../security/identity/keyring.js';
import { PeerKeys, type PeerKeysDeps } from '../../security/identity/peer-keys.js';
import { replaceStoreKey } from '../../security/identity/store-key.js';
import type { ServiceAccounts } from '../../security/serviceaccounts/service-accounts.js';
import type { Replica } from '../../store/replication/replica.js';
import type { SealedDisk } from '../../store/sealed-disk.js';
import type { ComponentBase } from '../../client/component.js';

export interface KeyRotationDeps extends Pick<PeerKeysDeps, 'dataDir' | 'request'> {
  readonly keyring: Keyring;
  readonly certificates: Pick<Certificates, 'refresh'>;
  readonly mesh: Mesh;
  readonly gate: PeerAllowlist;
  readonly replica: Replica;
  readonly disk: SealedDisk;
  readonly client: Client;
  readonly serviceAccounts: Pick<ServiceAccounts, 'keys'>;
}

export function createRotationParts(base: ComponentBase, parts: KeyRotationDeps) {
  const { keyring, mesh, gate, replica, disk, dataDir, serviceAccounts } = parts;
  const followKeys = () => mesh.useKeys(keyring.identity, keyring.trusted);
  followKeys();
  keyring.onKeysChange(followKeys);
  const keys = new PeerKeys({
    ...base,
    ...parts,
    handshakeKeys: meshKeysOf,
    followed: () => parts.certificates.refresh(),
    replaceStoreKey: (signal) => replaceStoreKey(dataDir, (key) => disk.reseal(key, signal)),
  });
  const { peerMesh, transport } = mesh;
  return {
    participant: new RotationParticipant({ ...base, mesh: peerMesh, store: replica, keys, gate, transport }),
    coordinator: new RotationCoordinator({
      ...base,
      ...parts,
      membership: mesh.membership,
      isOutgoing: (token) => serviceAccounts.keys.isOutgoing(token),
    }),
  };
}
