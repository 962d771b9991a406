/** This peer's interface to the mesh, as its other components see it. */
import type { EventLoopLoad } from '../base/event-loop-load.js';
import type { Service } from '../base/lifecycle.js';
import type { PodAnswers } from '../control/controllers/nodelifecycle/pod-readiness.js';
import type { MeshSecret } from '../p2p/libp2p/identity.js';
import type { Libp2pTransport } from '../p2p/libp2p/transport.js';
import type { TcpProbe } from '../p2p/machine-watch.js';
import type { Membership } from '../p2p/membership.js';
import type { Announcement, GossipedState } from '../p2p/peer-exchange.js';
import type { PeerMesh } from '../p2p/peer-mesh.js';
import type { Transport } from '../p2p/transport.js';
import type { Replica } from '../store/replication/replica.js';
import type { PeerAttributes } from './liveness.js';
import type { NodeRenewals } from './node-renewals.js';

/** How this peer meets the others. */
export interface MeshView {
  readonly transport: Transport;
  readonly membership: Membership;
  /** Absent where workers write all their renewals. */
  readonly renewals?: NodeRenewals;
  /** Asks a machine, not its agent, for a sign of life. */
  readonly tcpProbe: TcpProbe;
  /** Whether this machine is connected to a network. */
  readonly hasLink: () => boolean;
  /** Asks a pod on another machine whether it serves. */
  readonly podAnswers: PodAnswers;
}

export interface Mesh extends MeshView {
  readonly transport: Libp2pTransport;
  readonly renewals: NodeRenewals;
  /** What the pod network and status use of it. */
  readonly peerMesh: PeerMesh;
  /** Sampled and reported with each heartbeat. */
  readonly load: EventLoopLoad;
  /** The services in start order: listeners start before senders. */
  readonly services: readonly Service[];
  /** Tells the others what is new about this peer. */
  describe(change: Partial<PeerAttributes>): void;
  /** Tells the others where this machine is now. */
  announce(): void;
  /** From now on this peer gossips that replica's sequencer and state digest. */
  gossipState(replica: Pick<Replica, 'leader' | 'position'>): void;
  /** Returns the warnings for `skein status`. */
  warnings(): readonly string[];
  /** Aborts when the mesh stops. */
  readonly stopped: AbortSignal;
  /** Cuts this peer off from all others for a time. */
  isolate(seconds: number): void;
  /** Sets the keys for new connections: those that this peer presents, and those that it accepts, oldest first. */
  useKeys(own: MeshKeySet & { readonly membership: Uint8Array }, trusted: readonly MeshKeySet[]): void;
}

export interface MeshKeySet {
  readonly caCertPem: string;
  readonly clusterSecret: MeshSecret;
}

/** Two logs that end at the same revision of the same term are the same, and so is the state that follows from them. */
export function gossipedStateOf({ leader, position }: Pick<Replica, 'leader' | 'position'>): GossipedState {
  const { epoch, revision } = position.applied;
  return { sequencer: leader, digest: `${epoch.n}/${epoch.leader}/${revision}` };
}

export function unconnectedText(other: Announcement, own: GossipedState | undefined): string {
  const isSplit = other.sequencer !== own?.sequencer && other.digest !== own?.digest;
  return (
    `peer ${other.name} is heard of through others, but there is no direct or relayed connection to it` +
    (isSplit ? ': it follows another sequencer, and its state differs' : '')
  );
}
