/** The information about the cluster that a peer sends to each worker. */
import type { Node } from '../../../api/types/core-v1.js';
import type { FeedInfo } from '../../../api/workers/protocol.js';
import type { Lister } from '../../../client/informer.js';
import type { MeshPeer } from '../../../p2p/peer-mesh.js';
import { REVOKED_PEERS } from '../../../store/replication/revoked-peer.js';
import type { WorkersParts } from './parts.js';

const PEER_ATTRIBUTES = ['address', 'kubeletPort', 'version', 'podNetwork', 'tunnel', 'paths', 'displaced'];

export const feedInfo = (
  { identity, certificates, api, replica, ca, mesh }: WorkersParts,
  peers: readonly MeshPeer[],
  nodes: Lister<Node>,
): FeedInfo => ({
  peer: identity.nodeName,
  ca: certificates.tls.ca,
  issuer: ca().certPem,
  tokenKeys: api.serviceAccounts.keys.currentIds(),
  servers: peers.flatMap(({ attributes: { address, apiPort }, observedHosts }) =>
    typeof address === 'string' && typeof apiPort === 'number'
      ? [...new Set([address, ...observedHosts])]
          .filter((host) => !host.includes(':'))
          .map((host) => `${host}:${apiPort}`)
      : [],
  ),
  ...(replica.registry?.peers.some(
    ({ id, witness }) => !witness && !peers.some((peer) => peer.id === id && peer.attributes['address'] !== undefined),
  ) && { lacksServers: true }),
  removed: replica.list(REVOKED_PEERS).flatMap(({ metadata, node }) => (nodes.get('', node) ? [metadata.name] : [])),
  relaysRenewals: mesh.renewals.canRelay(replica.view?.members ?? []),
  peers: peers.map(({ id, name, liveness, attributes, observedHosts }) => ({
    id,
    name,
    liveness,
    observedHosts,
    attributes: Object.fromEntries(PEER_ATTRIBUTES.map((key) => [key, attributes[key]])),
  })),
});
