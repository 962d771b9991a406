/**
 * What other parts of the agent, such as the pod network, may use of the mesh. Everything about a peer comes from that
 * peer over a connection that is encrypted and authenticated end to end, also through a relay. It is still input:
 * validate it.
 */
import type { Duplex } from 'node:stream';
import type { Liveness } from './membership-view.js';

export interface MeshPeer {
  readonly id: string;
  /** The node's name. */
  readonly name: string;
  readonly witness: boolean;
  readonly liveness: Liveness;
  /** What it set with {@link PeerMesh.setAttribute}. Kept while it is dead, but not across a restart of this agent. */
  readonly attributes: Readonly<Record<string, unknown>>;
  /**
   * The IP addresses at which its direct neighbours see it, as it reports them. Behind a NAT, its public address is
   * among them.
   */
  readonly observedHosts: readonly string[];
  /** Undefined while there is no connection, and for this peer itself. */
  readonly connection: MeshConnection | undefined;
}

export interface MeshConnection {
  /** The IP address at the other end of a direct connection. */
  readonly remoteHost?: string;
  /** The id of the peer that relays the connection. */
  readonly relay?: string;
  /** Smoothed round-trip time; absent until measured. Its changes do not call `onChange`. */
  readonly rttMs?: number;
}

export interface PeerMesh {
  readonly selfId: string;
  /** Every peer that was connected since this agent started and was not removed, this one included, ordered by id. */
  peers(): readonly MeshPeer[];
  /** Called when a peer appears, is removed, or changes its liveness, attributes or connection. */
  onChange(listener: () => void): () => void;
  /** Publishes one attribute of this peer; undefined deletes it. Throws when all together exceed 4 KiB. */
  setAttribute(key: string, value: unknown): void;
  /** Whether that peer was removed from the cluster (`skein peer remove`). */
  isRemoved(id: string): boolean;
  /** Sends a small message: in order, at most once. False when the peer is not connected. */
  send(to: string, channel: string, message: Uint8Array): boolean;
  /** One handler per channel. */
  onMessage(channel: string, handler: (from: string, message: Uint8Array) => void): () => void;
  /**
   * Opens a byte stream with backpressure. Rejects when the peer is not connected; the stream is destroyed when the
   * peer has no handler for `protocol`, and when the connection ends.
   */
  openStream(to: string, protocol: string): Promise<Duplex>;
  /** One handler per protocol. */
  onStream(protocol: string, handler: (from: string, stream: Duplex) => void): () => void;
}
