/** The libp2p node with the settings that were measured to hold at 3 to 20 peers. */
import type { CircuitRelayTransportComponents } from '@libp2p/circuit-relay-v2';
import { privateKeyFromProtobuf } from '@libp2p/crypto/keys';
import { gossipsub, type GossipSub } from '@libp2p/gossipsub';
import { identify, type Identify } from '@libp2p/identify';
import type { Libp2p, ServiceMap } from '@libp2p/interface';
import type { NoiseComponents } from '@libp2p/noise';
import { tcp } from '@libp2p/tcp';
import { yamux } from '@libp2p/yamux';
import { createLibp2p } from 'libp2p';
import { tcpMultiaddr, type HostPort } from './address.js';
import { encrypterOf } from './encrypters.js';
import type { MeshSecret } from './identity.js';

/** Time for the round trips that encrypt a connection, in milliseconds. */
export const HANDSHAKE_MS = 5_000;

export interface NodeServices extends ServiceMap {
  /** The components for the relay and for new handshakes, which are added to the running node when they are needed. */
  readonly parts: { readonly components: CircuitRelayTransportComponents & NoiseComponents };
  readonly identify: Identify;
  readonly pubsub: GossipSub;
}

export type Node = Libp2p<NodeServices>;

export interface NodeOptions {
  readonly privateKey: Uint8Array;
  readonly clusterSecret: MeshSecret;
  readonly listen: HostPort;
  readonly maxConnections: number;
  /**
   * Whether a peer must not be dialled. If it dials in, its hello is read and it is sent the reason for the refusal.
   */
  readonly denied: (peerId: string) => boolean;
}

/** Makes the node, not started. */
export function createNode(options: NodeOptions): Promise<Node> {
  return createLibp2p<NodeServices>({
    start: false,
    privateKey: privateKeyFromProtobuf(options.privateKey),
    addresses: { listen: [tcpMultiaddr(options.listen).toString()] },
    transports: [tcp()],
    connectionEncrypters: [encrypterOf(options.clusterSecret)],
    // A stream may run 4 MiB ahead: 32 ms of a gigabit link, so bulk data never delays heartbeats much.
    streamMuxers: [yamux({ enableKeepAlive: false, streamOptions: { maxStreamWindowSize: 4 * 1024 * 1024 } })],
    connectionManager: {
      maxConnections: options.maxConnections,
      inboundConnectionThreshold: 100,
      maxIncomingPendingConnections: 100,
      // Dials bring their own, shorter deadlines.
      addressDialTimeout: 4 * HANDSHAKE_MS,
      inboundUpgradeTimeout: HANDSHAKE_MS,
      // skein does its own redialling, because libp2p gives up after five attempts.
      reconnectRetries: 0,
    },
    // Membership watches the connections.
    connectionMonitor: { enabled: false },
    connectionGater: {
      denyDialMultiaddr: () => false,
      denyOutboundEncryptedConnection: (peerId) => options.denied(peerId.toString()),
    },
    services: {
      parts: (components: CircuitRelayTransportComponents & NoiseComponents) => ({ components }),
      identify: identify(),
      pubsub: gossipsub({
        globalSignaturePolicy: 'StrictNoSign',
        allowPublishToZeroTopicPeers: true,
        floodPublish: true,
        D: 4,
        Dlo: 3,
        Dhi: 6,
        Dout: 1,
        Dlazy: 6,
        // Peers send little this way, and none of it is urgent.
        heartbeatInterval: 2_000,
        pruneBackoff: 5000,
        idontwantMinDataSize: 4096,
        // Many peers may share an address; scored by it, they would not gossip at all.
        scoreParams: { IPColocationFactorWeight: 0, decayInterval: 10_000 },
        maxOutboundBufferSize: 64 * 1024 * 1024,
      }),
    },
  });
}
