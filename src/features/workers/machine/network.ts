/**
 * Wires a worker's pod network to what it knows of the others: the peers from its feed, the workers from their Nodes.
 */
import { NODES } from '../../../api/resource.js';
import type { Node } from '../../../api/types/core-v1.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import { NodeAddresses } from '../../../cluster/network/node-addresses.js';
import { NodeServers } from '../../../cluster/network/node-servers.js';
import { WorkerDirectory } from '../peer/directory.js';
import type { WorkerChannels } from '../peer/channels.js';
import type { PathMesh } from '../../../node/network/paths/mesh.js';
import type { Member } from '../../../p2p/membership-view.js';
import type { PeerId } from '../../../p2p/transport.js';
import type { WorkerSession } from './session.js';
import { alwaysEncrypts, createNodePaths, type NodePathsParts } from '../../../cluster/network/node-paths.js';

export interface WorkerNetworkParts extends Pick<NodePathsParts, 'config' | 'listenHost' | 'address'> {
  readonly clock: Clock;
  readonly session: WorkerSession;
  readonly links: WorkerChannels;
  readonly onPeers: (listener: () => void) => Cancel;
}

export function createWorkerNetwork(parts: WorkerNetworkParts) {
  const { session, links, onPeers } = parts;
  const { mirror, credentials, link } = session;
  const { nodeName } = credentials.identity;
  const workers = new WorkerDirectory();
  for (const node of mirror.list(NODES.resource).objects) workers.onUpsert(node as Node);
  mirror.listen(NODES.resource, (node, before) =>
    node ? workers.onUpsert(node as Node) : workers.onDelete(before as Node),
  );
  // Without a feed it is unknown which peers are running, and paths stay as they are.
  const peers = () =>
    (session.info?.peers ?? []).map((peer) => ({
      ...peer,
      witness: false,
      liveness: link.server === undefined ? ('dead' as const) : peer.liveness,
    }));
  const self = { id: nodeName, name: nodeName, liveness: 'alive', attributes: {} } as const;
  const membership = {
    members: (): Member[] =>
      [...peers(), self].map((peer) => ({ ...peer, id: peer.id as PeerId, addresses: [], sinceMs: 0 })),
    onChange: onPeers,
  };
  const peerMesh: PathMesh = {
    peers: () => workers.beside(peers()),
    onChange(listener) {
      const cancels = [onPeers(listener), workers.onChange(listener)];
      return () => cancels.forEach((cancel) => cancel());
    },
    setAttribute: (key, value) => (key === 'tunnel' ? session.announce(value) : undefined),
    isRemoved: (id) => session.info?.removed?.includes(id) === true,
    send: (to, channel, message) => links.send(to, channel, message),
    onMessage: (channel, handler) => links.onMessage(channel, handler),
    openStream: (to, protocol) => links.openStream(to, protocol),
    onStream: (protocol, handler) => links.onStream(protocol, handler),
  };
  const nodeOf = (name: string) => mirror.get(NODES.resource, '', name) as Node | undefined;
  const remoteHostOf = (name: string) =>
    name === session.info?.peer ? link.server?.slice(0, link.server.lastIndexOf(':')) : undefined;
  const addresses = new NodeAddresses({
    nodeOf,
    remoteHostOf,
    self: { name: nodeName, encrypts: alwaysEncrypts(parts.config) },
  });
  const certificates = {
    get tls() {
      return credentials.clientTls;
    },
  };
  const paths = createNodePaths({ ...parts, nodeName, addresses, membership, publish: () => undefined });
  return {
    peerMesh,
    sites: {
      addresses,
      servers: new NodeServers({ clock: parts.clock, addresses, membership, nodeOf, certificates }),
      forNode: paths.forNode,
    },
    peerServers: () =>
      peers()
        .filter(({ liveness }) => liveness !== 'dead')
        .map(({ name, attributes }) => ({
          name,
          server: `${String(attributes['address'])}:${String(attributes['kubeletPort'])}`,
        })),
  };
}
